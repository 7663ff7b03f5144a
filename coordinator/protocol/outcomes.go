package protocol

import (
	"fmt"

	"github.com/gavel-tx/gavel/txn"
)

// replyKnown replies with the current result of a transaction, or with an error if it is unknown.
func (m *Machine) replyKnown(req ReqID, id txn.ID) {
	r := m.knownResult(id)
	if r == nil {
		m.replyIfError(req, m.unknownOutcomeError(id))
		return
	}
	m.reply(Reply{Req: req, Result: r})
}

// knownResult returns the result of a transaction. A transaction that is not in memory is forgotten
// if it is below the retained range, committed if it has a record, and otherwise rolled back. The
// result is nil if a missing record proves nothing, as for a sequence that this log never issued.
func (m *Machine) knownResult(id txn.ID) *txn.Result {
	if t := m.live[id]; t != nil {
		return m.buildResult(t)
	}
	if d := m.state.closed[id]; d != nil {
		return m.closedResult(d)
	}
	switch {
	case id.Log() != m.state.Log || id.Seq() >= m.firstUnknownSeq() || m.state.Lost(id.Seq()):
		return nil
	case id.Seq() < m.state.Low:
		return &txn.Result{ID: id, Outcome: txn.OutcomeForgotten}
	case m.state.Committed(id):
		return &txn.Result{ID: id, State: txn.StateCommitted, Outcome: txn.OutcomeCommitted,
			Plan: txn.PlanClassic}
	case id.Seq() < m.firstSeq && m.hasUnexplainedMarker(id):
		return nil
	}
	for _, past := range []*recentResults{&m.recentRollbacks, &m.recentReadOnly} {
		if r, ok := past.byID[id]; ok {
			return &r
		}
	}
	return &txn.Result{ID: id, State: txn.StateRolledBack, Outcome: txn.OutcomeRolledBack,
		Cause: txn.CausePresumed, Reason: "the log holds no decision to commit it"}
}

// unknownOutcomeError explains why knownResult returned nil.
func (m *Machine) unknownOutcomeError(id txn.ID) error {
	switch {
	case id.Log() != m.state.Log:
		return transactionRefusal(txn.ReasonForeign,
			"the outcome is not known here; ask the coordinator that began the transaction",
			"%s belongs to log %s, and this is log %s", id, id.Log(), m.state.Log)
	case m.hasUnexplainedMarker(id):
		return transactionRefusal(txn.ReasonRegression, "nothing was changed, and the outcome is "+
			"not known here: this log may be an older copy",
			"a marker says that %s committed, and this log has no record of it", id)
	case id.Seq() >= m.state.High || m.state.Lost(id.Seq()) ||
		len(m.pendingHoles) > 0 && id.Seq() >= m.firstUnknownSeq():
		return transactionRefusal(txn.ReasonRegression, "nothing was changed, and the outcome is "+
			"not known here: this log may be an older copy",
			"%s is beyond all ids that this log has handed out", id)
	}
	return transactionRefusal(txn.ReasonNotFound, "", "%s was never begun", id)
}

// notRunningError explains why an ended or deciding transaction rejects an operation.
func (m *Machine) notRunningError(id txn.ID, act string) error {
	r, d := m.knownResult(id), m.state.open[id]
	refuse := func(reason txn.Reason, effect, why string, args ...any) error {
		return transactionRefusal(reason, effect, "cannot %s %s: "+why,
			append([]any{act, id}, args...)...)
	}
	const inspect = "this request changed nothing; manual inspection of the data is required"
	switch {
	case r == nil:
		return m.unknownOutcomeError(id)
	case r.Outcome == txn.OutcomeForgotten:
		return refuse(txn.ReasonForgotten, "", "the outcome is older than the retention")
	case r.Outcome == txn.OutcomeRolledBack, r.State == txn.StateActive,
		r.State == txn.StatePreparing:
		return refuse(txn.ReasonRolledBack,
			"the transaction was or is being rolled back, and none of its changes remain",
			"the transaction is over or has reached its timeout")
	case r.State == txn.StateClosed:
		return refuse(txn.ReasonAlreadyDecided, "this request changed nothing",
			"the outcome is %s, and an operator has closed the transaction", r.Outcome)
	case d != nil && d.Asking && len(d.Heuristics) > 0:
		return refuse(txn.ReasonAlreadyDecided, inspect,
			"a branch is gone, and nothing proves how it ended (%s)", r.Outcome)
	case d != nil && d.isAborted():
		return refuse(txn.ReasonRolledBack, inspect,
			"the transaction was rolled back, but a branch was committed (%s)", r.Outcome)
	}
	return refuse(txn.ReasonAlreadyDecided, "this request changed nothing, and the commit stands",
		"the commit is decided (%s)", r.State)
}

// transactionRefusal rejects a request about a transaction. An empty effect means no change.
func transactionRefusal(reason txn.Reason, effect, format string, args ...any) error {
	return &txn.Refusal{Reason: reason, Field: "transaction_id", Effect: effect,
		Message: fmt.Sprintf(format, args...)}
}
