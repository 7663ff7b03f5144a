package protocol

import (
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// An attached branch is prepared, but stays on its client's connection. Only that client can finish
// the branch, until the connection closes. MariaDB needs this, because a detached branch loses its
// metadata locks.
//
//	request with Attached ── waits ──┐
//	                phase two begins ┼─▶ reply with Released ─▶ the client commits
//	                                 └─▶ COMMIT message, deferred ─▶ proof ─▶ END
//
// Attached branches work with every plan, and need no record:
//
//	A1  A branch is released only when its COMMIT message may be sent. The outcome alone is no
//	    permission: the parallel plan reports it before COMMIT is durable (rule R1), and a hold
//	    for readers delays phase two.
//	A2  The COMMIT message is sent anyway, and only its response ends the branch. The resource
//	    proves the client's commit, or detaches the branch and commits it. So the client may die
//	    or disconnect at any time.
//	A3  The client rolls back only after the outcome RolledBack, which is reported no earlier than
//	    the ROLLBACK messages are sent.

// newAttachedWaiter returns a waiter that is satisfied by a release or a rollback. Its level keeps
// the parallel plan from replying early, and from deferring the COMMIT record.
func newAttachedWaiter(req ReqID, timeout Instant) waiter {
	return waiter{req: req, ack: txn.AckApplied, timeout: timeout, awaitsRelease: true}
}

// markAttached ignores unknown numbers, because the log may have kept only some of the branches.
func (t *transaction) markAttached(branches []txn.BranchNo) {
	for _, no := range branches {
		if b := t.branch(no); b != nil {
			b.attached = true
		}
	}
}

// awaitRelease handles the Begin with which a part waits for phase two. The part cannot use Commit,
// which would request the decision.
func (m *Machine) awaitRelease(e Begin) error {
	id := e.Request.ID
	w := newAttachedWaiter(e.Req, Instant(txn.DefaultWait))
	w.isPart = true
	t := m.live[id]
	if t == nil {
		r := m.knownResult(id)
		if r == nil {
			return m.unknownOutcomeError(id)
		}
		m.reply(w.buildReply(r))
		return nil
	}
	if err := m.checkWaiterLimit(t, true); err != nil {
		return err
	}
	t.markUsed(m.now) // An unused transaction would end without a reply.
	t.markAttached(e.Request.Attached)
	t.addWaiter(w, m.now)
	m.replyToWaiters(t)
	m.armTimer(t)
	return nil
}

// isReleased reports whether the client of an attached branch may commit it (rule A1).
func (m *Machine) isReleased(t *transaction, b *branch) bool {
	return b.attached && t.inPhaseTwo && b.state == txn.BranchPrepared &&
		m.state.findOrder(t.id, b.no, b.rm) == nil
}

// deferAttached marks the COMMIT messages of attached branches, unless a caller waits for their
// responses. A named lock also lasts until those responses.
func (m *Machine) deferAttached(t *transaction, commits []Message) {
	for i := range commits {
		b := t.branch(commits[i].Name.Branch)
		if b.attached && !slices.ContainsFunc(t.waiters, waiter.awaitsProof) &&
			!m.locks.HasLocks(t.id) {
			commits[i].Deferred, b.deferred, m.resources[b.rm-1].hasDeferred = true, true, true
		}
	}
}

// expediteForBarrier ends all deferrals if a barrier at r may wait for a deferred message.
func (m *Machine) expediteForBarrier(r *resource) {
	if r.hasDeferred {
		r.hasDeferred = false
		for _, id := range m.sortedIDs {
			if t := m.live[id]; t != nil {
				m.expediteDeferred(t)
			}
		}
	}
}

// expediteDeferred resends the deferred COMMIT messages, because a caller now waits for them.
func (m *Machine) expediteDeferred(t *transaction) {
	for i := range t.branches {
		if b := &t.branches[i]; b.deferred && m.isReleased(t, b) {
			b.deferred = false
			m.sendMessage(ActCommit, t, b)
		}
	}
}
