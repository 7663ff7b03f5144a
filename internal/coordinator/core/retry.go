package core

import (
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// Retry retries the pending branches of a transaction immediately. It changes no decision.
func (c *Core) Retry(r *txn.Result) {
	for _, b := range r.Branches {
		if rq := c.byName[b.Resource]; rq != nil && b.Pending() {
			rq.pending.retryNow(b.Name, c.now)
			c.scheduler.wake(rq)
		}
	}
}

// Schedule sets NextAttempt for the pending branches of r. While a resource is down, only one
// branch at a time probes it, so the other branches get the resource's error as LastError. For a
// paused resource, LastError reports the pause.
func (c *Core) Schedule(r *txn.Result) {
	for i := range r.Branches {
		b := &r.Branches[i]
		if !b.Pending() {
			continue
		}
		if rq := c.byName[b.Resource]; rq != nil {
			b.NextAttempt = time.Duration(rq.pending.timeUntilRetry(b.Name, c.now))
			if rq.isDown() && b.LastError == "" && r.Outcome != txn.OutcomeUnknown {
				b.LastError, b.Failing = rq.lastError, time.Duration(c.now-rq.downSince)
				b.NextAttempt = time.Duration(max(0, rq.pending.notBefore-c.now))
			}
			if rq.mode == txn.ResourcePaused && r.State != txn.StateActive && !b.NeedsOperator {
				b.LastError = "paused by an operator, until gavel resource resume " + rq.name
				b.NextAttempt = 0
			}
		}
	}
}
