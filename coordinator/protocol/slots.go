package protocol

import "github.com/gavel-tx/gavel/txn"

// slotState is how a branch counts against its server's limit of prepared transactions. Each
// resource keeps a counter per state, so counting needs no scan of all transactions. A branch
// counts until it has ended or is left to an operator.
type slotState uint8

const (
	noSlot slotState = iota
	// mayPrepare: the client may prepare the branch without requesting a slot.
	mayPrepare
	// asksFirst: the client requests a slot before it prepares the branch.
	asksFirst
	// holdsSlot: the branch is prepared.
	holdsSlot
	slotKinds
)

func (all resources) setBranchState(t *transaction, b *branch, state txn.BranchState) {
	b.state = state
	all.recountSlot(t, b)
}

// recountSlot updates the slot counters from the states of b and t.
func (all resources) recountSlot(t *transaction, b *branch) {
	if b.rm == 0 {
		return
	}
	s := mayPrepare
	switch {
	case t.state == txn.StateHeuristic || t.state == txn.StateRolledBack || !b.isOpen():
		s = noSlot
	case b.state == txn.BranchPrepared:
		s = holdsSlot
	case b.asksForSlot:
		s = asksFirst
	}
	if s != b.slot {
		count := &all[b.rm-1].slots
		count[b.slot]--
		count[s]++
		b.slot = s
	}
}

func (all resources) recountSlots(t *transaction) {
	for i := range t.branches {
		all.recountSlot(t, &t.branches[i])
	}
}

// Slots counts the prepared branches at a resource. The second result also includes branches that
// may be prepared at any time, without a slot request (see [Machine.Asks]).
func (m *Machine) Slots(rm RM) (prepared, taken int) {
	count := &m.resources[rm-1].slots
	return count[holdsSlot], count[holdsSlot] + count[mayPrepare]
}

// Asks sets whether the process with this part name must request slots before it prepares its
// branches.
func (m *Machine) Asks(id txn.ID, part string, asks bool) {
	t := m.live[id]
	if t == nil {
		return
	}
	for i := range t.branches {
		if b := &t.branches[i]; b.part == part {
			b.asksForSlot = asks
			m.resources.recountSlot(t, b)
		}
	}
}

// ReleaseSlot stops counting a branch that its client is not going to prepare. The branch counts
// again if it is prepared anyway.
func (m *Machine) ReleaseSlot(id txn.ID, no txn.BranchNo) {
	if t := m.live[id]; t != nil && t.branch(no) != nil {
		b := t.branch(no)
		b.asksForSlot = true
		m.resources.recountSlot(t, b)
	}
}

// SetSlotRefusal records why a transaction was refused a prepared slot; nil clears the refusal. A
// refusal does not end the transaction, because the client may retry.
func (m *Machine) SetSlotRefusal(id txn.ID, refusal *txn.Refusal) {
	t := m.live[id]
	if t == nil {
		return
	}
	t.slotRefusal = nil
	if refusal != nil {
		t.slotRefusal = &abortReason{cause: txn.CauseNoSlot, resource: refusal.Resource,
			reason: truncateReason(refusal.Message)}
	}
}

// findRootCause returns the slot refusal if that refusal made the client give up. A client gives up
// with Rollback or, in the delegate plan, with No votes that have no SQLSTATE.
func (t *transaction) findRootCause(why abortReason) abortReason {
	givesUp := why.cause == txn.CauseClient || why.cause == txn.CauseVotedNo && why.sqlState == ""
	if givesUp && t.slotRefusal != nil {
		return *t.slotRefusal
	}
	return why
}
