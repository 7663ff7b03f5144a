package client

import (
	"context"
	"fmt"
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// With a delegate, this process decides the transaction by committing the delegate's branch:
//
//	PREPARE the others,
//	Work there         ─▶ all Yes or ReadOnly ─▶ Decide ─┬─▶ Committed ─▶ Commit(votes)
//	        │                                            ├─▶ RolledBack ─▶ Commit(votes, a No)
//	        ▼ one is not                                 └─▶ Unknown ───▶ Commit(votes), and ask
//	roll the delegate back ─▶ Commit(votes, a No)
//
// The transaction is committed if and only if a marker with the votes exists. Three rules keep the
// reported outcome correct:
//
//   - The marker is sent once, after every other branch has voted Yes or ReadOnly. An unprepared
//     branch could not be guaranteed to commit.
//   - Only this process can write that marker. If it rolls the delegate back without having sent
//     the marker, its No vote proves the rollback, even if the ROLLBACK gets no response.
//   - Once the marker may have been sent, the transaction may be committed despite a lost
//     connection, a deadline or a refusal by the coordinator. This process then concludes "rolled
//     back" only if the database rejected the COMMIT. Only the coordinator concludes "committed",
//     because only its resolver verifies that the marker has not been lost since.

// commitByDelegate prepares the other branches, and then commits the delegate with its marker.
func (t *transaction) commitByDelegate(
	ctx, callCtx context.Context, begun txn.Begun, voters []*voter,
) error {
	d, others, err := splitDelegate(voters, begun)
	if err != nil {
		return t.abort(ctx, entriesOf(voters), t.newRefusedAbort(err))
	}
	d.staysOpen = false // The COMMIT with the marker ends the delegate.
	runParallel(voters, func(v *voter) {
		if v == d.voter {
			d.runPendingWork(callCtx)
			return
		}
		v.castVote(callCtx, begun.ID)
		v.checkIdentity(t.settings.global.hasBarriers())
	})
	if failed := findFailedVoter(others); failed != nil {
		t.rollBackDelegate(ctx, d.voter, failed)
		return t.rollBackByVote(ctx, t.commitRequest(begun.ID, voters), failed)
	}
	d.commitWithMarker(callCtx, begun.ID, others)
	return t.reportDelegateVote(ctx, begun.ID, d.voter, voters)
}

// reportDelegateVote sends all votes after the delegate has ended, and returns the outcome.
func (t *transaction) reportDelegateVote(
	ctx context.Context, id txn.ID, d *voter, voters []*voter,
) error {
	if d.vote.Vote == txn.VoteNo {
		return t.rollBackByVote(ctx, t.commitRequest(id, voters), d)
	}
	result, err := t.requestDecision(ctx, t.commitRequest(id, voters))
	if err != nil {
		return err
	}
	t.setResult(result)
	if d.vote.Vote == txn.VoteCommitted && result.Outcome == txn.OutcomeRolledBack {
		result.Reason = fmt.Sprintf("%s committed with its marker, and the coordinator answered "+
			"%s (%s)", d.resource, result.Outcome, result.Reason)
		return &HeuristicError{Result: result}
	}
	return t.settings.reportOutcome(ctx, result)
}

// delegate is the voter that decides.
type delegate struct {
	*voter
	branch DelegateBranch
}

// splitDelegate separates the delegate from the other voters. After an error no marker is sent.
func splitDelegate(voters []*voter, begun txn.Begun) (d delegate, others []*voter, err error) {
	others = slices.Clone(voters)
	index := slices.IndexFunc(voters, func(v *voter) bool { return v.branchNo == begun.Delegate })
	switch {
	case index < 0:
		return d, nil, fmt.Errorf("client: the coordinator chose branch %d as the delegate, "+
			"which is not a branch of this transaction", begun.Delegate)
	case len(begun.Branches) != len(voters):
		// The marker needs every branch's vote, and this process lacks a foreign branch's vote.
		return d, nil, withResource(voters[index].resource, fmt.Errorf("client: another "+
			"process enlisted one of the %d branches, although resource %s is the transaction's "+
			"delegate", len(begun.Branches), voters[index].resource))
	}
	if i := slices.IndexFunc(voters, func(v *voter) bool { return v.review.Elsewhere }); i >= 0 {
		return d, nil, withResource(voters[i].resource, fmt.Errorf("client: resource %s keeps "+
			"its work until the coordinator asks for its vote, which is too late for a delegate; "+
			"remove the option Delegate, or use %s first in the transaction", voters[i].resource,
			voters[i].resource))
	}
	d.voter = voters[index]
	d.isDelegate = true
	var ok bool
	if d.branch, ok = voters[index].branch.(DelegateBranch); !ok {
		return d, nil, withResource(voters[index].resource, fmt.Errorf("client: resource %s "+
			"cannot be a delegate, because its branch cannot commit with a marker; remove the "+
			"option Delegate, or name another resource", voters[index].resource))
	}
	return d, slices.Delete(others, index, index+1), nil
}

// checkIdentity changes a Yes to No if the branch was prepared at a different database or on an
// earlier timeline than the registered one. With isExact, a later timeline is rejected too. In the
// other plans the coordinator checks this, but a delegate decides before the coordinator sees the
// votes. The vote keeps its evidence, because the prepared branch must still be rolled back.
func (v *voter) checkIdentity(isExact bool) {
	ev, at := v.vote.Evidence, v.registeredAt
	hasFailedOver := ev.Identity == at.Identity && ev.Timeline > at.Timeline
	switch {
	case v.vote.Vote != txn.VoteYes, ev.Identity == at.Identity && ev.Timeline == at.Timeline,
		hasFailedOver && !isExact:
		return
	case hasFailedOver:
		v.vote.SQLState = txn.SerializationFailure
	}
	v.vote.Vote, v.cause = txn.VoteNo, txn.CauseIdentity
	v.vote.Reason = fmt.Sprintf("the branch was prepared at %s, timeline %d, and %s was "+
		"registered as %s, timeline %d",
		ev.Identity, ev.Timeline, v.resource, v.registeredAt.Identity, v.registeredAt.Timeline)
}

// findFailedVoter returns a voter that prevents a commit, or nil. It prefers a No, which has the
// clearest reason.
func findFailedVoter(others []*voter) *voter {
	var found *voter
	for _, v := range others {
		switch v.vote.Vote {
		case txn.VoteNo:
			return v
		case txn.VoteYes, txn.VoteReadOnly:
		default:
			found, v.cause = v, txn.CauseVoteUnknown
		}
	}
	return found
}

// rollBackDelegate rolls the delegate back because another branch failed. It does so before the
// votes are sent, because a No means that the branch has ended.
func (t *transaction) rollBackDelegate(ctx context.Context, d, failed *voter) {
	discardBranch(ctx, d.branch)
	d.setVote(txn.VoteNo, Ending{Reason: fmt.Sprintf("the client rolled the transaction back, "+
		"because %s voted %s: %s", failed.resource, failed.vote.Vote, failed.vote.Reason)})
}

// runPendingWork runs the statements that must finish before the delegate can decide.
func (d delegate) runPendingWork(ctx context.Context) {
	if b, ok := d.branch.(WorkingBranch); ok {
		b.Work(ctx)
	}
}

// commitWithMarker commits the branch with its marker, which holds the votes of the others.
func (d delegate) commitWithMarker(ctx context.Context, id txn.ID, others []*voter) {
	votes := make([]txn.BranchVote, len(others))
	for i, v := range others {
		votes[i] = v.vote
	}
	ctx, endSpan := d.startSpan(ctx, SpanCommit)
	e := d.branch.Decide(ctx, id, d.registeredAt, txn.AppendDecision(nil, votes))
	endSpan(e)
	d.setDelegateVote(e)
}

func (v *voter) setDelegateVote(e Ending) {
	switch e.Standing {
	case txn.StandingCommitted:
		v.setVote(txn.VoteCommitted, e)
	case txn.StandingRolledBack:
		v.setVote(txn.VoteNo, e)
	default:
		v.setVote(txn.VoteUnknown, e)
	}
}
