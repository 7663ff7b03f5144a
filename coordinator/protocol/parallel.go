package protocol

import (
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// The parallel plan hides the log write from a client that waits only for the decision. An INTENT
// record lists the branches while they are being prepared. The transaction is committed as soon as
// that record is durable and all branches are prepared:
//
//	Commit ─┬─▶ INTENT ──────────durable─┐
//	        └─▶ PREPARE ─▶ all Yes ──────┼─▶ ack ── ─ ─ ─┐
//	                        │  └▶ confirm┘               │
//	                        └─▶ COMMIT ──durable─────────┴─▶ phase two, END
//
// Four rules make the plan correct. For each rule, a test history shows the failure without it:
//
//	R1  No branch is sent a commit before COMMIT is durable. An epoch that finds only an INTENT
//	    therefore knows that no branch committed, so an unprepared branch was never prepared.
//	R2  Once an intent is appended, the reply and the rollbacks of an abort wait until ABORT is
//	    durable. Otherwise a later epoch could find the intent with all branches prepared. The
//	    rule also holds after a No vote: the resource may fail over before a later epoch asks, and
//	    then nothing proves that the branch was never prepared.
//	R3  A read-only branch leaves nothing prepared that a later epoch could find. If the intent
//	    lists such a branch, COMMIT must be durable before any caller is acknowledged.
//	R4  A deposed owner must not acknowledge: the new owner may have checked before the last
//	    branch was prepared. Log ownership is therefore confirmed after the last vote, unless the
//	    votes show that this epoch still held the resolver lock at their resources. The client
//	    knew that lock before the intent was written, and a new owner must break the lock before
//	    it checks, so the new owner finds every branch prepared until then. A branch can be lost
//	    only in a failover to a standby that lacks it, while the old primary keeps running.
//
// A later epoch that finds only an INTENT queries every resource (rows @M to @P of Judge).
//
// Staging the transaction record in parallel with the writes is the idea of CockroachDB's Parallel
// Commits (Taft et al., SIGMOD 2020, section 4.2), applied to resources that only know PREPARE.
type parallel struct{ classic }

// startParallel appends an intent if the plan applies. It needs at least two possible writers, and
// a branch that is not prepared yet. These conditions also rule the plan out:
//
//   - A resource is unavailable. After a restart the transaction would stay in doubt, whereas the
//     classic plan rolls it back.
//   - A resource has no evidence, so it cannot prove later that a branch was never prepared. The
//     transaction would need an operator where the classic plan aborts.
//   - The log is nearly full. The remaining space is reserved for decisions, and the classic plan
//     writes one record fewer.
//   - The transaction used a barrier, so rules B6 and B7 in barrier.go must check the votes.
func (m *Machine) startParallel(t *transaction) {
	if m.cfg.Classic || !m.logHasRoom || t.state != txn.StatePreparing || t.plan != txn.PlanUnset ||
		t.needsVoteCheck() {
		return
	}
	r := IntentRecord{ID: t.id, Label: t.label, Principal: t.principal, Key: t.key}
	open := false
	for _, b := range t.branches {
		if b.state == txn.BranchReadOnly {
			continue
		}
		res := m.resources[b.rm-1]
		if res.isUnavailable() || !res.hasEvidence {
			return
		}
		open = open || b.state == txn.BranchEnlisted
		b.evidence = res.currentEvidence()
		r.Branches = append(r.Branches, b.toRecord())
	}
	if len(r.Branches) < 2 || !open {
		return
	}
	t.plan, t.listedBranches = txn.PlanParallel, len(r.Branches)
	m.append(r, true)
}

func (parallel) onDurable(m *Machine, t *transaction, r Record) {
	if _, intent := r.(IntentRecord); !intent {
		classic{}.onDurable(m, t, r)
		return
	}
	t.intentDurable = true
	m.tryImplicitCommit(t)
}

// canDeferCommitRecord reports whether the COMMIT record of t can be lazy. That holds if all
// callers wait only for the decision, which the INTENT record can provide, and the log is remote: a
// separate write would delay other intents by more than it would speed up phase two.
func (m *Machine) canDeferCommitRecord(t *transaction) bool {
	return m.cfg.Shared && t.listedBranches != 0 && !slices.ContainsFunc(t.waiters,
		func(w waiter) bool { return w.ack != txn.AckDecided })
}

// requestOwnershipProof requests the proof that rule R4 needs, once all branches have voted and a
// caller waits only for the decision. If the votes already prove ownership, no request is needed.
// Without an intent, the function does nothing.
func (m *Machine) requestOwnershipProof(t *transaction) {
	if t.listedBranches == 0 || t.state != txn.StateDeciding || t.aborting || t.proofRequested ||
		t.resumed {
		return
	}
	prepared, owned := 0, 0
	for _, b := range t.branches {
		if b.state == txn.BranchPrepared {
			prepared++
			if b.hadResolverLock {
				owned++
			}
		}
	}
	// R3: every branch of the intent must be prepared, not only every branch that wrote.
	if prepared < t.listedBranches {
		return
	}
	for _, w := range t.waiters {
		if w.ack == txn.AckDecided && !w.rollback {
			t.proofRequested = true
		}
	}
	switch {
	case t.proofRequested && owned == prepared:
		t.ownershipProven = true
		m.tryImplicitCommit(t)
	case t.proofRequested:
		m.proofs.next.ids = append(m.proofs.next.ids, t.id)
	}
}

// tryImplicitCommit acknowledges the commit before COMMIT is durable, provided that the intent is
// durable, all branches have voted, and ownership is proven.
func (m *Machine) tryImplicitCommit(t *transaction) {
	if t.state != txn.StateDeciding || t.aborting || t.firstUnvotedBranch() != nil ||
		!t.intentDurable || !t.ownershipProven {
		return
	}
	t.implicitlyCommitted = true
	m.markDecided(t)
	m.replyToWaiters(t)
}

// abort delays the rollback until ABORT is durable (rule R2). Nothing can commit the transaction
// from here on.
func (parallel) abort(m *Machine, t *transaction) { m.appendAbort(t) }

// appendAbort appends ABORT. The rollback starts when the record is durable.
func (m *Machine) appendAbort(t *transaction) {
	t.state, t.aborting = txn.StateDeciding, true
	m.append(AbortRecord{ID: t.id}, true)
}

// resume asks every resource of an intent that an earlier epoch has left.
func (parallel) resume(m *Machine, t *transaction) {
	switch {
	case t.state != txn.StateInDoubt:
		classic{}.resume(m, t)
	case t.heuristicOutcome() != txn.OutcomeUnknown:
		m.leaveToOperator(t)
	case t.id.Log() != m.state.Log:
		// The original log may have recorded a decision that this copy does not hold.
		m.appendHeuristic(t, t.firstUnvotedBranch(), txn.BranchHeuristicHazard,
			"the log was adopted; the original may have recorded a decision after the copy")
	default:
		m.sendToBranches(t, ActInquire, txn.BranchEnlisted)
	}
}

// handleDecision processes an inquiry response for a branch of an intent. Nothing is done before
// all resources have answered, or one has proven that its branch was never prepared.
func (parallel) handleDecision(m *Machine, t *transaction, b *branch, e Finished) {
	if b.inquiryLabel != 0 || b.endRecordPending || t.aborting {
		return
	}
	repeated := b.recordAttempt(e, m.now)
	label, _ := Judge(Facts{Says: SaysIntent, Standing: e.Standing, Listed: true,
		Never: NeverPrepared(b.evidence, e.Standing, e.Evidence)})
	switch label {
	case 'M':
		b.evidence, b.lastErr = e.Evidence, ""
		m.resources.setBranchState(t, b, txn.BranchPrepared)
	case 'N', 'O':
	default:
		if label != 'P' && !repeated {
			m.raiseAlarm(t, b, "its inquiry is held: "+e.Reason)
		}
		return
	}
	b.inquiryLabel = label
	m.resources.setBacklog(b, backlogNone)
	m.decideIntent(t)
}

// NeverPrepared reports whether an inquiry response proves that a branch was never prepared. It
// compares the evidence of the intent (intended) with the evidence of the response (shown). The
// proof holds only if no branch was committed and no failover occurred, because a failover may lose
// a prepared branch. A response without an identity proves nothing.
func NeverPrepared(intended txn.Evidence, s txn.Standing, shown txn.Evidence) bool {
	return shown.Identity == intended.Identity && shown.Timeline == intended.Timeline &&
		(s == txn.StandingGone || s == txn.StandingRolledBack && shown.XID == 0)
}

// decideIntent decides the transaction if the inquiry responses so far are sufficient.
func (m *Machine) decideIntent(t *transaction) {
	count := map[Label]int{}
	for i := range t.branches {
		b := &t.branches[i]
		count[b.inquiryLabel]++
		if b.inquiryLabel == 'N' {
			t.abortReason = abortReason{cause: txn.CausePresumed,
				resource: m.resources[b.rm-1].Name,
				reason:   "the coordinator was restarted, and a branch was never prepared"}
		}
	}
	switch {
	case count['N'] > 0:
		for i := range t.branches {
			// The other inquiries do not matter now.
			m.resources.setBacklog(&t.branches[i], backlogNone)
		}
		m.appendAbort(t)
	case count['M']+count['O'] < t.listedBranches:
	case count['O'] > 0:
		for i := range t.branches {
			if b := &t.branches[i]; b.inquiryLabel == 'O' {
				m.appendHeuristic(t, b, txn.BranchHeuristicHazard,
					withDetail(b.inquiryLabel.Because(), b.lastErr))
			}
		}
	default:
		t.state = txn.StatePreparing
		m.decideIfAllVoted(t)
	}
}

func (parallel) openingRecord(c CommitRecord) Record {
	return IntentRecord{ID: c.ID, Label: c.Label, Principal: c.Principal, Key: c.Key,
		Branches: c.Branches}
}

func (r IntentRecord) toCommitRecord() CommitRecord {
	return CommitRecord{ID: r.ID, Plan: txn.PlanParallel, Label: r.Label,
		Principal: r.Principal, Key: r.Key, Branches: r.Branches}
}

func (parallel) logSaysIfOnlyOpened() Says { return SaysIntent }

func (r IntentRecord) apply(s *State) error { return s.applyOpening(r.toCommitRecord()) }
