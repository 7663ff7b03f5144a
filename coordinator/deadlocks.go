package coordinator

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/gavel-tx/gavel/coordinator/internal/deadlock"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/coordinator/core"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// AwaitDeadlock registers a transaction's lock wait, and blocks until the transaction is chosen as
// the victim of a deadlock across databases. Cancel ctx when the lock wait ends; the result is then
// nil. The error is a *txn.Refusal or comes from [Coordinator.Outcome]. Nothing is written.
//
// The coordinator also queries the resource for the lock holders. A deadlock between transactions
// of different clients counts only if their databases confirm it.
//
// If the resource has been silent for ten seconds and the transaction has another branch, the
// error is a refusal with IsOutage. The caller should roll back, to release that branch's locks.
func (c *Coordinator) AwaitDeadlock(ctx context.Context, w txn.LockWait) (*txn.Deadlock, error) {
	r, err := c.Outcome(ctx, w.ID)
	if err != nil {
		return nil, err
	}
	caller := CallerOf(ctx)
	switch {
	case r.Outcome != txn.OutcomeUnknown:
		return nil, txn.Refusef(txn.ReasonInvalid, "transaction_id", "%s has ended", w.ID)
	case !caller.isAllowed(r.Principal, ActJoin):
		return nil, deniedError(w.ID, ActJoin)
	}
	wait := deadlock.Wait{LockWait: w, Client: caller.Name, Overseer: c.lockInspector(w.Resource)}
	for _, b := range r.Branches {
		wait.Branches = append(wait.Branches, deadlock.Branch{Resource: b.Resource, Name: b.Name})
	}
	var d *txn.Deadlock
	var outage error
	waitCtx, endWait := context.WithCancel(ctx)
	defer endWait()
	pause.With(ctx, 0, func(ctx context.Context) {
		if len(r.Branches) > 1 {
			outage = c.awaitSilence(ctx, w.Resource)
			endWait()
		}
	}, func() { d = c.deadlocks.Await(waitCtx, c.loopDone, wait) })
	if outage != nil {
		return nil, outage
	}
	if d != nil {
		c.cfg.Logger.Info("a transaction gives way in a deadlock", "transaction", w.ID.String(),
			"why", d.Error())
	}
	return d, nil
}

const silenceCheckInterval = 500 * time.Millisecond

// awaitSilence returns the refusal of a silent resource, or nil when ctx or the coordinator ends.
func (c *Coordinator) awaitSilence(ctx context.Context, resource string) error {
	check := func(k *core.Core) error { return k.CheckSilence(resource) }
	for {
		refusal, err := queryCore(ctx, c, check)
		if refusal != nil || err != nil || !pause.For(ctx, silenceCheckInterval) {
			return refusal
		}
	}
}

// lockInspector returns the named resource if it can list lock holders, and nil otherwise.
func (c *Coordinator) lockInspector(resource string) participant.Overseer {
	for _, r := range c.registry.resources() {
		if o, ok := r.Manager.(participant.Overseer); ok && r.Name == resource {
			return loggingInspector{o, resource, c.cfg.Logger}
		}
	}
	return nil
}

// loggingInspector logs failed queries, which the deadlock graph only retries.
type loggingInspector struct {
	inner    participant.Overseer
	resource string
	logger   *slog.Logger
}

// Blockers implements participant.Overseer.
func (l loggingInspector) Blockers(
	ctx context.Context, waits []txn.LockWait, others []txn.Name,
) ([]txn.LockWait, error) {
	found, err := l.inner.Blockers(ctx, waits, others)
	hasWaitEnded := errors.Is(ctx.Err(), context.Canceled)
	if err != nil && !hasWaitEnded && !errors.Is(err, errors.ErrUnsupported) {
		l.logger.Warn("cannot query lock holders; a deadlock may last until a timeout",
			"resource", l.resource, "err", err)
	}
	return found, err
}
