package protocol

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// In the delegate plan one database, the delegate, decides. The client prepares all other branches,
// and then commits the delegate's branch together with a marker row that holds their votes:
//
//	Begin ─▶ DELEGATE ─durable─▶ reply ─▶ PREPARE the rest ──▶ all Yes ─▶ the delegate commits
//	                                          │                             with its marker
//	                                          ▼ a No, and the delegate           │
//	                                   ABORT ─durable─▶ reply   was rolled back  ▼
//	                                                             Commit ─┬─▶ ack "decided"
//	                                                                     ├─▶ phase two, END
//	                                                                     └─▶ COMMIT
//
// A transaction has at most one marker, and the first process that writes it decides. The rules:
//
//	M1  A client receives its branches only after DELEGATE is durable. A missing record therefore
//	    still means abort: without the record, no marker can ever exist.
//	M2  From then on only the marker decides. After a timeout or a crash, the coordinator tries to
//	    write an abort marker, and follows whichever marker exists. Reading is not enough, because
//	    a commit may be in progress. A client's report that it rolled back the delegate's branch
//	    is equivalent, because no other process can write a commit marker.
//	M3  The delegate commits after all other branches have voted. The marker holds their votes and
//	    evidence, which is enough for a later epoch to finish the branches and to detect a branch
//	    that a failover has lost.
//	M4  A marker is removed only when END is durable.
//
// A marker's decision needs no record before the reply or before phase two. It needs no proof of
// ownership either, because a deposed owner and its successor read the same marker. The COMMIT
// record is lazy, and only END depends on it.
//
// A failover of the delegate to a lagging standby can lose a marker. The epoch that began the
// transaction treats the loss as a rollback, because it has neither acted on the marker nor
// reported a commit. A later epoch cannot know that, and reports a heuristic hazard: the outcome
// cannot be proven. A server whose failovers are declared lossless always reports timeline 0, so a
// missing marker there means rollback in every epoch.
//
// The delegate can also be named at the commit: see grant.go.
//
// Committing the last resource in one phase is an old technique, which the marker makes safe. The
// marker is the LogOnce of Cornus (Guo et al., PVLDB 16, 2022), in a participating database.
type delegate struct{}

// maybeStartDelegate selects the delegate plan if the named resource supports markers, is
// available, and is not the only resource. A nearly full log rules the plan out: the remaining
// space is reserved for decisions, and the classic plan writes less.
//
// The database may commit before Commit arrives, so the phase-two backlog is reserved here. If a
// resource's backlog is full, the classic plan is used and retries the reservation at Commit.
//
// A MySQL resource decides only with a grant. Released clients may propose it, but run XA there.
func (m *Machine) maybeStartDelegate(t *transaction, name string) {
	r := m.byName[name]
	if r == nil || r.down || !m.canUseDelegate(r) || len(t.branches) < 2 ||
		!t.hasBranch(r.RM, "") || m.findFullResource(t.branches) != nil ||
		r.Kind == kindWithoutTimelines {
		return
	}
	t.plan = txn.PlanDelegate
	for _, b := range t.branches {
		if b.rm == r.RM {
			t.delegateNo = b.no
		}
	}
	m.resources.reserveBacklog(t)
	m.appendDelegate(t)
}

func (m *Machine) canUseDelegate(r *resource) bool {
	return !m.cfg.Classic && m.logHasRoom && r.canDelegate && !r.held && !r.refused
}

// appendDelegate appends a DELEGATE record with all current branches, the delegate's first.
func (m *Machine) appendDelegate(t *transaction) {
	r := DelegateRecord{ID: t.id, Label: t.label, Principal: t.principal, Key: t.key}
	for i := range t.branches {
		b := &t.branches[i]
		if b.evidence.IsZero() {
			b.evidence = m.resources[b.rm-1].currentEvidence()
		}
		at := len(r.Branches)
		if b.no == t.delegateNo {
			at = 0
		}
		r.Branches = slices.Insert(r.Branches, at, b.toRecord())
	}
	t.listedBranches = len(r.Branches)
	t.pendingRecords++
	m.append(r, true)
}

// enlist accepts branches only from the client that commits the delegate, because the marker does
// not cover other processes. A new branch needs log space for another record, and capacity in the
// phase-two backlog.
func (delegate) enlist(m *Machine, t *transaction, r txn.BeginRequest) error {
	name := m.resources[t.branch(t.delegateNo).rm-1].Name
	if r.Part != "" {
		return txn.Refusef(txn.ReasonClosed, "part", "%q decides about %s, and only the client "+
			"that commits there may have branches", name, t.id)
	}
	for _, res := range r.Resources {
		switch isNew := !t.hasBranch(m.byName[res].RM, r.Part); {
		case isNew && !m.logHasRoom:
			return txn.Refusef(txn.ReasonLogFull, "resources",
				"the log is full, and its last space is for decisions")
		case isNew && r.Delegate != name:
			return txn.Refusef(txn.ReasonClosed, "resources", "%q decides about %s, and only the "+
				"client that commits there may enlist %q", name, t.id, res)
		case isNew && m.byName[res].isBacklogFull(m.cfg.MaxPending):
			return txn.Refusef(txn.ReasonOverloaded, "resources", "%s",
				m.byName[res].describeFullBacklog(m.cfg.MaxPending)).At(res)
		}
	}
	if err := (classic{}).enlist(m, t, r); err != nil {
		return err
	}
	m.resources.reserveBacklog(t)
	if t.listedBranches < len(t.branches) {
		m.appendDelegate(t)
	}
	return nil
}

func (delegate) onDurable(m *Machine, t *transaction, r Record) {
	switch r.(type) {
	case DelegateRecord:
		if !m.holdBegin(t) {
			m.onDelegateDurable(t)
		}
	case CommitRecord:
		if t.state != txn.StateCommitting && t.state != txn.StateHeuristic {
			panic("protocol: a commit became durable that no delegate decided")
		}
		// The log now holds the outcome, so the transaction may end.
		m.releaseKey(t)
		t.commitRecord = recordDurable
		m.finishIfDone(t)
	default:
		classic{}.onDurable(m, t, r)
	}
}

// onDelegateDurable answers the callers of Begin whose branches are all in the log now, or
// sends the grant.
func (m *Machine) onDelegateDurable(t *transaction) {
	if t.pendingRecords--; t.pendingRecords > 0 {
		return
	}
	if t.usesGrant {
		m.allowGrant(t)
		return
	}
	waiting := t.beginWaiters
	t.beginWaiters = nil
	for _, req := range waiting {
		delete(m.pendingBegins, req)
		m.replyBegun(t, req)
	}
}

// replyBegun replies with the branches if the transaction is still active. If the client already
// knows its branches, the transaction may still commit, so a late Enlist gets ReasonClosed.
func (m *Machine) replyBegun(t *transaction, req ReqID) {
	switch {
	case t.state == txn.StateActive:
		t.clientNotified = true
		m.markDelegated(t)
		m.reply(Reply{Req: req, Begun: m.describeBegun(t, "")})
	case t.clientNotified:
		m.replyIfError(req, txn.Refusef(txn.ReasonClosed, "transaction_id",
			"%s is being decided, and its set of branches is closed", t.id))
	default:
		m.replyIfError(req, txn.Refusef(txn.ReasonRolledBack, "transaction_id",
			"%s was rolled back before it had begun: %s", t.id, t.abortReason.reason))
	}
}

// validateDelegateVotes rejects votes that do not fit the role of their branch. The delegate's
// branch is never prepared, and no other branch commits without the coordinator.
func validateDelegateVotes(t *transaction, votes []txn.BranchVote) error {
	committed, no := false, txn.BranchNo(0)
	for _, v := range votes {
		isDelegate := v.Branch == t.delegateNo
		switch {
		case v.Vote == txn.VoteCommitted && !isDelegate:
			return invalidFieldError("votes",
				"branch %d is not the one that decides, and must not vote %s", v.Branch, v.Vote)
		case isDelegate && (v.Vote == txn.VoteYes || v.Vote == txn.VoteReadOnly):
			return invalidFieldError("votes", "branch %d decides, and must not vote %s", v.Branch,
				v.Vote)
		case v.Vote == txn.VoteCommitted && !t.clientNotified:
			return invalidFieldError("votes", "branch %d commits before its grant", v.Branch)
		case v.Vote == txn.VoteCommitted:
			committed = true
		case v.Vote == txn.VoteNo && !isDelegate:
			no = v.Branch
		}
	}
	if committed && no != 0 {
		return invalidFieldError("votes", "branch %d votes NO, and the delegate has committed", no)
	}
	return nil
}

// handleVotes accepts votes even after the deadline, which cannot undo an existing marker.
//
// A COMMITTED vote counts only together with the votes of all other branches. A No from the
// delegate is enough to abort, because no marker will ever exist. In all other cases the resource
// is asked for the marker, which is authoritative.
func (delegate) handleVotes(m *Machine, t *transaction, r txn.CommitRequest) {
	if r.Intent || r.Delegate != 0 { // A repeated request for the grant only waits.
		return
	}
	m.closeEnlistment(t)
	d := t.branch(t.delegateNo)
	res := m.resources[d.rm-1]
	why := abortReason{cause: txn.CauseVoteUnknown, resource: res.Name,
		reason: "the client did not say how the branch that decides ended"}
	committed := false
	for _, v := range r.Votes {
		switch {
		case v.Vote == txn.VoteCommitted:
			// Evidence from another server proves nothing.
			committed = v.Evidence.Identity == res.Identity &&
				v.Evidence.Timeline >= res.furthestPosition.Timeline &&
				(t.usesGrant || t.hasAllOtherVotes(r.Votes))
			if committed {
				d.evidence = v.Evidence
				res.trackDelegateCommit(CommitAt{t.id, d.evidence.Position})
			}
		case v.Vote != txn.VoteNo:
		case v.Branch != d.no || why.cause != txn.CauseVotedNo:
			why = abortReason{txn.CauseVotedNo, truncateReason(v.Reason),
				m.resources[t.branch(v.Branch).rm-1].Name, v.SQLState}
		}
		if v.Vote == txn.VoteNo && v.Branch == d.no {
			m.resources.setBranchState(t, d, txn.BranchRolledBack)
		}
	}
	if !t.usesGrant { // Otherwise the votes are known, and the client cannot change them.
		m.applyNonDelegateVotes(t, r.Votes)
	}
	if committed {
		m.onDelegateCommitted(t)
		return
	}
	m.abort(t, why)
}

// hasAllOtherVotes reports whether all other branches voted ReadOnly, or Yes with evidence.
func (t *transaction) hasAllOtherVotes(votes []txn.BranchVote) bool {
	n := 0
	for _, v := range votes {
		if v.Vote == txn.VoteReadOnly || v.Vote == txn.VoteYes && !v.Evidence.IsZero() {
			n++
		}
	}
	return n == len(t.branches)-1
}

// applyNonDelegateVotes applies the votes of all branches except the delegate's. A vote that
// contradicts an earlier vote comes from the marker, and takes precedence.
func (m *Machine) applyNonDelegateVotes(t *transaction, votes []txn.BranchVote) {
	for _, v := range votes {
		b := t.branch(v.Branch)
		if b == nil || b.no == t.delegateNo {
			continue
		}
		switch {
		case v.Vote == txn.VoteReadOnly:
			m.resources.setBranchState(t, b, txn.BranchReadOnly)
		case v.Vote == txn.VoteNo && v.Evidence.IsZero():
			m.resources.setBranchState(t, b, txn.BranchRolledBack)
		case v.Vote == txn.VoteYes || !v.Evidence.IsZero():
			m.resources.setBranchState(t, b, txn.BranchPrepared)
			if !v.Evidence.IsZero() {
				b.evidence = v.Evidence
			}
		}
	}
}

// onDelegateCommitted is the commit point as this process sees it: the delegate has committed. A
// branch that the marker does not list is unused: the client never learned of it.
func (m *Machine) onDelegateCommitted(t *transaction) {
	t.state = txn.StateCommitting
	m.markDecided(t)
	var prepared []CommitBranch
	for i := range t.branches {
		b := &t.branches[i]
		if b.no == t.delegateNo {
			m.markBranchCommitted(t, b)
			continue
		}
		if b.state == txn.BranchEnlisted {
			m.resources.setBranchState(t, b, txn.BranchRolledBack)
			m.sendMessage(ActRollback, t, b)
		}
		if b.state == txn.BranchPrepared {
			prepared = append(prepared, b.toRecord())
		}
	}
	// No caller waits for the record. Until it is durable, the marker holds the decision.
	m.appendCommit(t, prepared, false)
	m.startPhaseTwo(t)
	t.restartWaits(m.now)
	m.finishIfDone(t)
	m.armTimer(t)
}

// abort rolls back if no marker can exist. Otherwise the delegate's resource decides.
func (delegate) abort(m *Machine, t *transaction) {
	d := t.branch(t.delegateNo)
	if d.state == txn.BranchRolledBack || !t.clientNotified {
		m.appendAbort(t)
		return
	}
	m.askDelegateForOutcome(t)
}

// askDelegateForOutcome asks the delegate's resource to make the outcome final and report it.
func (m *Machine) askDelegateForOutcome(t *transaction) {
	d := t.branch(t.delegateNo)
	t.state = txn.StateInDoubt
	m.resources.setBacklog(d, backlogPending)
	m.sendMessage(ActDecide, t, d)
	m.armTimer(t)
}

// resume asks for the marker of a transaction that an earlier epoch has left undecided. The marker
// holds the votes of the other branches.
func (delegate) resume(m *Machine, t *transaction) {
	if t.state != txn.StateInDoubt {
		classic{}.resume(m, t)
		return
	}
	t.clientNotified = true
	if t.heuristicOutcome() != txn.OutcomeUnknown {
		m.leaveToOperator(t)
		return
	}
	m.resources.reserveBacklog(t)
	m.askDelegateForOutcome(t)
}

// handleDecision applies the response of the delegate's resource. The response is the decision,
// unless an earlier marker may have been lost.
func (delegate) handleDecision(m *Machine, t *transaction, b *branch, e Finished) {
	if b.state != txn.BranchEnlisted || b.endRecordPending {
		return
	}
	repeated := b.recordAttempt(e, m.now)
	switch lossReason := m.explainMarkerLoss(t, b, e.Evidence); {
	case e.Standing == txn.StandingCommitted:
		t.abortReason = abortReason{}
		m.applyNonDelegateVotes(t, e.Votes)
		m.onDelegateCommitted(t)
	case e.Standing == txn.StandingRolledBack && lossReason != "":
		m.appendHeuristic(t, b, txn.BranchHeuristicHazard,
			withDetail(lossReason, b.lastErr))
	case e.Standing == txn.StandingRolledBack:
		m.resources.setBacklog(b, backlogNone)
		m.resources.setBranchState(t, b, txn.BranchRolledBack)
		if t.resumed {
			t.abortReason = abortReason{cause: txn.CausePresumed,
				resource: m.resources[b.rm-1].Name,
				reason:   "the coordinator was restarted, and the deciding branch never committed"}
		}
		m.appendAbort(t)
	case e.Standing != txn.StandingUnknown && !repeated:
		m.raiseAlarm(t, b, fmt.Sprintf("its decision is held: %s: %s", e.Standing, e.Reason))
	}
}

// explainMarkerLoss returns the reason why a commit marker may have been lost, or "".
func (m *Machine) explainMarkerLoss(t *transaction, b *branch, shown txn.Evidence) string {
	moved := shown.Identity != b.evidence.Identity || shown.Timeline != b.evidence.Timeline
	switch {
	case t.id.Log() != m.state.Log:
		return "the log was adopted; the original may have ended the transaction and removed its " +
			"marker after the copy"
	case t.resumed && moved:
		return m.state.describeLostMarker(b.rm)
	}
	return ""
}

func (delegate) openingRecord(c CommitRecord) Record {
	return DelegateRecord{ID: c.ID, Label: c.Label, Principal: c.Principal, Key: c.Key,
		Branches: c.Branches}
}

func (r DelegateRecord) toCommitRecord() CommitRecord {
	return CommitRecord{ID: r.ID, Plan: txn.PlanDelegate, Label: r.Label,
		Principal: r.Principal, Key: r.Key, Branches: r.Branches}
}

// delegateNo returns the branch whose marker the log still waits for, or zero. d may be nil.
func (d *Decided) delegateNo() txn.BranchNo {
	if d == nil || !d.Asking || d.Commit.Plan != txn.PlanDelegate {
		return 0
	}
	return d.Commit.Branches[0].Branch
}

// IsDelegate reports whether the log leaves the decision of a transaction to the named branch.
func (s *State) IsDelegate(n txn.Name) bool {
	return n.Branch == cmp.Or(s.open[n.ID()], s.closed[n.ID()]).delegateNo()
}

func (delegate) logSaysIfOnlyOpened() Says { return SaysDelegate }

// apply accepts the first DELEGATE record of a transaction, or a later record that adds branches.
func (r DelegateRecord) apply(s *State) error {
	if len(r.Branches) == 0 {
		return contradictionError("%s is left to nobody", r.ID)
	}
	c := r.toCommitRecord()
	if d := s.open[r.ID]; d != nil && d.Asking && d.Commit.Plan == c.Plan &&
		len(d.Heuristics) == 0 && len(r.Branches) >= len(d.Commit.Branches) &&
		r.Branches[0].Branch == d.Commit.Branches[0].Branch {
		delete(s.open, r.ID)
	}
	return s.applyOpening(c)
}
