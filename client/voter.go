package client

import (
	"cmp"
	"context"
	"time"

	"github.com/gavel-tx/gavel/client/internal/xa"
	"github.com/gavel-tx/gavel/internal/base/retryable"
	"github.com/gavel-tx/gavel/txn"
)

// voter holds a branch's state during the commit protocol.
type voter struct {
	*branchEntry
	review   Review
	branchNo txn.BranchNo
	name     txn.Name
	// registeredAt is the resource's registered identity and, with a delegate, its timeline.
	registeredAt txn.Evidence
	// owner is the role that must own the prepared branch.
	owner txn.Owner
	// readOnly and mayDelegate are as in txn.Enlisted.
	readOnly, mayDelegate bool
	vote                  txn.BranchVote
	// isChosen is true for a chosenBranch at the operator's delegate.
	isChosen bool
	// isPreparedReader is true for a reader that is treated as a writer.
	isPreparedReader bool
	// workTime and prepareTime are the durations of the work and the vote, shown to operators.
	workTime, prepareTime time.Duration
	// err, advice and cause explain a vote other than Yes or ReadOnly.
	err    error
	advice string
	cause  txn.Cause
	// isDelegate is true if this branch's COMMIT decides the transaction.
	isDelegate bool
	// staysOpen is true for a reader that endReader ends once the outcome is known.
	staysOpen bool
	// attached is set if the prepared branch has kept its connection.
	attached xa.Attached
}

func newVoters(entries []*branchEntry) []*voter {
	voters := make([]*voter, len(entries))
	for i, e := range entries {
		voters[i] = &voter{branchEntry: e}
	}
	return voters
}

// commit commits a branch that is not prepared.
func (v *voter) commit(ctx context.Context) Ending {
	ctx, endSpan := v.startSpan(ctx, SpanCommit)
	e := v.branch.Finish(ctx, true)
	endSpan(e)
	return e
}

// commitReader commits a reader. A COMMIT whose reply was lost counts as No: the branch wrote
// nothing and can never be prepared, and whether its reads were serializable is not known.
func (v *voter) commitReader(ctx context.Context) {
	if v.staysOpen {
		v.setVote(txn.VoteReadOnly, Ending{})
		return
	}
	e := v.commit(ctx)
	vote := txn.VoteNo
	if e.Standing == txn.StandingCommitted {
		vote = txn.VoteReadOnly
	}
	v.setVote(vote, e)
}

// prepare prepares a writer and records its vote.
func (v *voter) prepare(ctx context.Context) {
	if b, ok := v.branch.(OwnedBranch); ok && v.owner != (txn.Owner{}) {
		b.Own(v.owner)
	}
	checker, checksIdentity := v.branch.(identityChecker)
	if checksIdentity {
		checker.SetRegistered(v.registeredAt.Identity)
	}
	ctx, endSpan := v.startSpan(ctx, SpanPrepare)
	e := v.branch.Prepare(ctx, v.name)
	if b, ok := v.branch.(attachingBranch); ok {
		v.attached = b.Attached()
	}
	endSpan(e)
	if checksIdentity && checker.IsAtWrongDatabase() {
		v.cause = txn.CauseIdentity
	}
	switch e.Standing {
	case txn.StandingPrepared:
		v.setVote(txn.VoteYes, e)
	case txn.StandingRolledBack:
		v.setVote(txn.VoteNo, e)
	default:
		v.setVote(txn.VoteUnknown, e)
	}
}

func (v *voter) setVote(vote txn.Vote, e Ending) {
	v.err, v.advice = e.Err, e.Advice
	v.vote = txn.BranchVote{
		Branch: v.branchNo, Vote: vote, Evidence: e.Evidence, Right: e.Right, Reason: e.Reason,
		SQLState: e.SQLState,
	}
	if e.Reason == "" && e.Err != nil {
		v.vote.Reason = e.Err.Error()
	}
}

// castVote gets a branch's vote: a reader votes by plain COMMIT, and a writer by PREPARE.
func (v *voter) castVote(ctx context.Context, id txn.ID) {
	began := time.Now()
	defer func() {
		v.workTime, v.prepareTime = began.Sub(v.firstUsed), time.Since(began)
	}()
	if v.review.Finding == FoundReader {
		v.commitReader(ctx)
		return
	}
	v.prepare(ctx)
}

func (v *voter) abortedError() *AbortedError {
	a := newBranchAbort(v.resource, v.vote.Reason, v.vote.SQLState, v.err)
	a.Cause = cmp.Or(v.cause, a.Cause)
	a.Retryable = a.Retryable || retryable.IsCause(a.Cause)
	return a
}
