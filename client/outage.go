package client

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/txn"
)

// outageSignal cancels a transaction's function when the coordinator reports the outage of one of
// its resources. The function may be waiting for that resource while it holds rows elsewhere.
type outageSignal struct {
	mu      sync.Mutex
	refusal *txn.Refusal
	cancel  context.CancelCauseFunc
}

// newContext returns a context that an outage cancels. The caller must eventually cancel ctx.
func (s *outageSignal) newContext(ctx context.Context) context.Context {
	s.mu.Lock()
	defer s.mu.Unlock()
	ctx, s.cancel = context.WithCancelCause(ctx)
	return ctx
}

// record reports whether err is about an outage, and cancels the context if so.
func (s *outageSignal) record(err error) bool {
	refusal, ok := errors.AsType[*txn.Refusal](err)
	if !ok || !refusal.IsOutage {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.refusal = refusal; s.cancel != nil {
		s.cancel(refusal)
	}
	return true
}

// annotate adds the outage to an error that may show only a cancelled statement.
func (s *outageSignal) annotate(a *AbortedError) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.refusal != nil && !errors.Is(a.Err, s.refusal) {
		a.appendReason(s.refusal.Message)
		a.Resource, a.Err = s.refusal.Resource, errors.Join(s.refusal, a.Err)
		a.Retryable = !errors.Is(a.Err, ErrLockLost)
	}
}

// slowOpenDelay is how long a branch may take to open before the wait is reported.
const slowOpenDelay = time.Second

// openWatched calls open. A slow call is reported like a lock wait, so an outage can end it.
func (t *transaction) openWatched(
	ctx context.Context, resource string, open Opener, o OpenOptions,
) (b Branch, err error) {
	if !t.registrar.hasSent() {
		return open(ctx, o)
	}
	pause.With(ctx, slowOpenDelay, func(ctx context.Context) {
		GiveWay(ctx, txn.LockWait{Resource: resource})
	}, func() { b, err = open(ctx, o) })
	return b, err
}
