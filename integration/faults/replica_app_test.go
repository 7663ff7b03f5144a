//go:build integration || soak

package faults_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/replica"
	"github.com/gavel-tx/gavel/internal/testutil/apphost"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/outbox"
	"github.com/gavel-tx/gavel/txlog/pglog"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// txTimeout is for how long the branches of a killed forwarder stay prepared.
	txTimeout = 2 * time.Second
	// lockTTL outlasts a takeover, so a new owner has to know the holders.
	lockTTL  = 5 * time.Second
	lockName = "report"
)

// replicaConfig has the URLs that a replica needs.
type replicaConfig struct {
	Log, Receiver         string
	AppURLs, ResourceURLs [2]string
}

// replicaApp is a replica, within its process.
type replicaApp struct {
	replica *replica.Replica
	client  *client.Client
	a, b    *pgxtx.DB
	// locks has a *client.Lock for each session.
	locks sync.Map
}

func setUpReplica(ctx context.Context, host *apphost.App, cfg replicaConfig) error {
	slog.SetDefault(slog.New(slog.NewTextHandler(os.Stderr, nil)))
	err := errors.Join(host.AddDatabase(ctx, rig.BankA, cfg.AppURLs[0], cfg.ResourceURLs[0]),
		host.AddDatabase(ctx, rig.BankB, cfg.AppURLs[1], cfg.ResourceURLs[1]))
	if err != nil {
		return err
	}
	// Small limits make faults meet snapshots, and keys on their way to rows.
	r, err := host.OpenReplica(ctx, replica.Config{Log: pglog.Config{DSN: cfg.Log},
		Coordinator: coordinator.Config{KeysInMemory: 128, SnapshotEvery: 256 << 10,
			Grace: 500 * time.Millisecond, SweepEvery: 250 * time.Millisecond}})
	if err != nil {
		return err
	}
	a := &replicaApp{replica: r, client: client.New(r, client.Timeout(txTimeout)), a: host.DBs[0],
		b: host.DBs[1]}
	apphost.Handle(host, "transfer", a.transfer)
	apphost.Handle(host, "sum", a.readSum)
	apphost.Handle(host, "lock", a.lock)
	apphost.Handle(host, "unlock", a.unlock)
	apphost.Handle(host, "outcomes", a.readOutcomes)
	_, err = outbox.Start(outbox.Config{
		Resources: map[string]string{rig.BankA: cfg.ResourceURLs[0]},
		Publish:   map[string]string{"*": cfg.Receiver}})
	return err
}

// plan is the way in which a transfer asks to be decided.
type plan string

const (
	classic  plan = "classic"
	parallel plan = "parallel"
	delegate plan = "delegate"
	onePhase plan = "one-phase"
)

// request is one attempt at a transfer. Attempts with the same Key differ only in N.
type request struct {
	N        int64
	Key      string
	Plan     plan
	From, To int
	Amount   int64
}

func (r request) options() (all []client.Option) {
	if r.Key != "" {
		all = append(all, client.IdempotencyKey(r.Key, fmt.Append(nil, r.Amount)))
	}
	switch r.Plan {
	case parallel:
		return append(all, client.Ack(txn.AckDecided))
	case delegate:
		return append(all, client.Delegate(rig.BankA))
	}
	return all
}

// response is what InTx has returned.
type response struct {
	Answer rig.Answer
	Error  string
	// Refusal is the reason, if the coordinator has refused the transfer.
	Refusal txn.Reason
	// HasRun is false if the function was not called, as for a key that has committed before.
	HasRun bool
	ID     string
}

func (a *replicaApp) transfer(ctx context.Context, r request) (out response, _ error) {
	var result txn.Result
	err := a.client.InTx(context.WithoutCancel(ctx), func(ctx context.Context) error {
		out.HasRun = true
		return a.move(ctx, r)
	}, append(r.options(), client.Report(&result))...)
	if out.Answer = rig.AnswerOf(err); err != nil {
		out.Error, out.Refusal, result.ID = err.Error(), txn.ReasonOf(err), client.IDOf(err)
	}
	if out.HasRun && !result.ID.IsZero() {
		out.ID = result.ID.String()
	}
	return out, nil
}

func (a *replicaApp) move(ctx context.Context, r request) error {
	if _, err := a.a.Exec(ctx, rig.MoveSQL, r.From, -r.Amount, r.N); err != nil {
		return err
	}
	err := a.a.Publish(ctx, pgxtx.Message{Topic: "paid", Payload: fmt.Append(nil, r.N)})
	if err != nil {
		return err
	}
	to := a.b
	if r.Plan == onePhase {
		to, r.To = a.a, r.From
	}
	_, err = to.Exec(ctx, rig.MoveSQL, r.To, r.Amount, r.N)
	return err
}

func (a *replicaApp) readSum(ctx context.Context, _ any) (int64, error) {
	var inA, inB int64
	err := a.client.ReadTx(ctx, func(ctx context.Context) error {
		return errors.Join(a.a.QueryRow(ctx, rig.SumSQL).Scan(&inA),
			a.b.QueryRow(ctx, rig.SumSQL).Scan(&inB))
	}, a.a, a.b)
	return inA + inB, err
}

type grant struct {
	Token uint64
	// Until is not after the end of the lease, by rig.Now.
	Until time.Duration
}

func (a *replicaApp) lock(ctx context.Context, session string) (grant, error) {
	lock, err := a.client.Lock(context.WithoutCancel(ctx), lockName, client.LockTTL(lockTTL),
		client.LockWait(time.Second))
	if err != nil {
		return grant{}, err
	}
	a.locks.Store(session, lock)
	now := rig.Now()
	return grant{Token: lock.Token(), Until: now + time.Until(lock.LeaseEnd())}, nil
}

func (a *replicaApp) unlock(_ context.Context, session string) (any, error) {
	if lock, ok := a.locks.LoadAndDelete(session); ok {
		lock.(*client.Lock).Unlock()
	}
	return nil, nil
}

func (a *replicaApp) readOutcomes(ctx context.Context, ids []string) ([]txn.Outcome, error) {
	outcomes, errs := make([]txn.Outcome, len(ids)), make([]error, len(ids))
	var all sync.WaitGroup
	for i, text := range ids {
		all.Go(func() {
			var result txn.Result
			id, err := txn.ParseID(text)
			if err == nil {
				result, err = a.replica.Outcome(ctx, id)
			}
			outcomes[i], errs[i] = result.Outcome, err
		})
	}
	all.Wait()
	return outcomes, errors.Join(errs...)
}
