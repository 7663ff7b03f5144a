package protocol

import (
	"math/bits"

	"github.com/gavel-tx/gavel/txn"
)

// resumeTransaction continues a transaction that an earlier epoch has left in the log.
func (m *Machine) resumeTransaction(d *Decided) {
	t := d.toTransaction(m.now)
	m.addTransaction(t)
	if d.Asking && !t.key.IsZero() {
		// The key stays taken until the outcome is known.
		m.byKey[t.key.Hash] = t
	}
	if !t.kept {
		m.adjustActive(t, 1)
		planOf(t.plan).resume(m, t)
		return
	}
	if !t.allBranchesEnded() {
		m.leftToOperator[t.id] = t
	}
	m.emitNote(Note{Kind: NoteDone, ID: t.id, Result: m.buildResult(t)})
}

// toTransaction rebuilds the in-memory transaction from the records of d.
func (d *Decided) toTransaction(now Instant) *transaction {
	t := &transaction{
		id: d.Commit.ID, label: d.Commit.Label, principal: d.Commit.Principal,
		state: txn.StateCommitting, plan: d.Commit.Plan,
		begun: now, enlistmentClosed: true, resumed: true, commitRecord: recordDurable,
		key:            d.Commit.Key,
		listedBranches: len(d.Commit.Branches),
		delegateNo:     d.delegateNo(),
	}
	state := txn.BranchPrepared
	if d.Asking {
		t.state, t.commitRecord, state = txn.StateInDoubt, recordNone, txn.BranchEnlisted
	}
	for _, c := range d.Commit.Branches {
		t.growBranches(c.Branch)
		*t.branch(c.Branch) = branch{no: c.Branch, rm: c.RM, state: state, evidence: c.Evidence}
	}
	for _, h := range d.Heuristics {
		t.growBranches(max(h.Branch, txn.BranchNo(bits.Len64(h.Wrote))))
		b := t.branch(h.Branch)
		b.rm, b.state, b.lastErr = h.RM, h.What, h.Reason
	}
	if d.isAborted() {
		// The other branches were rolled back, or only read.
		for i := range t.branches {
			b := &t.branches[i]
			if b.state == txn.BranchReadOnly && d.Heuristics[0].Wrote>>i&1 == 1 {
				b.state = txn.BranchRolledBack
			}
		}
	}
	if d.Kept != nil {
		t.state, t.commitRecord, t.kept = txn.StateHeuristic, recordDurable, true
	}
	for _, k := range d.Kept {
		t.growBranches(k.Branch)
		b := t.branch(k.Branch)
		b.rm, b.state, b.lastErr = k.RM, k.State, k.Reason
	}
	return t
}

// growBranches extends t.branches up to the given number. Branches that the record omits had
// nothing to commit. Their RM stays zero, because the log does not record their resource.
func (t *transaction) growBranches(no txn.BranchNo) {
	for len(t.branches) < int(no) {
		t.branches = append(t.branches,
			branch{no: txn.BranchNo(len(t.branches) + 1), state: txn.BranchReadOnly})
	}
}
