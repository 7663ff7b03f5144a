package protocol

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/gavel-tx/gavel/txn"
)

// handleResponse processes a resource's response to any message except Prepare.
func (m *Machine) handleResponse(e Finished) {
	if e.Act == ActRollback && e.Standing == txn.StandingRolledBack {
		m.markBranchGone(e)
	}
	if o := m.state.findOrder(e.ID, e.Branch, e.RM); o != nil && o.Order.act() == e.Act {
		m.handleOrderResponse(*o, e)
		return
	}
	t := m.live[e.ID]
	if t == nil {
		m.handleStrayResponse(e)
		return
	}
	b := t.branch(e.Branch)
	switch {
	case (b == nil || b.rm == 0) && t.isOrphan():
		m.handleStrayResponse(e)
	case b == nil || b.rm == 0:
	case t.awaitsResourceDecision() && e.Act.canDecide():
		planOf(t.plan).handleDecision(m, t, b, e)
	case e.Act == ActCommit && t.isDecided():
		m.handleCommitResponse(t, b, e)
	case e.Act == ActRollback && (t.state == txn.StateRollingBack || t.state == txn.StateHeuristic):
		m.handleRollbackResponse(t, b, e)
	}
}

// handleStrayResponse processes a response about a branch whose transaction has ended. The request
// came from a sweep or from an obsolete inquiry.
func (m *Machine) handleStrayResponse(e Finished) {
	// A snapshot cannot hold a record below pendingLow, so older orphans only raise an alarm.
	if e.Act == ActRollback && e.Standing == txn.StandingCommitted && e.RM != 0 &&
		e.ID.Seq() >= m.pendingLow && m.reopenCommittedOrphan(e) {
		return
	}
	ok := e.Act == ActInquire || e.Act == ActDecide ||
		e.Act == ActCommit && e.Standing == txn.StandingCommitted ||
		e.Act == ActRollback &&
			(e.Standing == txn.StandingRolledBack || e.Standing == txn.StandingGone)
	if !ok && e.Standing != txn.StandingUnknown {
		m.emitNote(Note{Kind: NoteAlarm, ID: e.ID, Name: txn.NameOf(e.ID, e.Branch),
			Reason: withDetail(fmt.Sprintf("%s of an orphan found it %s", e.Act, e.Standing),
				e.Reason)})
	}
}

// reopenCommittedOrphan reopens a presumed-abort transaction after another program has committed
// one of its branches. It reports false for any other transaction.
//
// The log does not record the number of branches. The other branches count as rolled back until
// they are also found committed.
func (m *Machine) reopenCommittedOrphan(e Finished) bool {
	t := m.live[e.ID]
	if t == nil {
		if r := m.knownResult(e.ID); r == nil || r.Outcome != txn.OutcomeRolledBack {
			return false
		}
		t = &transaction{id: e.ID, state: txn.StateRollingBack, begun: m.now,
			enlistmentClosed: true,
			resumed:          true, abortReason: abortReason{cause: txn.CausePresumed}}
		m.addTransaction(t)
		m.adjustActive(t, 1)
	}
	if t.kept {
		return false
	}
	t.growBranches(e.Branch)
	for i := range t.branches {
		if b := &t.branches[i]; b.rm == 0 {
			b.state = txn.BranchRolledBack
		}
	}
	b := t.branch(e.Branch)
	b.rm = e.RM
	m.resources.setBranchState(t, b, txn.BranchEnlisted)
	m.handleRollbackResponse(t, b, e)
	return true
}

// handleRollbackResponse processes a response about a branch of a transaction that was rolled back.
// A branch that may still be prepared is left to the sweep, which finds it without the transaction.
func (m *Machine) handleRollbackResponse(t *transaction, b *branch, e Finished) {
	if b.endRecordPending || !b.isOpen() {
		return
	}
	if e.Standing == txn.StandingCommitted {
		m.appendHeuristic(t, b, txn.BranchHeuristicCommit,
			withXID(cmp.Or(b.evidence.XID, e.Evidence.XID), e.Reason))
		return
	}
	m.resources.setBranchState(t, b, txn.BranchRolledBack)
	b.recordAttempt(e, m.now)
	m.finishIfDone(t)
}

// appendHeuristic records that a branch ended against the decision. Callers and operators are
// notified when the record is durable.
func (m *Machine) appendHeuristic(t *transaction, b *branch, what txn.BranchState, reason string) {
	b.endRecordPending = true
	m.append(HeuristicRecord{ID: t.id, Branch: b.no, RM: b.rm, What: what, Wrote: t.writerMask(),
		Reason: truncateReason(reason)}, true)
}

func (m *Machine) onHeuristicDurable(r HeuristicRecord) {
	t := m.live[r.ID]
	b := t.branch(r.Branch)
	m.resources.setBacklog(b, backlogNone)
	m.resources.setBranchState(t, b, r.What)
	b.endRecordPending, b.lastErr = false, r.Reason
	m.emitNote(Note{Kind: NoteAlarm, ID: t.id, Name: txn.NameOf(t.id, b.no), RM: b.rm,
		Heuristic: r.What, Reason: withDetail(r.What.String(), r.Reason)})
	if t.state == txn.StateInDoubt && !t.allBranchesEnded() {
		m.leaveToOperator(t)
	}
	m.finishIfDone(t)
	// The key stays in use, and its waiters receive the heuristic result.
	m.wakeKeyWaiters(t)
}

// leaveToOperator ends an in-doubt transaction that no resource can decide. A missing branch may
// have been prepared, and the commit acknowledged. The other branches stay unchanged.
func (m *Machine) leaveToOperator(t *transaction) {
	m.leftToOperator[t.id] = t
	m.endAndReport(t, txn.StateHeuristic)
	m.replyToWaiters(t)
}

// finishIfDone ends the transaction if all branches have ended, and replies to the waiters that are
// satisfied. A heuristic transaction stays in memory and in the log until an operator closes it.
func (m *Machine) finishIfDone(t *transaction) {
	m.resources.releaseBacklog(t)
	switch {
	case !t.allBranchesEnded() || t.state == txn.StateHeuristic:
	case t.isDecided() && t.commitRecord == recordPending:
		// Until the record is durable its absence means that the transaction was rolled back.
	case !t.isDecided() && !t.awaitsResourceDecision() && t.state != txn.StateRollingBack:
	case t.heuristicOutcome() != txn.OutcomeUnknown:
		m.endAndReport(t, txn.StateHeuristic)
	case t.state == txn.StateRollingBack:
		m.endAndReport(t, txn.StateRolledBack)
		m.recentRollbacks.add(*m.buildResult(t))
	default:
		m.endAndReport(t, txn.StateCommitted)
		if t.commitRecord == recordDurable {
			m.pendingEnds = append(m.pendingEnds, t.id)
		} else {
			// No branch wrote anything, so the log has no record of the transaction.
			m.recentReadOnly.add(*m.buildResult(t))
		}
	}
	m.replyToWaiters(t)
	m.reads.Progressed()
}

// abort aborts an undecided transaction. As soon as the plan allows, callers are notified and all
// possibly prepared branches are rolled back. A sweep finds branches that miss the message.
func (m *Machine) abort(t *transaction, why abortReason) {
	if !t.isUndecided() {
		panic(fmt.Sprintf("protocol: abort of %s in state %s", t.id, t.state))
	}
	t.abortReason, t.enlistmentClosed = t.findRootCause(why), true
	m.endLockWaits(t.id)
	planOf(t.plan).abort(m, t)
}

func (m *Machine) abortForResource(
	t *transaction, r *resource, cause txn.Cause, format string, args ...any,
) {
	m.abort(t, abortReason{cause: cause, reason: fmt.Sprintf(format, args...), resource: r.Name})
}

// startRollback notifies the callers, and sends ROLLBACK to each branch that may be prepared.
func (m *Machine) startRollback(t *transaction) {
	t.state, t.aborting = txn.StateRollingBack, false
	for i := range t.branches {
		b := &t.branches[i]
		if !b.isOpen() {
			continue
		}
		if b.evidence.XID == 0 && b.listedEvidence.XID != 0 {
			b.evidence = b.listedEvidence
		}
		m.sendMessage(ActRollback, t, b)
	}
	m.finishIfDone(t)
	m.releaseKey(t)
}

// handleRollback processes a Rollback request. It never overrides a decision, durable or not.
func (m *Machine) handleRollback(e Rollback) error {
	t := m.live[e.ID]
	if e.Unused {
		m.endUnused(t)
		m.replyKnown(e.Req, e.ID)
		return nil
	}
	if t == nil {
		if r := m.knownResult(e.ID); r == nil || r.Outcome != txn.OutcomeRolledBack {
			return m.notRunningError(e.ID, "roll back")
		}
		m.reportLateUse(e.ID)
		m.auditRollback(nil, e)
		m.replyKnown(e.Req, e.ID)
		return nil
	}
	if err := m.checkWaiterLimit(t, false); err != nil {
		return err
	}
	if t.isDecided() {
		return m.notRunningError(e.ID, "roll back")
	}
	m.auditRollback(t, e)
	t.addWaiter(waiter{req: e.Req, ack: txn.AckDecided, rollback: true,
		timeout: Instant(txn.DefaultWait)}, m.now)
	if e.By != (txn.Operator{}) {
		t.slotRefusal = nil // The operator's reason takes precedence.
	}
	if t.isUndecided() {
		m.abort(t, abortReason{cause: txn.CauseClient, reason: truncateReason(e.Reason)})
		return nil
	}
	m.replyToWaiters(t)
	m.armTimer(t)
	return nil
}

// withDetail appends detail to text, unless detail is empty.
func withDetail(text, detail string) string { return strings.TrimSuffix(text+": "+detail, ": ") }
