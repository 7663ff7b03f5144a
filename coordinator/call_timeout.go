package coordinator

import (
	"context"
	"time"

	"github.com/gavel-tx/gavel/coordinator/core"
)

const defaultCallTimeout = 5 * time.Second

// limitCall gives a call its deadline. Call the returned function when the call has ended.
//
// A Describe connects, runs many checks and waits for the disk, and starts over with each try. If
// it never fitted into a short CallTimeout, a resource that answers every other call would stay
// unavailable, and its orphans prepared. So each one that runs out of time doubles the limit of the
// next, up to the default.
func (w *workerPool) limitCall(ctx context.Context, call *core.Call) (context.Context, func()) {
	if call.What != core.Describe {
		return context.WithTimeout(ctx, w.c.cfg.CallTimeout)
	}
	limit := max(w.c.cfg.CallTimeout, time.Duration(w.describeTimeout.Load()))
	deadline := time.Now().Add(limit)
	ctx, cancel := context.WithDeadline(ctx, deadline)
	return ctx, func() {
		cancel()
		// The clock decides: an adapter may report the timeout as a failed check.
		var next time.Duration
		if !time.Now().Before(deadline) {
			next = 2 * min(limit, defaultCallTimeout/2)
		}
		w.describeTimeout.Store(int64(next))
	}
}
