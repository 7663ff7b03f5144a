package protocol

import (
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// A client can also name the delegate at the commit. Until the DELEGATE record is appended, such a
// transaction follows the classic plan, so it may have parts, and may have been prefetched:
//
//	Commit with Delegate ─▶ the other branches vote Yes ─▶ DELEGATE ─durable─▶ grant
//	                                                                             │
//	           Commit with the delegate's vote ◀── the delegate commits a marker ◀┘
//
// The rules of delegate.go apply, with the grant in place of the reply to Begin. In addition:
//
//	G1  A grant needs the votes of all other branches, after the same checks as a classic COMMIT.
//	    The enlistment is closed, so the marker covers every branch of every part.
//	G2  The grant has those votes and their evidence, also the votes that resources have given.
//	    The client's report cannot change them.
//	G3  From the moment at which a grant may be sent, no timeout decides (rule M2). A repeated
//	    request gets the same grant until the coordinator asks for the marker.

// validateGrantRequest returns an error if a Commit names a delegate that cannot decide t.
func validateGrantRequest(t *transaction, r txn.CommitRequest) error {
	hasVote := func(v txn.BranchVote) bool { return v.Branch == r.Delegate }
	switch d := t.branch(r.Delegate); {
	case r.Delegate == 0:
	case d == nil || d.part != "":
		return invalidFieldError("delegate", "must be a branch of the client that began %s "+
			"(got %d)", t.id, r.Delegate)
	case r.Intent || slices.ContainsFunc(r.Votes, hasVote):
		return invalidFieldError("delegate", "must be unset with an intent, and with a vote of "+
			"branch %d", r.Delegate)
	case t.usesGrant && t.delegateNo == r.Delegate:
	case t.enlistmentClosed || t.delegateNo != 0:
		return txn.Refusef(txn.ReasonClosed, "delegate", "%s is already decided in another way",
			t.id)
	}
	return nil
}

// startGrant switches to the delegate plan. All other branches must have voted (rule G1).
//
// The delegate's branch is never prepared, so the classic plan cannot commit it. If the delegate
// plan is not available, the transaction rolls back retryably. A failed call to the delegate does
// not prevent the grant: one broken connection causes it, and the client commits without a call.
func (m *Machine) startGrant(t *transaction) {
	d := t.branch(t.delegateNo)
	r := m.resources[d.rm-1]
	// The client commits only at the grant's timeline, so that timeline stands for the vote's.
	vote := txn.BranchVote{Branch: d.no, Vote: txn.VoteYes, Evidence: r.currentEvidence()}
	if why, isFault := t.findIsolationFault(vote, r.Name); isFault {
		m.abort(t, why)
		return
	}
	if !m.canUseDelegate(r) {
		m.abort(t, abortReason{cause: txn.CauseVoteUnknown, resource: r.Name,
			sqlState: txn.SerializationFailure, reason: "the resource cannot be a delegate now"})
		return
	}
	// No vote is missing any longer. The transaction waits for its client, until its deadline.
	t.plan, t.voteDeadline, t.retryVotesAt = txn.PlanDelegate, 0, 0
	m.appendDelegate(t)
}

// allowGrant is called when the DELEGATE record is durable, and no hold delays the grant.
func (m *Machine) allowGrant(t *transaction) {
	if t.state == txn.StatePreparing {
		t.clientNotified = true
		m.markDelegated(t)
		m.replyToWaiters(t)
	}
}

// sendGrants replies to the callers that wait for the grant of an undecided transaction.
func (m *Machine) sendGrants(t *transaction) {
	if !t.usesGrant || !t.clientNotified {
		return
	}
	t.waiters = slices.DeleteFunc(t.waiters, func(w waiter) bool {
		if w.awaitsGrant {
			r := m.buildResult(t)
			r.Grant = t.buildGrant()
			m.reply(w.buildReply(r))
		}
		return w.awaitsGrant
	})
}

func (t *transaction) buildGrant() *txn.Grant {
	g := &txn.Grant{}
	for _, b := range t.branches {
		switch {
		case b.no == t.delegateNo:
			g.At = b.evidence
		case b.state == txn.BranchReadOnly:
			g.Votes = append(g.Votes, txn.BranchVote{Branch: b.no, Vote: txn.VoteReadOnly})
		default:
			g.Votes = append(g.Votes,
				txn.BranchVote{Branch: b.no, Vote: txn.VoteYes, Evidence: b.evidence})
		}
	}
	return g
}

// kindWithoutTimelines is the kind of resource whose promoted replica has another identity.
const kindWithoutTimelines = "mysql"

// Expected returns the evidence that a resource must match when a message is sent to it.
//
// A delegate without timelines fails over to another identity. Its successor is asked for the
// marker only after an operator has accepted it, which an adapter cannot know. A missing marker is
// then a hazard, because the branch keeps the old identity: see explainMarkerLoss.
func (m *Machine) Expected(msg Message) txn.Evidence {
	if r := m.resources[msg.RM-1]; msg.Act == ActDecide && r.Kind == kindWithoutTimelines &&
		r.Identity != msg.Evidence.Identity {
		return r.currentEvidence()
	}
	return msg.Evidence
}
