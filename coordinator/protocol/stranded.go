package protocol

import (
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// Stranded reports that a transaction has a prepared branch while Resource is unavailable. If the
// transaction still needs a vote of Resource, it is aborted as at its timeout, which releases the
// prepared branch's locks. Correctness does not depend on the event.
type Stranded struct {
	ID       txn.ID
	Resource string
	// IfRequested spares a transaction whose client has not requested the commit yet.
	IfRequested bool
}

func (e Stranded) step(m *Machine) {
	t, r := m.live[e.ID], m.byName[e.Resource]
	if t == nil || r == nil || !t.isUndecided() || e.IfRequested && t.awaitsClient() {
		return
	}
	// Only a delegate's resource can abort its transaction, but the client may still commit there.
	if d := t.branch(t.delegateNo); d != nil && d.rm == r.RM && t.plan == txn.PlanDelegate {
		return
	}
	lacksVote := func(b branch) bool { return b.rm == r.RM && b.state == txn.BranchEnlisted }
	if slices.ContainsFunc(t.branches, lacksVote) {
		// The SQLSTATE makes every client and calling service retry, as after a failed barrier.
		m.abort(t, abortReason{cause: txn.CausePrepareLimit, resource: r.Name,
			sqlState: txn.SerializationFailure,
			reason:   "the resource became unavailable before it voted"})
	}
}
