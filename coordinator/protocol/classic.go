package protocol

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// The classic plan is presumed abort. Only the decision to commit is forced:
//
//	Commit ─▶ PREPARE ─▶ all Yes ─▶ COMMIT ─durable─▶ ack "decided" ──▶ COMMIT PREPARED ─▶ END
//	             │                                                            └─▶ ack "applied"
//	             └─▶ a No, or a deadline ─▶ reply ─▶ ROLLBACK PREPARED
//
// This file has the steps in the order of execution. The other plans reuse several steps.
type classic struct{}

// enlist adds a branch at each resource where the calling process (r.Part) has none yet.
func (classic) enlist(m *Machine, t *transaction, r txn.BeginRequest) error {
	t.branches = slices.Grow(t.branches, len(r.Resources))
	for _, name := range r.Resources {
		rm := m.byName[name].RM
		if !t.hasBranch(rm, r.Part) {
			no := txn.BranchNo(len(t.branches) + 1)
			t.branches = append(t.branches, branch{no: no, rm: rm, part: r.Part})
			m.resources.setBranchState(t, t.branch(no), txn.BranchEnlisted)
		}
	}
	return nil
}

// handleCommit applies the votes of a Commit, and answers as soon as the outcome is known. A
// retried Commit waits for the same decision.
func (m *Machine) handleCommit(e Commit) error {
	r := e.Request
	t := m.live[r.ID]
	m.reportLateUse(r.ID)
	if t == nil {
		m.replyKnown(e.Req, r.ID)
		return nil
	}
	if err := m.validateCommit(t, r); err != nil {
		return err
	}
	t.markUsed(m.now - longestWorkTime(r.Votes))
	if !r.Intent {
		m.addCommitWaiter(t, e)
	}
	if t.isUndecided() {
		planOf(t.plan).handleVotes(m, t, r)
	}
	if r.Intent {
		m.reply(Reply{Req: e.Req, Result: m.buildResult(t)})
	}
	m.requestOwnershipProof(t)
	m.replyToWaiters(t)
	m.armTimer(t)
	return nil
}

// validateCommit returns an error for an invalid request. A rejected request has no effect.
func (m *Machine) validateCommit(t *transaction, r txn.CommitRequest) error {
	if err := m.checkWaiterLimit(t, false); err != nil {
		return err
	}
	if r.Wait < 0 {
		return invalidFieldError("wait", "must be at least 0s (got %v)", r.Wait)
	}
	if r.Plan != txn.PlanUnset && r.Plan != txn.PlanClassic {
		return invalidFieldError("plan", "must be CLASSIC or unset (got %s)", r.Plan)
	}
	if !t.isUndecided() {
		// The votes were already applied. The log may have kept only some of the branches.
		return nil
	}
	seen := map[txn.BranchNo]bool{}
	for _, v := range r.Votes {
		if t.branch(v.Branch) == nil {
			return invalidFieldError("votes", "%s has no branch %d", t.id, v.Branch)
		}
		if seen[v.Branch] {
			return invalidFieldError("votes", "branch %d votes twice", v.Branch)
		}
		seen[v.Branch] = true
	}
	return cmp.Or(validateGrantRequest(t, r), validateDelegateVotes(t, r.Votes))
}

// handleVotes closes the set of branches, requests the missing votes, and decides once all votes
// are known. It switches to the one-phase or the parallel plan if that plan applies.
func (classic) handleVotes(m *Machine, t *transaction, r txn.CommitRequest) {
	if t.isExpired(m.now) {
		m.abortExpired(t)
		return
	}
	if r.Intent {
		m.handleIntent(t, r)
		return
	}
	if m.closeEnlistment(t); t.voteDeadline == 0 {
		t.voteDeadline = m.now + m.cfg.VoteTimeout
	}
	if r.Delegate != 0 {
		t.delegateNo, t.usesGrant = r.Delegate, true
	}
	m.applyVotes(t, r.Votes)
	if r.Complete {
		m.abortOnMissingVotes(t, r.Votes)
	}
	m.abortIfUnwritable(t)
	m.reserveBacklogOrAbort(t)
	if !t.usesGrant && m.startOnePhase(t) {
		return
	}
	if r.Ack == txn.AckDecided && r.Plan != txn.PlanClassic && !t.usesGrant {
		m.startParallel(t)
	}
	m.sendPrepares(t)
	m.decideIfAllVoted(t)
}

// abortIfUnwritable rolls back a transaction that needs a record while the log is unwritable.
// Otherwise its branches would hold their locks until an operator frees space. An abort needs no
// record.
func (m *Machine) abortIfUnwritable(t *transaction) {
	if !m.unwritable || t.state != txn.StatePreparing || t.plan != txn.PlanUnset {
		return
	}
	if !t.key.IsZero() || slices.ContainsFunc(t.branches, func(b branch) bool {
		return b.state != txn.BranchReadOnly
	}) {
		m.abort(t, abortReason{cause: txn.CauseLogFull, reason: "the log takes no writes"})
	}
}

// handleIntent starts the parallel plan while the client prepares its branches. The votes come with
// a second request, and only the deadline bounds the wait for that request.
//
// A transaction with branches in other processes gets no INTENT record. A later epoch would commit
// every prepared branch, including the branches of a duplicated call. The client has not yet
// reported which calls returned a response.
func (m *Machine) handleIntent(t *transaction, r txn.CommitRequest) {
	if t.enlistmentClosed {
		return
	}
	m.closeEnlistment(t)
	m.applyVotes(t, r.Votes)
	m.reserveBacklogOrAbort(t)
	if !t.hasParts() {
		m.startParallel(t)
	}
}

// closeEnlistment makes the set of branches final.
func (m *Machine) closeEnlistment(t *transaction) {
	if !t.enlistmentClosed {
		t.enlistmentClosed, t.state = true, txn.StatePreparing
		m.endLockWaits(t.id)
	}
}

// applyVotes applies the No votes last, because the rollback needs the evidence of the other votes.
func (m *Machine) applyVotes(t *transaction, votes []txn.BranchVote) {
	for _, isNo := range []bool{false, true} {
		for _, v := range votes {
			if t.isUndecided() && (v.Vote == txn.VoteNo) == isNo {
				m.applyVote(t, v, true)
			}
		}
	}
}

// applyVote records the first vote of a branch. A Yes counts only if it has the resource's
// registered identity. A client's Yes without evidence proves nothing, so the resource is asked.
func (m *Machine) applyVote(t *transaction, v txn.BranchVote, fromClient bool) {
	b := t.branch(v.Branch)
	if b.state != txn.BranchEnlisted {
		return
	}
	r := m.resources[b.rm-1]
	if why, isFault := t.findIsolationFault(v, r.Name); isFault {
		m.abort(t, why)
		return
	}
	switch v.Vote {
	case txn.VoteNo:
		m.resources.setBranchState(t, b, txn.BranchRolledBack)
		if v.Evidence.IsZero() {
			// If a listing showed the branch, another program has ended it since.
			v.Evidence = b.listedEvidence
		}
		if !v.Evidence.IsZero() {
			// The client voted No for a prepared branch, so this branch needs a rollback too.
			b.evidence = v.Evidence
			m.resources.setBranchState(t, b, txn.BranchPrepared)
		}
		m.abort(t, abortReason{txn.CauseVotedNo, truncateReason(v.Reason), r.Name, v.SQLState})
	case txn.VoteReadOnly:
		m.resources.setBranchState(t, b, txn.BranchReadOnly)
	case txn.VoteYes:
		switch {
		case r.readOnly && !v.Evidence.IsZero():
			m.abortForResource(t, r, txn.CauseVotedNo,
				"transactions only read at this resource, and the branch was prepared there")
			return
		case fromClient &&
			(v.Evidence.IsZero() || v.Evidence.Timeline > r.furthestPosition.Timeline):
			// The vote has no evidence, or shows an unknown failover. Ask the resource.
			return
		case v.Evidence.Identity != r.Identity:
			m.abortForResource(t, r, txn.CauseIdentity,
				"the branch was prepared at %s, and %s is registered",
				v.Evidence.Identity, r.Identity)
			return
		case v.Evidence.Timeline < r.furthestPosition.Timeline:
			m.abortForResource(t, r, txn.CauseIdentity, "the branch was prepared on timeline %d, "+
				"and the resource was seen on %d: an old primary", v.Evidence.Timeline,
				r.furthestPosition.Timeline)
			return
		}
		if !fromClient {
			// A position reported only by a client must not make the resource appear stale later.
			r.furthestPosition = laterPosition(r.furthestPosition, v.Evidence.Position)
		}
		b.evidence, b.hadResolverLock = v.Evidence, v.Right != 0
		m.resources.setBranchState(t, b, txn.BranchPrepared)
	default:
		b.attempts++
		b.lastErr = truncateReason(v.Reason)
	}
}

// abortOnMissingVotes rolls the transaction back if its client lacks the vote of any branch. The
// branch may belong to a call that was retried, and the work of that call must not commit twice.
//
// A client omits the vote of its own branch to request a rollback that has the evidence of the
// other branches. That client reports the database's error separately.
func (m *Machine) abortOnMissingVotes(t *transaction, votes []txn.BranchVote) {
	for _, b := range t.branches {
		isCovered := b.no == t.delegateNo ||
			slices.ContainsFunc(votes, func(v txn.BranchVote) bool { return v.Branch == b.no })
		switch {
		case isCovered || !t.isUndecided():
		case b.part == "":
			m.abort(t, abortReason{cause: txn.CauseClient,
				reason: "the client did not prepare its branch at " + m.resources[b.rm-1].Name})
		default:
			m.abortForResource(t, m.resources[b.rm-1], txn.CauseVoteUnknown,
				"branch %d was enlisted by a call whose vote its client has not received", b.no)
		}
	}
}

// sendPrepares sends Prepare to every branch whose vote is not known.
func (m *Machine) sendPrepares(t *transaction) {
	if t.state != txn.StatePreparing {
		return
	}
	t.retryVotesAt = 0
	for i := range t.branches {
		if b := &t.branches[i]; t.lacksVote(b) && !b.prepareSent {
			b.prepareSent = true
			m.sendMessage(ActPrepare, t, b)
		}
	}
}

// handleVote processes a resource's response to a Prepare message.
func (m *Machine) handleVote(e Voted) {
	t := m.live[e.ID]
	if t == nil || t.state != txn.StatePreparing {
		return
	}
	b := t.branch(e.Vote.Branch)
	if b == nil || !b.prepareSent {
		return
	}
	b.prepareSent = false
	m.applyVote(t, e.Vote, false)
	if t.state == txn.StatePreparing && b.state == txn.BranchEnlisted && t.retryVotesAt == 0 {
		t.retryVotesAt = m.now + m.cfg.VoteRetry
	}
	m.decideIfAllVoted(t)
	m.armTimer(t)
}

// decideIfAllVoted appends COMMIT when every branch has voted. From here until the record is
// durable the transaction is DECIDING, and nothing may roll it back: the record may reach the disk
// whatever happens to this process.
func (m *Machine) decideIfAllVoted(t *transaction) {
	isCollecting := t.state == txn.StatePreparing && t.plan != txn.PlanDelegate
	if !isCollecting || t.firstUnvotedBranch() != nil {
		return
	}
	if t.usesGrant {
		m.startGrant(t)
		return
	}
	var prepared []CommitBranch
	for i := range t.branches {
		if b := &t.branches[i]; b.state == txn.BranchPrepared {
			prepared = append(prepared, b.toRecord())
		}
	}
	if t.plan == txn.PlanUnset {
		t.plan = txn.PlanClassic
	}
	if len(prepared) == 0 && t.key.IsZero() && t.plan == txn.PlanClassic {
		// No branch wrote anything and there is no idempotency key, so no record is needed.
		t.plan, t.state = txn.PlanNone, txn.StateCommitting
		m.finishIfDone(t)
		return
	}
	t.state = txn.StateDeciding
	m.appendCommit(t, prepared, !m.canDeferCommitRecord(t))
	m.requestOwnershipProof(t)
}

func (m *Machine) appendCommit(t *transaction, branches []CommitBranch, forced bool) {
	t.commitRecord = recordPending
	m.append(CommitRecord{ID: t.id, Plan: t.plan, Label: t.label,
		Principal: t.principal, Key: t.key, Branches: branches}, forced)
}

// onDurable handles a durable COMMIT, which is the commit point, or a durable ABORT.
func (classic) onDurable(m *Machine, t *transaction, r Record) {
	if t.state != txn.StateDeciding && t.state != txn.StateInDoubt {
		panic(fmt.Sprintf("protocol: %T of %s became durable in state %s", r, t.id, t.state))
	}
	if _, aborted := r.(AbortRecord); aborted {
		m.startRollback(t)
		return
	}
	m.onCommitDurable(t)
}

// onCommitDurable is the commit point: callers receive the decision, and phase two begins.
func (m *Machine) onCommitDurable(t *transaction) {
	t.state, t.commitRecord = txn.StateCommitting, recordDurable
	m.markDecided(t)
	m.startPhaseTwo(t)
	t.restartWaits(m.now)
	m.releaseKey(t)
	m.finishIfDone(t)
	m.armTimer(t)
}

// startPhaseTwo sends COMMIT to every prepared branch of a durable decision, and to no other.
func (m *Machine) startPhaseTwo(t *transaction) {
	before := len(m.ready.Messages)
	m.sendToBranches(t, ActCommit, txn.BranchPrepared)
	if m.holdCommit(t) {
		m.ready.Messages = m.ready.Messages[:before]
		return
	}
	t.inPhaseTwo = true
	m.deferAttached(t, m.ready.Messages[before:])
}

// sendToBranches sends act to every branch in the given state, and adds them to the backlog.
func (m *Machine) sendToBranches(t *transaction, act Act, state txn.BranchState) {
	m.resources.releaseBacklog(t)
	for i := range t.branches {
		if b := &t.branches[i]; b.state == state {
			m.resources.setBacklog(b, backlogPending)
			m.sendMessage(act, t, b)
		}
	}
}

// handleCommitResponse evaluates a resource's response about a branch whose commit is durable. The
// branch counts as committed only with proof; "does not exist" is not enough.
func (m *Machine) handleCommitResponse(t *transaction, b *branch, e Finished) {
	if b.state != txn.BranchPrepared || b.endRecordPending {
		return
	}
	repeated := b.recordAttempt(e, m.now)
	_, verdict := Judge(Facts{Says: SaysCommit, Standing: e.Standing, Listed: true})
	switch verdict {
	case VerdictAcknowledge:
		m.markBranchCommitted(t, b)
		m.trackCommitPosition(t, b, e.Evidence.Timeline)
		m.dropUnsentCommit(txn.NameOf(t.id, b.no))
		m.finishIfDone(t)
	case VerdictHeuristicRollback:
		m.appendHeuristic(t, b, txn.BranchHeuristicRollback, e.Reason)
	case VerdictHazard:
		m.appendHeuristic(t, b, txn.BranchHeuristicHazard, e.Reason)
	default:
		if b.held && !repeated {
			m.raiseAlarm(t, b, "its commit is held: "+e.Reason)
		}
	}
}

// dropUnsentCommit withdraws a COMMIT that a sweep has repeated since the last Ready. The driver
// would not recognize the duplicate of an answered message, and the database would log an error.
func (m *Machine) dropUnsentCommit(name txn.Name) {
	m.ready.Messages = slices.DeleteFunc(m.ready.Messages, func(msg Message) bool {
		return msg.Name == name && msg.Act == ActCommit && !msg.Ordered
	})
}

// handleDecision is never called, because no resource decides in the classic plan.
func (classic) handleDecision(*Machine, *transaction, *branch, Finished) {}

// abort rolls back immediately. It writes nothing, because a missing record means abort.
func (classic) abort(m *Machine, t *transaction) { m.startRollback(t) }

// resume repeats phase two of a commit that an earlier epoch made durable.
func (classic) resume(m *Machine, t *transaction) {
	m.startPhaseTwo(t)
	m.finishIfDone(t)
}

func (classic) openingRecord(c CommitRecord) Record { return c }
func (classic) logSaysIfOnlyOpened() Says           { return SaysCommit }
