package client

import (
	"context"
	"time"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/txn"
)

// Without [Timeout] the function's context has no deadline, because a transaction with one writer
// commits without the coordinator, however long it takes. The context of a registered transaction
// is cancelled once its time limit has passed and it can only roll back:
//
//	the transaction                       its time limit
//	needs the decision of the coordinator the deadline of the coordinator
//	has failed, or lost an idle session   txn.DefaultTimeout
//
// An earlier failure cancels nothing: the function may still do work with [Detach]. The exception
// is an outage; see outageSignal.

// expiryInterval is the interval between expiry checks.
const expiryInterval = time.Second

// writingBranch is implemented by branches that know of writes without asking the database.
type writingBranch interface {
	// HasWritten reports whether the branch already counts as a writer. It may be called at any
	// time.
	HasWritten() bool
}

// withExpiry returns a context that expires by the rules above. Call its cancel function once.
func (t *transaction) withExpiry(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	start, done := time.Now(), make(chan struct{})
	timer := time.AfterFunc(expiryInterval, func() {
		defer close(done)
		for ctx.Err() == nil {
			if limit, expired := t.checkExpiry(start); expired {
				cancel(&txTimeoutError{limit: limit, isDefault: true})
			}
			pause.For(ctx, expiryInterval)
		}
	})
	return ctx, func() {
		cancel(nil)
		if !timer.Stop() {
			<-done
		}
	}
}

// checkExpiry reports whether the context must be cancelled, and returns the exceeded limit.
func (t *transaction) checkExpiry(start time.Time) (limit time.Duration, expired bool) {
	var branches []writingBranch
	t.mu.Lock()
	isWatched, hasFailed := t.mu.registered && !t.mu.ended, t.mu.failure != nil
	for _, e := range t.mu.entries {
		if b, ok := e.branch.(writingBranch); ok {
			branches = append(branches, b)
		}
	}
	t.mu.Unlock()
	begun, err := t.registrar.response()
	deadline := t.registrar.deadline()
	switch {
	case !isWatched:
		return 0, false
	case (hasFailed || err != nil) && time.Since(start) >= txn.DefaultTimeout:
		return txn.DefaultTimeout, true
	case deadline.IsZero() || time.Now().Before(deadline):
		return 0, false
	}
	writers := 0
	for _, b := range branches {
		if b.HasWritten() || t.settings.isValidated() {
			writers++
		}
	}
	return deadline.Sub(start).Round(time.Second / 10), !t.canCommitOnePhase(begun, writers)
}
