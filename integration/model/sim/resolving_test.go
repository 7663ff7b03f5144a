package sim

import (
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// betweenResolves is how often an operator looks for transactions that wait.
const betweenResolves = 2 * second

// resolves is an operator who loses patience with some transactions that wait for their databases,
// and orders how they end, be it right or not.
func (w *world) resolves() {
	if w.healed {
		return
	}
	w.after(betweenResolves, w.resolves)
	if w.life == nil {
		return
	}
	for _, r := range w.life.driver.machine().Transactions() {
		waits := r.State == txn.StateCommitting || r.State == txn.StateInDoubt ||
			r.State == txn.StateHeuristic
		if waits && r.ID.Log() == logID && r.ID.Seq()%4 == 1 {
			w.resolve(txn.ResolveRequest{ID: r.ID, Commit: r.State != txn.StateCommitting &&
				r.ID.Seq()%8 == 1, DryRun: true})
			return
		}
	}
}

// resolve asks what an order would do, and then gives it.
func (w *world) resolve(r txn.ResolveRequest) {
	w.request(protocol.Resolve{Request: r}, func(rep protocol.Reply, ok bool) {
		switch {
		case !ok || rep.Resolution == nil:
		case r.DryRun:
			r.DryRun, r.ETag, r.ContradictLog = false, rep.Resolution.ETag, true
			r.Principal, r.Reason = "ops", "gone"
			w.resolve(r)
		default:
			w.count[resolved]++
		}
	})
}

// checkOrder wants an order against the log to be recorded as such.
func (w *world) checkOrder(r protocol.ResolveRecord) {
	e := w.ledger.entry(r.ID)
	if e == nil {
		w.fail(containment, "an order about %d, which nobody has begun", r.ID.Seq())
		return
	}
	forced := e.Forced
	if e.recording != nil && e.recording == w.life {
		// That record may not be durable yet. It stands before the order in any case.
		forced.Heuristic |= 1
	}
	if why := forced.Hides(r, e.listed, e.asking); why != "" {
		w.fail(maskedHeuristic, "%s", why)
	}
}

// obeyed reports whether an operator has ordered that a branch ends so. That counts as done by
// hand.
func (b *ledger) obeyed(n txn.Name, commit bool) bool {
	e := b.bySq[n.Seq]
	bits := e.OrderedBack
	if commit {
		bits = e.OrderedCommit
	}
	if bits&bit(n.Branch) == 0 {
		return false
	}
	b.byHand(n, commit)
	return true
}
