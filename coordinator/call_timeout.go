package coordinator

import (
	"context"
	"time"

	"github.com/gavel-tx/gavel/internal/coordinator/core"
	"github.com/gavel-tx/gavel/participant"
)

const defaultCallTimeout = 5 * time.Second

// withCallTimeout sets the deadline of a call. Call the returned function after the call.
//
// Describe connects, runs many checks and waits for the disk, and each retry starts from scratch.
// If Describe always exceeded a short CallTimeout, an otherwise healthy resource would stay
// unavailable and its orphans would stay prepared. So each timeout of Describe doubles the limit
// for the next attempt, up to defaultCallTimeout.
func (w *workerPool) withCallTimeout(
	ctx context.Context, call *core.Call,
) (context.Context, func()) {
	if call.What != core.Describe {
		return context.WithTimeout(ctx, w.c.cfg.CallTimeout)
	}
	if call.IsQuick {
		return context.WithTimeout(participant.WithQuickCheck(ctx), w.c.cfg.CallTimeout)
	}
	limit := max(w.c.cfg.CallTimeout, time.Duration(w.describeTimeout.Load()))
	deadline := time.Now().Add(limit)
	ctx, cancel := context.WithDeadline(ctx, deadline)
	return ctx, func() {
		cancel()
		// Check the clock, not the error: an adapter may report the timeout as a failed check.
		var next time.Duration
		if !time.Now().Before(deadline) {
			next = 2 * min(limit, defaultCallTimeout/2)
		}
		w.describeTimeout.Store(int64(next))
	}
}
