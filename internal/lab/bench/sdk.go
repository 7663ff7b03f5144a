package bench

import (
	"context"
	"errors"
	"fmt"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/txn"
)

// timedDecider is a coordinator that marks when a client receives its answer to Begin, and when it
// has all votes: it asks for the commit then.
type timedDecider struct{ decider }

// Begin is the decider's.
func (d timedDecider) Begin(ctx context.Context, r txn.BeginRequest) (txn.Begun, error) {
	defer markPhaseEnd(ctx, PhaseBegin)
	return d.decider.Begin(ctx, r)
}

// Commit is the decider's. An intent comes before the votes.
func (d timedDecider) Commit(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
	if !r.Intent {
		markPhaseEnd(ctx, PhasePrepare)
	}
	return d.decider.Commit(ctx, r)
}

// sdkLine is a transfer as an application of gavel makes it.
type sdkLine struct {
	client *client.Client
	dbs    []*pgxtx.DB
	// queued: the statements travel with PREPARE.
	queued bool
}

func appliedOptions(*environment) []client.Option {
	return []client.Option{client.Ack(txn.AckApplied)}
}

func decidedOptions(*environment) []client.Option {
	return []client.Option{client.Ack(txn.AckDecided), client.Plan(txn.PlanClassic)}
}

func parallelOptions(*environment) []client.Option {
	return []client.Option{client.Ack(txn.AckDecided)}
}

// delegateOptions has the first database decide.
func delegateOptions(w *environment) []client.Option {
	return []client.Option{client.Ack(txn.AckApplied), client.Delegate(w.banks[0].Name)}
}

// commitOptions is a way to commit: when the client is acknowledged, and by which plan.
type commitOptions func(*environment) []client.Option

func openServer(options commitOptions) func(context.Context, *environment, int, int) (Line, error) {
	return func(_ context.Context, w *environment, _, databases int) (Line, error) {
		return newSDKLine(w, w.server, options(w), databases), nil
	}
}

func openEmbedded(
	options commitOptions,
) func(context.Context, *environment, int, int) (Line, error) {
	return func(_ context.Context, w *environment, _, databases int) (Line, error) {
		return newSDKLine(w, w.embedded, options(w), databases), nil
	}
}

// withQueueing has a line queue its statements.
func withQueueing(
	open func(context.Context, *environment, int, int) (Line, error),
) func(context.Context, *environment, int, int) (Line, error) {
	return func(ctx context.Context, w *environment, clients, databases int) (Line, error) {
		l, err := open(ctx, w, clients, databases)
		if err != nil {
			return nil, err
		}
		in := l.(sdkLine)
		in.queued = true
		return in, nil
	}
}

func newSDKLine(w *environment, d decider, opts []client.Option, databases int) sdkLine {
	l := sdkLine{client: client.New(d, opts...)}
	for _, b := range w.banks[:databases] {
		l.dbs = append(l.dbs, b.db)
	}
	return l
}

// Transfer runs the statements at all databases at once, as the floor does.
func (l sdkLine) Transfer(ctx context.Context, _ int, t Transfer) error {
	return l.client.InTx(ctx, func(ctx context.Context) error {
		defer markPhaseEnd(ctx, PhaseSQL)
		if l.queued {
			return l.queueUpdates(ctx, t)
		}
		return errors.Join(t.forDatabases(func(i int) error {
			_, err := l.dbs[i].Exec(ctx, addSQL, t.delta(i), t.Accounts[i])
			return err
		})...)
	})
}

// queueUpdates queues only the last statement of a contended transfer: queued ones run in parallel.
func (l sdkLine) queueUpdates(ctx context.Context, t Transfer) (err error) {
	for i, db := range l.dbs {
		if t.IsContended && i < len(l.dbs)-1 {
			_, err = db.Exec(ctx, addSQL, t.delta(i), t.Accounts[i])
		} else {
			err = db.QueueExactly(ctx, 1, addSQL, t.delta(i), t.Accounts[i])
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (sdkLine) Close() {}

// oneResource is a transfer within the first database, through the SDK.
type oneResource struct {
	client *client.Client
	db     *pgxtx.DB
}

func openOneResource(_ context.Context, w *environment, _, _ int) (Line, error) {
	return oneResource{client.New(w.server), w.banks[0].db}, nil
}

// Transfer does what plainPool does.
func (l oneResource) Transfer(ctx context.Context, _ int, t Transfer) error {
	return l.client.InTx(ctx, func(ctx context.Context) error {
		defer markPhaseEnd(ctx, PhaseSQL)
		for _, i := range lockOrder(t) {
			if _, err := l.db.Exec(ctx, addSQL, t.delta(i), t.Accounts[i]); err != nil {
				return err
			}
		}
		return nil
	})
}

func (oneResource) Close() {}

// emptyRPC is no transfer at all: what it costs to be heard by the coordinator process.
type emptyRPC struct{ health healthpb.HealthClient }

func openEmptyRPC(_ context.Context, w *environment, _, _ int) (Line, error) {
	return emptyRPC{healthpb.NewHealthClient(w.health)}, nil
}

// Transfer moves nothing.
func (l emptyRPC) Transfer(ctx context.Context, _ int, _ Transfer) error {
	r, err := l.health.Check(ctx, &healthpb.HealthCheckRequest{})
	if err == nil && r.GetStatus() != healthpb.HealthCheckResponse_SERVING {
		err = fmt.Errorf("the coordinator is %s", r.GetStatus())
	}
	return err
}

func (emptyRPC) Close() {}
