package protocol

import (
	"fmt"

	"github.com/gavel-tx/gavel/txn"
)

// xidFormat starts the reason of a branch that was committed despite a rollback. A rollback has
// no record with evidence, so only this text preserves the XID for operators across a restart. The
// protocol never acts on the text.
const xidFormat = "transaction number %d"

// withXID prefixes reason with the database's transaction id, if that id is known.
func withXID(xid uint64, reason string) string {
	if xid == 0 {
		return reason
	}
	return withDetail(fmt.Sprintf(xidFormat, xid), reason)
}

// Facts returns what is known about the branches of a transaction that may have changed data. It is
// nil unless a branch ended against the decision.
func (m *Machine) Facts(id txn.ID) (all []txn.BranchFacts) {
	t := m.live[id]
	if d := m.state.closed[id]; t == nil && d != nil {
		t = d.toTransaction(m.now)
	}
	if t == nil || t.heuristicOutcome() == txn.OutcomeUnknown {
		return nil
	}
	for _, b := range t.branches {
		if b.rm == 0 || b.state == txn.BranchReadOnly {
			continue
		}
		r := m.resources[b.rm-1]
		f := txn.BranchFacts{Branch: b.no, Kind: r.Kind, Evidence: b.evidence}
		if f.Evidence.XID == 0 && b.state == txn.BranchHeuristicCommit {
			_, _ = fmt.Sscanf(b.lastErr, xidFormat, &f.Evidence.XID) // on error, XID stays zero
		}
		if f.Evidence.Identity.IsZero() {
			f.Evidence.Identity = r.Identity
		}
		all = append(all, f)
	}
	return all
}
