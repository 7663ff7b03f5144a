package protocol

import (
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// addTransaction adds t to live and to sortedIDs, which makes the cost of a List page independent
// of the number of transactions. Sequences increase, so a new id goes at the end, or before the ids
// of an adopted log.
func (m *Machine) addTransaction(t *transaction) {
	m.live[t.id] = t
	m.resources.recountSlots(t)
	i, exists := len(m.sortedIDs), false
	if i > 0 && compareIDs(m.sortedIDs[i-1], t.id) >= 0 {
		// A reopened transaction may still be in sortedIDs.
		i, exists = slices.BinarySearchFunc(m.sortedIDs, t.id, compareIDs)
	}
	if !exists {
		m.sortedIDs = slices.Insert(m.sortedIDs, i, t.id)
	}
	if len(m.sortedIDs) > 2*len(m.live)+1024 {
		m.sortedIDs = slices.DeleteFunc(m.sortedIDs,
			func(id txn.ID) bool { return m.live[id] == nil })
	}
}

func compareIDs(a, b txn.ID) int { return slices.Compare(a[:], b[:]) }

// List returns a page of the transactions that are running or need an operator, sorted by id. To
// get the following page, call List with after set to next; next is zero on the last page. List
// examines up to n ids and skips ended transactions, so a page may be empty.
func (m *Machine) List(after txn.ID, n int) (page []txn.Result, next txn.ID) {
	i, found := slices.BinarySearchFunc(m.sortedIDs, after, compareIDs)
	if found {
		i++
	}
	ids := m.sortedIDs[i:]
	if len(ids) > n {
		ids = ids[:n]
		next = ids[n-1]
	}
	for _, id := range ids {
		if t := m.live[id]; t != nil {
			page = append(page, *m.buildResult(t))
		}
	}
	return page, next
}

// Runs reports whether a transaction is undecided, or decided with branches still to be finished.
func (m *Machine) Runs(id txn.ID) bool {
	t := m.live[id]
	return t != nil && t.state != txn.StateHeuristic
}

// Part returns the part name of the process that enlisted a branch, or "" for the client that began
// the transaction.
func (m *Machine) Part(n txn.Name) string {
	if b := m.branchOf(n); b != nil {
		return b.part
	}
	return ""
}

// Begun returns the branches that were enlisted under a part name, or nil if the transaction can no
// longer be joined.
func (m *Machine) Begun(id txn.ID, part string) *txn.Begun {
	if t := m.findJoinable(id); t != nil {
		return m.describeBegun(t, part)
	}
	return nil
}

// Latest returns the result of a transaction that is in memory or closed by an operator, or nil.
func (m *Machine) Latest(id txn.ID) *txn.Result {
	if m.live[id] == nil && m.state.closed[id] == nil {
		return nil
	}
	return m.knownResult(id)
}

// Running returns the current result of a transaction, or nil if [Machine.Runs] reports false.
func (m *Machine) Running(id txn.ID) *txn.Result {
	if !m.Runs(id) {
		return nil
	}
	return m.buildResult(m.live[id])
}

// Transactions is like List without paging. It is meant for tests and small states.
func (m *Machine) Transactions() []txn.Result {
	all, _ := m.List(txn.ID{}, len(m.sortedIDs))
	return all
}

// Asked returns the resources that must decide an in-doubt transaction. The resources in held have
// responded, but their responses cannot be used until an operator intervenes.
func (m *Machine) Asked(id txn.ID) (waits, held []string) {
	t := m.live[id]
	if t == nil || t.state != txn.StateInDoubt {
		return nil, nil
	}
	for _, b := range t.branches {
		switch {
		case b.backlog != backlogPending:
		case b.held:
			held = append(held, m.resources[b.rm-1].Name)
		default:
			waits = append(waits, m.resources[b.rm-1].Name)
		}
	}
	return waits, held
}
