package protocol

import (
	"fmt"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/txn"
)

// describeHeuristic explains a heuristic branch state to an operator. Other states yield "".
func describeHeuristic(s txn.BranchState) string {
	switch s {
	case txn.BranchHeuristicRollback:
		return "the commit was decided, and another program or an operator rolled the branch " +
			"back"
	case txn.BranchHeuristicCommit:
		return "the transaction was rolled back, and another program or an operator committed " +
			"the branch"
	case txn.BranchHeuristicHazard:
		return "the branch is gone, and nothing proves whether it was committed or rolled back"
	}
	return ""
}

// describeLastError returns the resource's last error for the branch. For a heuristic branch, the
// text starts with an explanation of the state, because the resource's error is often empty.
func (b *branch) describeLastError() string {
	what := describeHeuristic(b.state)
	if what == "" || b.lastErr == "" {
		return what + b.lastErr
	}
	return truncateReason(what + ": " + b.lastErr)
}

// describeHeuristics describes each branch that ended against the decision, or returns "".
func (all resources) describeHeuristics(t *transaction) string {
	var texts []string
	for i := range t.branches {
		if b := &t.branches[i]; b.rm != 0 && describeHeuristic(b.state) != "" {
			texts = append(texts, all[b.rm-1].Name+": "+b.describeLastError())
		}
	}
	return truncateReason(strings.Join(texts, "; "))
}

// Contradictions returns one text for each unclosed heuristic transaction, sorted by id. The text
// lists the branches that ended against the decision, and how they ended.
func (s *State) Contradictions() []string {
	var all []string
	for _, d := range s.OpenDecisions() {
		var ends []string
		for _, h := range d.Heuristics {
			b := branch{state: h.What, lastErr: h.Reason}
			ends = append(ends, s.resources[h.RM-1].Name+": "+b.describeLastError())
		}
		if len(ends) > 0 {
			all = append(all, d.Commit.ID.String()+": "+strings.Join(ends, "; "))
		}
	}
	return all
}

// handleForget closes a heuristic transaction for an operator, and replies when the record is
// durable. A second request for the same transaction gets the same reply.
func (m *Machine) handleForget(e Forget) error {
	r := e.Request
	err := validateOperatorInput(r.Principal, r.Reason, "say what was done about the data")
	if err != nil {
		return err
	}
	t := m.live[r.ID]
	if t == nil {
		return m.forgetEnded(e)
	}
	if !t.closing {
		if err := m.checkClosable(t); err != nil {
			return err
		}
	}
	if err := m.cfg.checkWaiterLimit(t.id, len(t.closeWaiters)); err != nil {
		return err
	}
	if !t.closing {
		t.closing = true
		m.appendKept(t)
		m.appendAudit(e.Req, txn.AuditEntry{Action: txn.AuditForget, ID: t.id, Wall: e.Wall,
			By: completeOperator(e.By, r.Principal, r.Reason), Before: formatState(t.state),
			After: formatState(txn.StateClosed)})
		m.append(OperatorRecord{ID: t.id, Action: ActionForget, Principal: r.Principal,
			Reason: r.Reason, Wall: e.Wall, Next: m.nextSeq, Before: t.state,
			After: txn.StateClosed}, true)
	}
	t.closeWaiters = append(t.closeWaiters, e.Req)
	return nil
}

func validateOperatorInput(principal, reason, requirement string) error {
	if reason == "" {
		return invalidFieldError("reason", "must %s (got nothing)", requirement)
	}
	if err := validateText("operator", principal, txn.MaxReasonLen); err != nil {
		return err
	}
	return validateText("reason", reason, txn.MaxReasonLen)
}

// forgetEnded replies to a Forget for a transaction that is not in memory.
func (m *Machine) forgetEnded(e Forget) error {
	id := e.Request.ID
	r := m.knownResult(id)
	switch {
	case r == nil:
		return m.unknownOutcomeError(id)
	case r.State == txn.StateClosed:
		m.reply(Reply{Req: e.Req, Result: r})
		return nil
	case r.Outcome == txn.OutcomeForgotten:
		return m.notRunningError(id, "close")
	}
	return notClosableError(id, "its outcome is "+r.Outcome.String()+
		", and no branch ended against that")
}

func notClosableError(id txn.ID, why string) error {
	return txn.Refusef(txn.ReasonNotClosable, "transaction_id", "cannot close %s: %s", id, why)
}

// checkClosable returns an error unless t is heuristic and the end of every branch is recorded.
func (m *Machine) checkClosable(t *transaction) error {
	if t.state != txn.StateHeuristic && t.heuristicOutcome() == txn.OutcomeUnknown {
		return notClosableError(t.id, "it is "+t.visibleState().String()+
			", and no branch ended against the decision")
	}
	var open []string
	for i := range t.branches {
		b := &t.branches[i]
		switch {
		case b.rm == 0 || !b.isOpen() && !b.endRecordPending:
		case t.state != txn.StateHeuristic || b.endRecordPending:
			open = append(open, withDetail(fmt.Sprintf("%s has not finished branch %d",
				m.resources[b.rm-1].Name, b.no), b.lastErr))
		case b.missedListings < requiredMissedListings && !m.resources[b.rm-1].unconfigured:
			open = append(open, fmt.Sprintf("%s may still be prepared at %s: commit it or roll it "+
				"back there, and ask again after the next listing", txn.NameOf(t.id, b.no),
				m.resources[b.rm-1].Name))
		}
	}
	if len(open) > 0 || t.state != txn.StateHeuristic {
		return notClosableError(t.id, strings.Join(open, "; "))
	}
	return nil
}

// appendKept records the final branch states of t. If an operator is closing t, the branches that
// are still open count as ended manually.
func (m *Machine) appendKept(t *transaction) {
	t.kept = true
	r := KeptRecord{ID: t.id, Branches: []KeptBranch{}}
	for _, b := range t.branches {
		if b.state == txn.BranchReadOnly {
			continue
		}
		if t.closing && b.isOpen() {
			b.state, b.lastErr = txn.BranchHeuristicHazard, "an operator has ended it by hand"
		}
		r.Branches = append(r.Branches,
			KeptBranch{Branch: b.no, RM: b.rm, State: b.state, Reason: b.lastErr})
	}
	m.append(r, false)
}

// appendKeptBelow writes KEPT for heuristic transactions that the low-water mark is about to pass.
func (m *Machine) appendKeptBelow(low txn.Seq) {
	for _, id := range m.sortedIDs {
		t := m.live[id]
		if t != nil && id.Log() == m.state.Log && id.Seq() < low && !t.kept {
			m.appendKept(t)
		}
	}
}

// awaitsOnlyOperator reports whether t waits for nothing but an operator.
func (t *transaction) awaitsOnlyOperator() bool {
	return t.state == txn.StateHeuristic && !t.closing &&
		!slices.ContainsFunc(t.branches, func(b branch) bool { return b.endRecordPending })
}

// requiredMissedListings is how many listings must lack a branch before it counts as ended: the
// first may have been taken before the branch was prepared.
const requiredMissedListings = 2

// countMissedListings checks a listing for the branches that were left to operators. A listed
// branch is prepared, so the next listing without the branch proves that it has ended.
func (m *Machine) countMissedListings(r *resource, e Swept) {
	if len(m.leftToOperator) == 0 {
		return
	}
	listed := e.nameSet()
	for _, t := range m.leftToOperator {
		for i := range t.branches {
			switch b := &t.branches[i]; {
			case b.rm != r.RM:
			case listed[txn.NameOf(t.id, b.no)]:
				b.missedListings = requiredMissedListings - 1
			case !e.Partial:
				b.missedListings = min(b.missedListings+1, requiredMissedListings)
			}
		}
	}
}

// onCloseDurable removes a closed transaction once its OPERATOR record is durable.
func (m *Machine) onCloseDurable(r OperatorRecord) {
	t := m.live[r.ID]
	m.removeTransaction(r.ID)
	for _, req := range t.closeWaiters {
		m.reply(Reply{Req: req, Result: m.knownResult(r.ID)})
	}
	m.releaseKey(t)
}

// closedResult returns the result of a transaction that an operator has closed.
func (m *Machine) closedResult(d *Decided) *txn.Result {
	r := m.buildResult(d.toTransaction(m.now))
	r.State, r.LacksMarker = txn.StateClosed, false
	r.Closing = txn.Closing{Principal: d.Closing.Principal, Reason: d.Closing.Reason,
		Wall: d.Closing.Wall}
	return r
}
