package protocol

import "github.com/gavel-tx/gavel/txn"

// A client that runs many transactions can prefetch them (BeginRequest.Ahead), so it does not wait
// for the coordinator at each Begin. The protocol treats a prefetched transaction like any other,
// except that its age counts from its first use, and it leaves no trace if it is never used.

// admissionLimit returns the share of limit that a Begin may use. Prefetching gets a quarter.
func admissionLimit(limit int, r txn.BeginRequest) int {
	if r.Ahead {
		return limit / 4
	}
	return limit
}

// markUsed records that the client has begun to use a transaction.
func (t *transaction) markUsed(since Instant) {
	if t.prefetched {
		t.prefetched, t.begun = false, max(t.begun, since)
	}
}

// longestWorkTime returns the longest time that the client spent on one branch before Commit.
func longestWorkTime(votes []txn.BranchVote) (longest Instant) {
	for _, v := range votes {
		longest = max(longest, Instant(v.Working)+Instant(v.Preparing))
	}
	return longest
}

// endUnused ends an unused prefetched transaction without a note or a message. If a branch is
// prepared anyway, a sweep rolls it back as an orphan. The call has no effect once the client has
// enlisted another resource, requested a lock, or requested the commit.
func (m *Machine) endUnused(t *transaction) {
	if t == nil || !m.seemsUnused(t) {
		return
	}
	m.endTransaction(t, txn.StateRolledBack)
	m.reads.Progressed()
	m.ready.Unused = append(m.ready.Unused, t.id)
}

func (m *Machine) seemsUnused(t *transaction) bool {
	return t.prefetched && t.state == txn.StateActive && !m.locks.HasLocks(t.id)
}

// expireUnused ends a prefetched transaction that shows no use at its deadline. Its client may have
// exited, or may be slow. So the timeout is reported only if the client returns.
func (m *Machine) expireUnused(t *transaction, why abortReason) {
	t.abortReason = why
	for i := range t.branches {
		m.resources.setBranchState(t, &t.branches[i], txn.BranchRolledBack)
	}
	m.endUnused(t)
	m.recentRollbacks.add(*m.buildResult(t))
	m.expiredUnused.add(*m.buildResult(t))
}

// reportLateUse reports the timeout of a transaction that expireUnused has ended, once.
func (m *Machine) reportLateUse(id txn.ID) {
	if r, ok := m.expiredUnused.byID[id]; ok {
		delete(m.expiredUnused.byID, id)
		m.emitNote(Note{Kind: NoteDone, ID: id, Result: &r})
	}
}
