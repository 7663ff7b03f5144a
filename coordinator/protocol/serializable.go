package protocol

import (
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// This file has the queries that serializable transactions need. Their validation only changes a
// Yes vote to No before the machine receives it, so the machine has no state for it.

// Unvoted returns the branches of a transaction that can be validated: it is active, uses only
// PostgreSQL, and has neither a delegate nor parts. Otherwise the result is nil. Only Branch,
// Resource and At are set.
func (m *Machine) Unvoted(id txn.ID) (branches []txn.Enlisted) {
	t := m.live[id]
	if t == nil || t.state != txn.StateActive || t.delegateNo != 0 {
		return nil
	}
	for _, b := range t.branches {
		r := m.resources[b.rm-1]
		if b.part != "" || r.Kind != snapshotKind {
			return nil
		}
		branches = append(branches, txn.Enlisted{Branch: b.no, Resource: r.Name,
			At: txn.Evidence{Identity: r.Identity, Position: r.furthestPosition}})
	}
	return branches
}

// IdentityOf returns the registered identity of a resource, or zero.
func (m *Machine) IdentityOf(resource string) txn.Identity {
	if r := m.byName[resource]; r != nil {
		return r.Identity
	}
	return txn.Identity{}
}

// Deciding returns the transactions of the classic plan whose COMMIT record is not durable yet. If
// among is not nil, it considers only those transactions.
func (m *Machine) Deciding(among []txn.ID) []txn.ID {
	if among == nil {
		among = m.sortedIDs
	}
	return slices.DeleteFunc(slices.Clone(among), func(id txn.ID) bool {
		t := m.live[id]
		return t == nil || t.state != txn.StateDeciding || t.plan != txn.PlanClassic
	})
}
