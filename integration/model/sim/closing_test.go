package sim

import (
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// repaired is an operator who closes a heuristic transaction some time after people were told of
// it. Every second one is left open, for what the log has to keep of it.
func (w *world) repaired(id txn.ID) {
	if id.Seq()%2 == 0 {
		w.after(5*second, func() {
			w.request(protocol.Forget{Request: txn.ForgetRequest{ID: id, Reason: "repaired"}},
				func(protocol.Reply, bool) {})
		})
	}
}

// checkClosing holds the word of an operator against the branches, at the moment at which it is
// handed to the log. What a failover or a restore returns may not have been seen yet.
func (w *world) checkClosing(r protocol.OperatorRecord) {
	e := w.ledger.entry(r.ID)
	if e == nil || e.Heuristic == 0 {
		w.fail(forget, "%d is closed, and no record says that it is heuristic", r.ID.Seq())
		return
	}
	e.closing = w.life
	for i := range e.branches {
		t, n := &e.branches[i], txn.NameOf(r.ID, txn.BranchNo(i+1))
		for _, p := range w.dbs[t.db].primary.prepared {
			calledOff := !e.committed && !e.asking && !t.humanCommit
			if p == n && !t.returned && !e.left() && !calledOff {
				w.fail(forget, "%d is closed, and %s is prepared", r.ID.Seq(), n)
			}
		}
	}
}

// checkClosed holds an answer against the word of an operator. Until somebody was told of that, the
// coordinator may not have heard yet that it is durable, and a restarted one has.
func (w *world) checkClosed(e *entry, r *txn.Result) {
	switch {
	case r.State == txn.StateClosed && !e.closed:
		w.fail(logBeforeSend, "%d is told closed without a durable record", e.id.Seq())
	case r.State == txn.StateClosed:
		e.toldClosed = true
		w.count[closed]++
	case e.closed && (e.toldClosed || e.closing != w.life) && r.Outcome != txn.OutcomeForgotten:
		w.fail(maskedHeuristic, "%d is told %s, and was closed as heuristic", e.id.Seq(), r.Outcome)
	}
}
