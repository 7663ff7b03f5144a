package protocol

import (
	"fmt"
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// The one-phase plan leaves the decision to the only resource that has work to do:
//
//	Commit ──▶ ONE_PHASE ──durable──▶ send ONE_PHASE ──▶ COMMITTED ─▶ COMMIT ─durable─▶ ack, END
//	                │                     │        └───▶ ROLLED_BACK ─▶ ABORT ──durable──▶ ack
//	                │ crash               │ crash  └───▶ GONE ─▶ HEURISTIC (hazard)
//	                ▼                     ▼        └───▶ UNKNOWN ─▶ send again
//	            no record             send INQUIRE, under the next epoch
//	            means abort           (which fences the older request)
//
// ONE_PHASE is forced first, because otherwise a restart would presume abort for a branch that has
// committed. The COMMIT that follows is also forced: a resource need not remember indefinitely how
// a branch ended, and an answer that a client received must never change.
type onePhase struct{ classic }

// startOnePhase starts a one-phase commit if possible, and reports whether it did. Exactly one
// branch may have written; it must be unprepared, and its resource must support one-phase commit. A
// barrier rules the plan out, because rules B6 and B7 in barrier.go need the vote.
func (m *Machine) startOnePhase(t *transaction) bool {
	if t.state != txn.StatePreparing || t.plan != txn.PlanUnset {
		return false
	}
	var last *branch
	for i := range t.branches {
		switch b := &t.branches[i]; {
		case b.state == txn.BranchReadOnly:
		case last != nil || b.state != txn.BranchEnlisted || b.prepareSent || b.attempts > 0:
			return false
		default:
			last = b
		}
	}
	if last == nil || t.needsVoteCheck() {
		return false
	}
	// An unavailable resource would leave the callers without an outcome until it recovers. The
	// classic plan rolls back instead when the vote times out.
	r := m.resources[last.rm-1]
	if !r.canOnePhase || r.isUnavailable() {
		return false
	}
	last.evidence = r.currentEvidence()
	t.state, t.plan, t.resourceDecides = txn.StateDeciding, txn.PlanOnePhase, true
	m.append(OnePhaseRecord{ID: t.id, Label: t.label, Principal: t.principal, Key: t.key,
		Branch: last.toRecord()}, true)
	return true
}

func (onePhase) onDurable(m *Machine, t *transaction, r Record) {
	if !t.awaitsResourceDecision() {
		panic(fmt.Sprintf("protocol: %T of %s became durable in state %s", r, t.id, t.state))
	}
	if _, opened := r.(OnePhaseRecord); opened {
		t.restartWaits(m.now)
		m.markDelegated(t)
		m.sendToBranches(t, ActOnePhase, txn.BranchEnlisted)
		m.armTimer(t)
		return
	}
	b := t.onlyWriter()
	b.endRecordPending = false
	m.resources.setBacklog(b, backlogNone)
	if _, committed := r.(CommitRecord); committed {
		t.state, t.commitRecord = txn.StateCommitting, recordDurable
		m.markDecided(t)
		m.markBranchCommitted(t, b)
		m.releaseKey(t)
		m.finishIfDone(t)
		return
	}
	t.abortReason = abortReason{txn.CauseVotedNo, b.lastErr, m.resources[b.rm-1].Name, b.sqlState}
	if b.state == txn.BranchEnlisted {
		// A branch that turned out to be prepared is sent ROLLBACK instead.
		m.resources.setBranchState(t, b, txn.BranchRolledBack)
	}
	m.startRollback(t)
}

// onlyWriter returns the only branch that is not read-only.
func (t *transaction) onlyWriter() *branch {
	i := slices.IndexFunc(t.branches, func(b branch) bool { return b.state != txn.BranchReadOnly })
	return &t.branches[i]
}

// handleDecision applies the resource's decision. The driver retries if it is inconclusive.
func (onePhase) handleDecision(m *Machine, t *transaction, b *branch, e Finished) {
	if b.state != txn.BranchEnlisted || b.endRecordPending {
		return
	}
	repeated := b.recordAttempt(e, m.now)
	label, verdict := Judge(Facts{Says: SaysOnePhase, Standing: e.Standing, Listed: true})
	if e.Act == ActOnePhase && e.Standing == txn.StandingGone && b.attempts == 1 {
		// Only one request was ever sent, and that request did not commit.
		verdict = VerdictRollback
	}
	fenced := e.Act == ActInquire && t.id.Log() == m.state.Log
	if e.Standing == txn.StandingPrepared && !fenced {
		// The request itself may still arrive and commit the branch.
		label, verdict = 'T', VerdictLeave
	}
	switch verdict {
	case VerdictAcknowledge:
		b.endRecordPending = true
		m.appendCommit(t, []CommitBranch{b.toRecord()}, true)
	case VerdictRollback:
		b.endRecordPending, b.sqlState = true, e.SQLState
		if e.Standing == txn.StandingPrepared {
			m.resources.setBranchState(t, b, txn.BranchPrepared)
		}
		m.append(AbortRecord{ID: t.id}, true)
	case VerdictHazard:
		m.appendHeuristic(t, b, txn.BranchHeuristicHazard, e.Reason)
	default:
		if label != 'S' && !repeated {
			m.raiseAlarm(t, b, "its one-phase commit is held: "+e.Reason)
		}
	}
}

// resume asks the resource how the request of an earlier epoch ended. If the log has COMMIT, the
// resource has already proven the commit.
func (onePhase) resume(m *Machine, t *transaction) {
	if t.state == txn.StateInDoubt {
		m.sendToBranches(t, ActInquire, txn.BranchEnlisted)
	} else if b := t.onlyWriter(); b.state == txn.BranchPrepared {
		m.markBranchCommitted(t, b)
	}
	m.finishIfDone(t)
}

func (onePhase) openingRecord(c CommitRecord) Record {
	return OnePhaseRecord{ID: c.ID, Label: c.Label, Principal: c.Principal, Key: c.Key,
		Branch: c.Branches[0]}
}

func (r OnePhaseRecord) toCommitRecord() CommitRecord {
	return CommitRecord{ID: r.ID, Plan: txn.PlanOnePhase, Label: r.Label,
		Principal: r.Principal, Key: r.Key, Branches: []CommitBranch{r.Branch}}
}

func (onePhase) logSaysIfOnlyOpened() Says { return SaysOnePhase }

func (r OnePhaseRecord) apply(s *State) error { return s.applyOpening(r.toCommitRecord()) }
