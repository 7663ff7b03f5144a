package explore

import (
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// takePerson is a step of an operator.
func (w *world) takePerson(a, b int, k kind) {
	switch k {
	case doForget:
		w.forget(a)
	case doResolveCommit, doResolveBack:
		w.resolve(a, k == doResolveCommit)
	case doLose, doOrder, doObey:
		w.takeHeir(a, k)
	default:
		w.intervene(a, b, k == doHumanCommit)
	}
}

// forget is an operator who says that the data of a transaction was dealt with, be it true or not.
func (w *world) forget(at int) {
	e := &w.entries[at]
	req := w.newReq()
	w.ask(e.client, req, protocol.Forget{Req: req, Request: txn.ForgetRequest{ID: e.id,
		Principal: "ops", Reason: "repaired"}})
}

// checkClosing holds the word of an operator against the branches, at the moment at which it is
// handed to the log: every one has ended, and one of them against the decision. What a failover
// returns may not have been seen yet.
func (w *world) checkClosing(r protocol.OperatorRecord) {
	e := w.entry(r.ID)
	if e == nil || e.Heuristic == 0 {
		w.fail(Forget, "%d is closed, and no record says that it is heuristic", r.ID.Seq())
		return
	}
	for i := range e.branches {
		t, n := &e.branches[i], txn.NameOf(r.ID, txn.BranchNo(i+1))
		if !t.returned && !e.calledOff(t) && w.resources[t.resource].isPrepared(n) {
			w.fail(Forget, "%d is closed, and %s is prepared", r.ID.Seq(), describeName(n))
		}
	}
}

// checkClosed holds an answer against the word of an operator: nobody hears of it before it is
// durable, and it does not make the outcome a good one.
func (w *world) checkClosed(e *entry, r *txn.Result) {
	switch {
	case r.State == txn.StateClosed && !e.closed:
		w.fail(LogBeforeSend, "%d is told closed without a durable record", e.id.Seq())
	case r.State == txn.StateClosed:
		w.sights.add("closed")
	case e.closed && !w.deposed && r.Outcome != txn.OutcomeForgotten:
		w.fail(NoMaskedHeuristic, "%d is told %s, and was closed as heuristic", e.id.Seq(),
			r.Outcome)
	}
}

// calledOff reports whether a branch is to be rolled back, whatever an operator says of another
// one.
func (e *entry) calledOff(t *truth) bool { return !e.committed && !e.asking && !t.humanCommit }

// entrusted reports whether a prepared branch is an operator's to finish, and no longer ours: that
// of an intent or of a delegate's transaction of which another branch is lost, since it is unknown
// whether its commit was told, or one that came back after its transaction was closed.
func (e *entry) entrusted() bool {
	return e.closed || (e.intent != 0 || e.delegate != 0) && e.asking && e.Heuristic != 0
}
