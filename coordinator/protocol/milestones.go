package protocol

import "github.com/gavel-tx/gavel/txn"

// Every plan reports its progress through these functions. They update the resource counters, the
// read tracker and the named locks, so the plans do not have to.

// markDelegated records that from now on a resource may decide t.
func (m *Machine) markDelegated(t *transaction) { m.reads.Delegated(t.id) }

// markDecided records that the commit of t is irrevocable.
func (m *Machine) markDecided(t *transaction) { m.reads.Decided(t.id, t.resumed) }

// markBranchCommitted records that a branch is proven committed.
func (m *Machine) markBranchCommitted(t *transaction, b *branch) {
	m.resources.setBranchState(t, b, txn.BranchCommitted)
	m.resources.setBacklog(b, backlogNone)
	b.lastErr = ""
	m.reads.BranchCommitted(t.id, b.no)
}

// endTransaction sets the final state of t. A heuristic transaction stays in memory until an
// operator closes it, and keeps its locks if a branch may still be prepared.
func (m *Machine) endTransaction(t *transaction, state txn.State) {
	t.state = state
	m.resources.recountSlots(t)
	m.adjustActive(t, -1)
	m.reads.Ended(m.readEnv(), t.id)
	switch {
	case state != txn.StateHeuristic:
		m.removeTransaction(t.id)
	case m.leftToOperator[t.id] == nil:
		m.releaseLocks(t.id)
	}
}

// endAndReport ends t, with a note for operators.
func (m *Machine) endAndReport(t *transaction, state txn.State) {
	m.endTransaction(t, state)
	m.emitNote(Note{Kind: NoteDone, ID: t.id, Result: m.buildResult(t)})
}

func (m *Machine) removeTransaction(id txn.ID) {
	delete(m.live, id)
	delete(m.leftToOperator, id)
	m.reads.Forget(id)
	m.releaseLocks(id)
}
