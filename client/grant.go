package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/gavel-tx/gavel/client/internal/xa"
	"github.com/gavel-tx/gavel/txn"
)

// At a MySQL or MariaDB database with markers, one branch of a transaction is an ordinary
// transaction. Alone, it needs no coordinator. With other branches, it becomes the delegate:
//
//	PREPARE the others,
//	write its row ─▶ Commit(votes, Delegate) ─▶ grant ─▶ marker, COMMIT ─▶ Commit(votes, its vote)
//	      │ a No               │ no grant                   │ no marker
//	      └────────────────────┴────────────────────────────┴─▶ roll back ─▶ Commit(votes, a No)
//
// The three rules of delegate.go apply. So every ending before the COMMIT is a proven rollback,
// even if the coordinator has sent a grant that was lost. The PostgreSQL delegate of chosen.go
// takes the same steps, with a check in place of the row.

// ordinaryBranch is a branch that has claimed xa.Offer.
type ordinaryBranch interface {
	// TakeName lets deadlock detection find the branch. It reports false if the connection is in
	// use. It fails if the coordinator cannot grant the commit. Calls may be concurrent.
	TakeName(ctx context.Context, g xa.Grant) (isDone bool, err error)
	// WriteRow replaces Prepare. After StandingPrepared the branch is still open, and CommitMarker
	// or Finish follows. Otherwise the branch is rolled back and released.
	WriteRow(ctx context.Context, g xa.Grant) Ending
	// CommitMarker is DelegateBranch.Decide, but its COMMIT outlasts ctx.
	CommitMarker(ctx context.Context, id txn.ID, at txn.Evidence, decision []byte) Ending
}

// offerOrdinary returns the offer for the branch of an entry that is being opened.
func (t *transaction) offerOrdinary(e *branchEntry) xa.Offer {
	s := t.settings
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.registrar.request.Part != "" || s.plan == txn.PlanClassic ||
		cmp.Or(s.delegate, e.resource) != e.resource {
		return xa.Offer{}
	}
	return xa.Offer{IsAlone: !t.mu.registered, Claim: func() bool {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.mu.ordinary = cmp.Or(t.mu.ordinary, e)
		return t.mu.ordinary == e
	}}
}

// nameOrdinaryBranch names the ordinary branch of a registered transaction. It precedes each
// statement and call, because the branch's connection may be in use at the first attempt.
func (t *transaction) nameOrdinaryBranch(ctx context.Context) error {
	t.mu.Lock()
	e := t.mu.ordinary
	isDue := e != nil && e.branch != nil && t.mu.registered && !t.mu.ended
	t.mu.Unlock()
	if !isDue || t.hasNamedOrdinary.Load() {
		return nil
	}
	enlisted, err := t.awaitEnlisted(ctx, e.resource)
	if err != nil {
		return err
	}
	isDone, err := e.branch.(ordinaryBranch).TakeName(ctx,
		xa.Grant{Enlisted: enlisted, Timeout: t.remainingTime()})
	if err != nil {
		return withResource(e.resource, err)
	}
	t.hasNamedOrdinary.CompareAndSwap(false, isDone)
	return nil
}

// findOrdinaryWriter returns the voter that must decide the transaction, or nil.
func (t *transaction) findOrdinaryWriter(writers []*voter) *voter {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, v := range writers {
		if v.branchEntry == t.mu.ordinary {
			return v
		}
	}
	return nil
}

// commitByGrant prepares the other branches, and then commits d with the coordinator's grant.
func (t *transaction) commitByGrant(
	ctx, callCtx context.Context, id txn.ID, d *voter, voters []*voter,
) error {
	others := slices.DeleteFunc(slices.Clone(voters), func(v *voter) bool { return v == d })
	runParallel(voters, func(v *voter) {
		switch {
		case v != d:
			v.castVote(callCtx, id)
		case d.isChosen:
			d.checkChosen(callCtx)
		default:
			t.writeDelegateRow(callCtx, d)
		}
	})
	if d.vote.Vote == txn.VoteNo {
		return t.rollBackByVote(ctx, t.commitRequest(id, voters), d)
	}
	if failed := findNoVoter(others); failed != nil {
		t.rollBackDelegate(ctx, d, failed)
		return t.rollBackByVote(ctx, t.commitRequest(id, voters), failed)
	}
	if !d.isDelegate {
		return t.commitWithoutDelegate(ctx, callCtx, id, d, voters)
	}
	result, err := t.requestGrant(ctx, id, d, others)
	if result.Grant == nil {
		return t.rollBackWithoutGrant(ctx, id, d, result, err)
	}
	d.commitGranted(callCtx, id, result.Grant)
	return t.reportDelegateVote(ctx, id, d, voters)
}

func (t *transaction) writeDelegateRow(ctx context.Context, d *voter) {
	checker := d.branch.(identityChecker)
	checker.SetRegistered(d.registeredAt.Identity)
	d.isDelegate = true
	e := d.branch.(ordinaryBranch).WriteRow(ctx, xa.Grant{Timeout: t.remainingTime(),
		Enlisted: txn.Enlisted{Name: d.name, MayDelegate: d.mayDelegate}})
	if checker.IsAtWrongDatabase() {
		d.cause = txn.CauseIdentity
	}
	if e.Standing != txn.StandingPrepared {
		d.setVote(txn.VoteNo, e)
	}
}

// requestGrant sends the other votes until it gets a grant, an outcome or a final error.
func (t *transaction) requestGrant(
	ctx context.Context, id txn.ID, d *voter, others []*voter,
) (result txn.Result, err error) {
	ctx, endSpan := startSpan(ctx, t.settings.tracer, Span{Kind: SpanDecide})
	defer func() { endSpan(SpanEnd{ID: id, Outcome: result.Outcome, Cause: result.Cause}) }()
	callCtx, cancel := withOutcomeTimeout(ctx,
		min(t.settings.outcomeTimeout(), t.remainingTime()), txn.DefaultWait)
	defer cancel()
	r := t.commitRequest(id, others)
	// A rollback must not wait for the branches, because the delegate is still open.
	r.Delegate, r.Ack = d.branchNo, txn.AckDecided
	for _, v := range others {
		if v.attached != nil {
			r.Attached = append(r.Attached, v.branchNo)
		}
	}
	for try := 0; ; try++ {
		result, err := t.client.decider.Commit(callCtx, r)
		if err == nil && (result.Grant != nil || isFinal(result.Outcome)) {
			return result, nil
		}
		if isLastReply(err) {
			return txn.Result{}, err
		}
		if err := t.client.waitToRetry(ctx, callCtx, try, result, err); err != nil {
			return txn.Result{}, err
		}
	}
}

// rollBackWithoutGrant ends a transaction whose request for the grant has returned an outcome or an
// error.
func (t *transaction) rollBackWithoutGrant(
	ctx context.Context, id txn.ID, d *voter, result txn.Result, err error,
) error {
	discardBranch(ctx, d.branch)
	e := Ending{Reason: "the coordinator did not grant the commit"}
	if err != nil {
		// The error must not match txn.ErrUnknown, because the rollback is certain.
		e.Reason, e.Err = fmt.Sprintf("%s: %v", e.Reason, err), context.Cause(ctx)
		if refusal, ok := errors.AsType[*txn.Refusal](err); ok && isFinalRefusal(err) {
			e.Err = refusal
		} else if ctx.Err() == nil {
			e.SQLState = txn.SerializationFailure
		}
	}
	d.setVote(txn.VoteNo, e)
	rollbackErr := t.rollBackByVote(ctx, t.commitRequest(id, t.voters), d)
	a, ok := outcomeError(result).(*AbortedError)
	if _, isAborted := rollbackErr.(*AbortedError); !ok || !isAborted {
		return rollbackErr
	}
	t.setResult(result)
	a.addVoterDetails(t.voters)
	return a
}

// commitGranted commits the delegate with its marker. A MySQL COMMIT may wait for a backup, and is
// never interrupted. So if ctx ends, a goroutine keeps the connection, and the vote is Unknown.
func (v *voter) commitGranted(ctx context.Context, id txn.ID, g *txn.Grant) {
	if v.isChosen {
		v.commitChosen(ctx, id, g)
		return
	}
	ctx, endSpan := v.startSpan(ctx, SpanCommit)
	waitCtx, cancel := withBranchWait(ctx, context.WithoutCancel(ctx))
	defer cancel()
	ended := make(chan Ending, 1)
	go func() {
		ended <- v.branch.(ordinaryBranch).CommitMarker(ctx, id, g.At,
			txn.AppendDecision(nil, g.Votes))
	}()
	var e Ending
	select {
	case e = <-ended:
	case <-waitCtx.Done():
		e = Ending{Reason: "the COMMIT with the marker is still running", Err: context.Cause(ctx)}
	}
	endSpan(e)
	v.setDelegateVote(e)
}

// checkHiddenCommit replaces a rollback if a statement may have committed a part of the ordinary
// branch. The error has no id, because the coordinator would report a rollback for that id. It
// wraps no other error, so no caller takes it for a failure that may be retried.
func (t *transaction) checkHiddenCommit(err error) error {
	a, isAborted := err.(*AbortedError)
	t.mu.Lock()
	e := t.mu.ordinary
	t.mu.Unlock()
	if !isAborted || e == nil {
		return err
	}
	b, ok := e.branch.(interface{ MayHaveCommitted() bool })
	if !ok || !b.MayHaveCommitted() {
		return err
	}
	result := txn.Result{Outcome: txn.OutcomeHeuristicHazard, Label: t.settings.label,
		Resource: e.resource, Reason: fmt.Sprintf("a statement such as CALL may have committed "+
			"work at %s, and any other database was rolled back: %v", e.resource,
			cmp.Or(a.Err, errors.New(a.Reason)))}
	t.setResult(result)
	return &HeuristicError{Result: result}
}
