package protocol

import (
	"cmp"
	"slices"

	"github.com/gavel-tx/gavel/coordinator/protocol/internal/locktable"
	"github.com/gavel-tx/gavel/coordinator/protocol/internal/readtracker"
	"github.com/gavel-tx/gavel/txn"
)

// waiter is a caller of Commit or Rollback, or a part with attached branches.
type waiter struct {
	req ReqID
	ack txn.AckLevel
	// deadline bounds the wait for branches after the decision.
	deadline Instant
	timeout  Instant
	// rollback marks a caller of Rollback.
	rollback bool
	// awaitsRelease marks a caller with attached branches. isPart means that it has sent a Begin.
	awaitsRelease, isPart bool
	// awaitsGrant marks a caller that has named a delegate.
	awaitsGrant bool
}

// awaitsProof reports whether the caller waits until the resources have proven all commits.
func (w waiter) awaitsProof() bool { return w.ack == txn.AckApplied && !w.awaitsRelease }

func (w waiter) buildReply(r *txn.Result) Reply {
	if w.isPart {
		return Reply{Req: w.req, Begun: &txn.Begun{ID: r.ID, Existing: r}}
	}
	return Reply{Req: w.req, Result: r}
}

func (m *Machine) addCommitWaiter(t *transaction, e Commit) {
	r := e.Request
	w := waiter{req: e.Req, ack: r.Ack, timeout: Instant(cmp.Or(r.Wait, txn.DefaultWait))}
	if len(r.Attached) > 0 {
		t.markAttached(r.Attached)
		w = newAttachedWaiter(w.req, w.timeout)
	}
	w.awaitsGrant = r.Delegate != 0
	if w.awaitsProof() {
		m.expediteDeferred(t)
	}
	t.addWaiter(w, m.now)
}

// addWaiter adds a caller that waits for the decision, and then for the branches until its timeout.
func (t *transaction) addWaiter(w waiter, now Instant) {
	w.deadline = now + w.timeout
	t.waiters = append(t.waiters, w)
}

// restartWaits restarts the timeout of every waiter, so the timeout counts from the decision.
func (t *transaction) restartWaits(now Instant) {
	for i := range t.waiters {
		t.waiters[i].deadline = now + t.waiters[i].timeout
	}
}

// checkWaiterLimit counts parts and other callers separately, so parts cannot lock out the Commit.
func (m *Machine) checkWaiterLimit(t *transaction, isPart bool) error {
	n := 0
	for _, w := range t.waiters {
		if w.isPart == isPart {
			n++
		}
	}
	return m.cfg.checkWaiterLimit(t.id, n)
}

// checkWaiterLimit refuses another caller if n of them wait for a transaction already.
func (c Config) checkWaiterLimit(id txn.ID, n int) error {
	if n < c.MaxWaiters {
		return nil
	}
	return txn.Refusef(txn.ReasonOverloaded, "transaction_id",
		"%d callers wait for %s, and that is the limit", n, id)
}

// replyToWaiters replies to the waiters that are satisfied or timed out, and keeps the others.
func (m *Machine) replyToWaiters(t *transaction) {
	deciding := t.state == txn.StateDeciding && !t.awaitsResourceDecision()
	if t.isUndecided() {
		m.sendGrants(t)
		return
	}
	if deciding && !t.implicitlyCommitted {
		return
	}
	keep := t.waiters[:0]
	for _, w := range t.waiters {
		unapplied := t.visibleState() == txn.StateCommitting &&
			(w.awaitsProof() || w.awaitsRelease && !t.inPhaseTwo)
		if (unapplied || t.awaitsResourceDecision()) && m.now < w.deadline ||
			deciding && w.ack == txn.AckApplied {
			keep = append(keep, w)
			continue
		}
		if w.rollback && (t.isDecided() || t.implicitlyCommitted) {
			m.reply(Reply{Req: w.req, Err: m.notRunningError(t.id, "roll back")})
			continue
		}
		m.reply(w.buildReply(m.buildResult(t)))
	}
	t.waiters = keep
}

// cancelRequest removes the caller of a request. A Commit or Rollback is not undone. A waiting
// Begin is dropped, because no client would commit its transaction. So is a postponed Resolve.
func (m *Machine) cancelRequest(of Event) {
	m.proofs.dropReply(ReqOf(of))
	m.audits.dropReply(ReqOf(of))
	m.reads.Cancel(readtracker.ReqID(ReqOf(of)))
	switch e := of.(type) {
	case LockCall:
		m.locks.Cancel(locktable.ReqID(e.Req), e.Request.Name)
	case Begin:
		if len(m.parkedBegins) > 0 {
			if m.canceledBegins == nil {
				m.canceledBegins = map[ReqID]bool{}
			}
			m.canceledBegins[e.Req] = true
		}
		same := func(b Begin) bool { return b.Req == e.Req }
		if t := m.byKey[KeyOf(e.Request).Hash]; t != nil {
			t.keyWaiters = slices.DeleteFunc(t.keyWaiters, same)
		}
		m.cancelBegin(e)
		m.removeWaiter(e.Request.ID, e.Req)
	case Commit:
		m.removeWaiter(e.Request.ID, e.Req)
	case Rollback:
		m.removeWaiter(e.ID, e.Req)
	case Resolve:
		m.pendingOrders.dropCaller(e)
	case Forget:
		if t := m.live[e.Request.ID]; t != nil {
			t.closeWaiters = slices.DeleteFunc(t.closeWaiters,
				func(r ReqID) bool { return r == e.Req })
		}
	}
}

func (m *Machine) removeWaiter(id txn.ID, req ReqID) {
	if t := m.live[id]; t != nil {
		t.waiters = slices.DeleteFunc(t.waiters, func(w waiter) bool { return w.req == req })
	}
}

// cancelBegin cancels a Begin that waits for a record. If that Begin created the transaction, no
// client will ever learn the id, so the transaction aborts.
func (m *Machine) cancelBegin(e Begin) {
	t := m.pendingBegins[e.Req]
	if t == nil {
		return
	}
	delete(m.pendingBegins, e.Req)
	t.beginWaiters = slices.DeleteFunc(t.beginWaiters, func(r ReqID) bool { return r == e.Req })
	if e.Request.ID.IsZero() && t.isUndecided() {
		m.abort(t, abortReason{cause: txn.CauseClient, reason: "the client went away"})
	}
}
