package node

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/coordinator/server"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// firstRound and maxRound bound the time for which a drain delays new transactions.
	firstRound = 250 * time.Millisecond
	maxRound   = time.Second
	// idleInterval is the time between two counts of the running transactions.
	idleInterval = 5 * time.Millisecond
)

// Owner is a coordinator that can stop without interrupting transactions.
//
// Refusing new transactions is not enough. A client runs its SQL in parallel with its Begin, so a
// refused transaction may lock a row for which a running transaction waits. A drain therefore
// delays Begins, and admits them after each round in which the running transactions have not ended.
type Owner struct {
	*coordinator.Coordinator
	// round is closed when the Begins that wait may go on. It is nil before the drain.
	round atomic.Pointer[chan struct{}]
}

// Begin implements server.Coordinator.
func (o *Owner) Begin(ctx context.Context, r txn.BeginRequest) (txn.Begun, error) {
	round := o.round.Load()
	if round == nil || !r.ID.IsZero() {
		return o.Coordinator.Begin(ctx, r)
	}
	if !r.Ahead && mayHoldRows(ctx) {
		select {
		case <-*round:
			return o.Coordinator.Begin(ctx, r)
		case <-ctx.Done():
		}
	}
	return txn.Begun{}, txn.Refusef(txn.ReasonShutdown, "", "the coordinator is shutting down")
}

// mayHoldRows reports whether the caller may run SQL before its Begin returns. A client of the JSON
// API declares that with a header.
func mayHoldRows(ctx context.Context) bool {
	return ctx.Value(http.ServerContextKey) == nil ||
		len(metadata.ValueFromIncomingContext(ctx, "gavel-has-work")) > 0
}

// Drain returns when no transaction runs, or after the limit. All Begins are refused from then on.
// api is the server of the coordinator.
func (o *Owner) Drain(api *server.Server, limit time.Duration, logger *slog.Logger) {
	if o.Err() != nil {
		return
	}
	start := time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	o.PrepareDrain()
	o.startRound()
	// Clients return their prefetched transactions when their sessions end.
	api.EndSessions()
	// Admitted transactions need time to end: half of a long drain, or two rounds of a short drain.
	lastAdmission := max(limit/2, min(limit-2*firstRound, 6*firstRound))
	for round := firstRound; !o.awaitIdle(ctx, round) && time.Since(start) < lastAdmission; {
		o.startRound()
		// A drain can only end in a round that is longer than the transactions.
		round = max(firstRound, min(2*round, limit/8, maxRound))
	}
	defer close(*o.round.Load())
	if err := o.Coordinator.Drain(ctx); err != nil {
		logger.Warn("stopping with unfinished transactions; the next owner of the log finishes "+
			"decided ones and rolls back the rest", "err", err)
	}
}

// Release closes the coordinator. It returns the error that had stopped the coordinator, or else
// the error of Close. A takeover by another process is not an error.
func (o *Owner) Release() error {
	err := o.Close()
	if err = cmp.Or(o.Err(), err); errors.Is(err, txlog.ErrDeposed) {
		return nil
	}
	return err
}

func (o *Owner) startRound() {
	next := make(chan struct{})
	if last := o.round.Swap(&next); last != nil {
		close(*last)
	}
}

// awaitIdle reports whether, within a round, no transaction is left that could wait for a row.
func (o *Owner) awaitIdle(ctx context.Context, round time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, round)
	defer cancel()
	undecided := txn.ListRequest{States: []txn.State{txn.StateActive, txn.StatePreparing}, Limit: 1}
	for pause.For(ctx, idleInterval) {
		if found, err := o.List(ctx, undecided); err == nil && len(found) == 0 || o.Err() != nil {
			return true
		}
	}
	return false
}
