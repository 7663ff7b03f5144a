package protocol

import (
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/txn"
)

// transaction is a global transaction that runs, or whose end is not recorded.
type transaction struct {
	id    txn.ID
	label string
	// principal is the client that began the transaction, or "" if clients are not identified.
	principal string
	state     txn.State
	plan      txn.Plan
	// begun is the start time. For a prefetched transaction it is the estimated time of first use.
	begun      Instant
	prefetched bool
	// client and clientAddress come from the Begin. wasListed means that a listing has shown a
	// prepared branch.
	client, clientAddress string
	wasListed             bool

	// retryVotesAt is when Prepare is retried for unknown votes. A zero time is unset.
	deadline, voteDeadline, retryVotesAt Instant
	// timer is the time of this transaction's earliest entry in the timer heap.
	timer Instant

	branches         []branch
	enlistmentClosed bool
	// partsNeedBarrier: the transaction is globally read committed and called another process.
	partsNeedBarrier bool
	// aborting: ABORT is appended but not durable yet.
	aborting     bool
	commitRecord recordState
	waiters      []waiter
	// inPhaseTwo: the COMMIT messages were sent.
	inPhaseTwo bool

	// resourceDecides: in the one-phase plan, the only resource decides while the state is
	// DECIDING.
	resourceDecides bool

	// State of the parallel plan. The proof shows ownership of the log after the last vote. An
	// implicit commit is final, and can be acknowledged before its record is durable.
	listedBranches                                                      int
	intentDurable, proofRequested, ownershipProven, implicitlyCommitted bool

	// State of the delegate plan. delegateNo is the branch that decides, or zero. beginWaiters wait
	// for the pending records. A client that was notified of its branches may write a marker.
	delegateNo     txn.BranchNo
	beginWaiters   []ReqID
	pendingRecords int
	clientNotified bool
	// usesGrant: a Commit has named the delegate, so the client is notified by a grant.
	usesGrant bool

	// kept means that KEPT was appended. closing means that an OPERATOR record was appended but is
	// not durable yet; closeWaiters wait for that record.
	kept, closing bool
	closeWaiters  []ReqID

	key         Key
	keyWaiters  []Begin
	abortReason abortReason
	// slotRefusal is set if the last request for prepared slots was refused.
	slotRefusal *abortReason
	// resumed: the transaction was recovered from the log of an earlier epoch.
	resumed bool
}

type branch struct {
	no txn.BranchNo
	rm RM
	// part names the process that owns the branch, or is "" for the client that called Begin.
	part     string
	state    txn.BranchState
	evidence txn.Evidence
	// listedEvidence comes from a listing that showed the branch before its vote was known.
	listedEvidence                txn.Evidence
	prepareSent, endRecordPending bool
	// hadResolverLock: this epoch still had the resource's resolver lock after the PREPARE.
	hadResolverLock bool
	backlog         backlogState
	slot            slotState
	asksForSlot     bool
	barrier         barrierMark
	// attached: the client finishes the branch. deferred: its COMMIT message is Deferred.
	attached, deferred bool
	// held: the resource's responses about the branch cannot be used until an operator intervenes.
	held     bool
	attempts int
	lastErr  string
	// failingSince is the time of the first inconclusive response.
	failingSince Instant
	// inquiryLabel is the result of the inquiry that recovers an intent, or zero.
	inquiryLabel Label
	// sqlState is why a one-phase commit was refused.
	sqlState string
	// missedListings counts the listings without the branch since the transaction was left to an
	// operator. The first listing may have been taken before that time.
	missedListings int
}

type recordState uint8

const (
	recordNone recordState = iota
	recordPending
	recordDurable
)

func (b *branch) toRecord() CommitBranch {
	return CommitBranch{Branch: b.no, RM: b.rm, Evidence: b.evidence}
}

// recordAttempt records a response, and reports whether the previous response had the same reason.
func (b *branch) recordAttempt(e Finished, now Instant) (repeated bool) {
	reason := truncateReason(e.Reason)
	repeated = b.lastErr == reason
	if b.lastErr == "" {
		b.failingSince = now
	}
	b.attempts++
	b.lastErr = reason
	b.held = e.Standing == txn.StandingHeld || e.Standing == txn.StandingForeign
	return repeated
}

func (b *branch) isOpen() bool {
	return b.state == txn.BranchEnlisted || b.state == txn.BranchPrepared
}

type abortReason struct {
	cause    txn.Cause
	reason   string
	resource string
	sqlState string
}

func (t *transaction) isUndecided() bool {
	return t.state == txn.StateActive || t.state == txn.StatePreparing
}

// awaitsResourceDecision reports whether the outcome depends on pending responses of resources.
func (t *transaction) awaitsResourceDecision() bool {
	return t.state == txn.StateInDoubt || t.state == txn.StateDeciding && t.resourceDecides
}

// isDecided reports whether the decision to commit is durable, in the log or in a marker. It is
// also true of a transaction with a branch that ended against the decision.
func (t *transaction) isDecided() bool {
	return t.state == txn.StateCommitting || t.state == txn.StateCommitted ||
		t.state == txn.StateHeuristic
}

// isOrphan reports whether t was rolled back because the log had no record of it. Not all of its
// branches are known then.
func (t *transaction) isOrphan() bool { return t.resumed && t.plan == txn.PlanUnset }

func (t *transaction) branch(no txn.BranchNo) *branch {
	if no < 1 || int(no) > len(t.branches) {
		return nil
	}
	return &t.branches[no-1]
}

func (t *transaction) firstUnvotedBranch() *branch {
	i := slices.IndexFunc(t.branches, func(b branch) bool { return t.lacksVote(&b) })
	return t.branch(txn.BranchNo(i + 1))
}

// lacksVote reports whether the decision waits for the vote of b. A delegate is never prepared.
func (t *transaction) lacksVote(b *branch) bool {
	return b.state == txn.BranchEnlisted && b.no != t.delegateNo
}

// writerMask has bit n-1 set if branch n is not read-only.
func (t *transaction) writerMask() (bits uint64) {
	for _, b := range t.branches {
		if b.state != txn.BranchReadOnly {
			bits |= 1 << (b.no - 1)
		}
	}
	return bits
}

// allBranchesEnded reports whether every branch has ended, normally or heuristically.
func (t *transaction) allBranchesEnded() bool {
	return !slices.ContainsFunc(t.branches, func(b branch) bool { return b.isOpen() })
}

// outcome returns the outcome to report to callers. After a branch has ended against the decision,
// the outcome is unknown until the other branches have ended and determine the heuristic outcome. A
// reported outcome is never retracted.
func (t *transaction) outcome() txn.Outcome {
	switch h := t.heuristicOutcome(); {
	case h == txn.OutcomeHeuristicHazard, h != txn.OutcomeUnknown && t.allBranchesEnded():
		return h
	case h != txn.OutcomeUnknown:
		return txn.OutcomeUnknown
	case t.implicitlyCommitted, t.state == txn.StateCommitting, t.state == txn.StateCommitted:
		return txn.OutcomeCommitted
	case t.state == txn.StateRollingBack, t.state == txn.StateRolledBack:
		return txn.OutcomeRolledBack
	}
	return txn.OutcomeUnknown
}

// heuristicOutcome combines the current branch states into a heuristic outcome. It returns
// OutcomeUnknown if no branch ended against the decision.
func (t *transaction) heuristicOutcome() txn.Outcome {
	// The delegate plan is a special case: its COMMIT record omits the delegate's branch, which
	// always followed the decision.
	followed := t.plan == txn.PlanDelegate
	committed, undone := false, false
	for _, b := range t.branches {
		switch b.state {
		case txn.BranchHeuristicHazard:
			return txn.OutcomeHeuristicHazard
		case txn.BranchHeuristicRollback:
			undone = true
		case txn.BranchHeuristicCommit:
			committed = true
		case txn.BranchCommitted, txn.BranchPrepared, txn.BranchRolledBack, txn.BranchEnlisted:
			followed = true
		}
	}
	switch {
	case !committed && !undone:
		return txn.OutcomeUnknown
	case followed || committed && undone:
		return txn.OutcomeHeuristicMixed
	case committed:
		return txn.OutcomeHeuristicCommit
	}
	return txn.OutcomeHeuristicRollback
}

// visibleState returns the state to report to callers. It does not wait for a pending COMMIT record
// after an implicit commit, or after a marker has decided and all branches have ended.
func (t *transaction) visibleState() txn.State {
	switch {
	case t.implicitlyCommitted && t.state == txn.StateDeciding:
		return txn.StateCommitting
	case t.commitRecord == recordPending && t.state == txn.StateCommitting &&
		t.allBranchesEnded() && t.heuristicOutcome() == txn.OutcomeUnknown:
		return txn.StateCommitted
	}
	return t.state
}

// buildResult returns the current result of t. The result shares no memory with t.
func (m *Machine) buildResult(t *transaction) *txn.Result {
	r := &txn.Result{
		ID: t.id, State: t.visibleState(), Outcome: t.outcome(), Plan: t.plan, Label: t.label,
		Principal: t.principal,
		Age:       txn.Nanoseconds(int64(m.now - t.begun)),
		Cause:     t.abortReason.cause, Reason: t.abortReason.reason,
		Resource: t.abortReason.resource,
		SQLState: t.abortReason.sqlState,
	}
	if d := t.branch(t.delegateNo); d != nil && t.plan == txn.PlanDelegate {
		r.Delegate, r.LacksMarker = m.Name(d.rm), m.state.canAbortAfterFailover(t)
	}
	for _, b := range t.branches {
		if b.rm == 0 {
			continue
		}
		status := txn.BranchStatus{
			Branch: b.no, Resource: m.resources[b.rm-1].Name, Name: txn.NameOf(t.id, b.no),
			State:    b.state,
			Attempts: b.attempts, LastError: b.describeLastError(), NeedsOperator: b.held,
			Released: m.isReleased(t, &b),
		}
		if b.isOpen() && b.lastErr != "" {
			status.Failing = txn.Nanoseconds(int64(m.now - b.failingSince))
		}
		r.Branches = append(r.Branches, status)
	}
	if why := m.resources.describeHeuristics(t); why != "" {
		r.Reason = why
	}
	return r
}

// recentResults remembers the last transactions that ended without a record, to explain them to
// users. The outcome itself needs no memory: a missing record means that nothing was changed.
type recentResults struct {
	byID  map[txn.ID]txn.Result
	order []txn.ID
}

// maxRecent limits the size of a recentResults.
const maxRecent = 4096

func (r *recentResults) add(res txn.Result) {
	if r.byID == nil {
		r.byID = make(map[txn.ID]txn.Result)
	}
	if len(r.order) == maxRecent {
		delete(r.byID, r.order[0])
		r.order = r.order[1:]
	}
	r.order = append(r.order, res.ID)
	r.byID[res.ID] = res
}

func truncateReason(s string) string {
	if len(s) > txn.MaxReasonLen {
		return strings.ToValidUTF8(s[:txn.MaxReasonLen], "")
	}
	return s
}
