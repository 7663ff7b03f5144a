package replica

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/internal/base/capability"
	"github.com/gavel-tx/gavel/internal/node/replicatls"
	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/witness"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
	"github.com/gavel-tx/gavel/txlog/pglog"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// connectTimeout limits how long Open waits for the log's server. After Open, a replica retries
	// indefinitely.
	connectTimeout = 10 * time.Second
	// These bound the pause between retries of a call. They are short, because the log names a new
	// owner shortly before that owner accepts calls.
	firstPause = 10 * time.Millisecond
	maxPause   = 250 * time.Millisecond
)

// decider combines all coordinator interfaces that package client uses.
type decider interface {
	client.Decider
	client.Rollbacker
	client.CommitAwaiter
	client.Snapshotter
	client.Isolator
	client.Locker
	client.Untangler
	client.FailureReporter
	capability.KeepAliver
	capability.CommitQueuer
}

// Replica gives this process access to the shared coordinator. Pass it to client.New: it implements
// client.Decider and all optional interfaces, and behaves like a *remote.Client. It is safe for
// concurrent use.
type Replica struct {
	decider
	client    *remote.Client
	router    *router
	log       *pglog.Client
	witnesses *witness.Group

	// stop cancels member.run. ended is closed when member.run returns, and err is its result.
	stop  context.CancelFunc
	ended chan struct{}
	err   error
	// failed is closed if the member has ended without Close.
	failed chan struct{}
	close  func() error
}

// Open joins the replicas of a log. It returns when this process owns the log, or has reached the
// owner; ctx limits Open alone. Open never creates a log. Its error wraps
//
//   - txlog.ErrNotALog if there is no log,
//   - etcdlog.ErrUnfit, or is a *pglog.StoppedError, if the server cannot safely store the log,
//   - etcdlog.ErrUnreachable if the server does not answer within 10 s,
//   - etcdlog.ErrOtherKind if a gavel coordinator owns the log,
//   - witness.ErrNoWitness if no resource outside the log's server is a witness,
//   - [ErrOwnerUnreachable] if the owner works, and cannot be reached at its address.
func Open(ctx context.Context, cfg Config) (*Replica, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	r := &Replica{ended: make(chan struct{}), failed: make(chan struct{})}
	cfg, err := r.dialLog(cfg.withDefaults())
	if err != nil {
		return nil, err
	}
	tip, err := r.start(ctx, cfg)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("replica: %w", err), r.log.Close(), r.witnesses.Close())
	}
	if err := r.awaitOwner(ctx, tip); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// dialLog creates the log's client and the witness group, and adds the group to the configuration.
func (r *Replica) dialLog(cfg Config) (_ Config, err error) {
	resources := map[string]participant.Resource{}
	for _, one := range cfg.Coordinator.Resources {
		resources[one.Name] = one.Manager
	}
	r.witnesses = witness.NewGroup(witness.Config{Resources: resources, IsOptional: cfg.NoWitness,
		LogServer: func() uint64 { return r.log.System() }, Logger: cfg.Coordinator.Logger})
	cfg.Coordinator.Witness, cfg.Log.AskWitnesses = r.witnesses, r.witnesses.AskAll
	if r.log, err = pglog.Dial(cfg.Log); err != nil {
		return cfg, errors.Join(err, r.witnesses.Close())
	}
	return cfg, nil
}

// start checks the log and the witnesses, listens, and starts the member.
func (r *Replica) start(ctx context.Context, cfg Config) (etcdlog.Tip, error) {
	tip, tlsConfig, err := r.readLog(ctx)
	if err != nil {
		return tip, err
	}
	// Other errors are left to the member: a resource may be down, and the log may have grown.
	if err := r.witnesses.Check(ctx, tip.Fence); errors.Is(err, witness.ErrNoWitness) {
		return tip, fmt.Errorf(
			"%w; run gavel init witness --apply for a resource at another server, "+
				"or set NoWitness", err)
	}
	listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", cfg.Listen)
	if err != nil {
		return tip, fmt.Errorf("%w; replicas on one machine each need their own Listen", err)
	}
	store := r.log.Store()
	store.Kind = "replica"
	store.Address, err = advertisedAddress(cfg.Advertise, listener.Addr().(*net.TCPAddr))
	if err != nil {
		return tip, errors.Join(err, listener.Close())
	}
	r.router = newRouter(credentials.NewTLS(tlsConfig))
	r.client = remote.NewRouted(r.router,
		remote.WithPauses(remote.Pauses{First: firstPause, Most: maxPause}))
	r.decider, r.close = r.client, sync.OnceValue(r.closeAll)
	m := newMember(cfg, newStandby(cfg, store, r.router, replicatls.Channel(tlsConfig)))
	if err := m.startConsole(); err != nil {
		m.stopServer()
		return tip, errors.Join(err, r.client.Close(), listener.Close())
	}
	ctx, r.stop = context.WithCancel(context.Background())
	go func() {
		defer close(r.ended)
		if r.err = m.run(ctx, listener); r.err != nil && ctx.Err() == nil {
			r.fail(m.logger)
		}
	}()
	return tip, nil
}

// readLog returns the end of the log, and the credentials of its replicas.
func (r *Replica) readLog(ctx context.Context) (etcdlog.Tip, *tls.Config, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	return replicatls.ReadLog(ctx, r.log)
}

// fail makes all further calls return the error that has stopped the log.
func (r *Replica) fail(logger *slog.Logger) {
	logger.Error("this replica can no longer use its log", "err", r.err)
	r.router.replace(destination{err: wire.Status(txn.Refusef(txn.ReasonFailed, "",
		"this replica can no longer use its log: %v", r.err))})
	close(r.failed)
}

// IsOwner reports whether this replica runs the coordinator, as far as it knows. That can change at
// any moment, so use a lock of package client to choose a leader.
func (r *Replica) IsOwner() bool { return r.router.IsInProcess() }

// Failed returns a channel that is closed when the replica cannot go on, for example because the
// log has stopped after a failover of its database. Calls are refused from then on, so the process
// should exit. A takeover, or an outage of a database, is no failure.
func (r *Replica) Failed() <-chan struct{} { return r.failed }

// Err returns why [Replica.Failed] is closed, or nil.
func (r *Replica) Err() error {
	select {
	case <-r.failed:
		return fmt.Errorf("replica: %w", r.err)
	default:
		return nil
	}
}

// Close stops this replica and waits for its goroutines. Finish this process's transactions first,
// and close the resources afterwards.
//
// The owner first waits for the running transactions of all replicas, for at most [Config.Drain],
// and then releases the log. New transactions are delayed meanwhile. Transactions that are still
// undecided after the drain are rolled back. Close may be called again.
func (r *Replica) Close() error { return r.close() }

func (r *Replica) closeAll() error {
	r.stop()
	<-r.ended
	err := r.client.Close()
	r.router.replace(destination{err: wire.Status(txn.Refusef(txn.ReasonShutdown, "",
		"this replica is closed"))})
	if r.err != nil && r.Err() == nil {
		err = errors.Join(fmt.Errorf("replica: %w", r.err), err)
	}
	return errors.Join(err, r.log.Close(), r.witnesses.Close())
}
