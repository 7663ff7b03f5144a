package client

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/internal/base/retryable"
	"github.com/gavel-tx/gavel/txn"
)

// TakePart joins a transaction that another process has begun and will end. It calls fn with a
// context that carries the transaction, then prepares fn's work. Return the votes to that other
// process, which passes them to [Call.Done]. They cover the branches of fn, and the branches of
// calls that fn made to further processes. Parts of a transaction never share a branch, even at one
// database: they are separate sessions, which wait for each other's locks and do not see each
// other's changes.
//
// If fn returns an error or panics, if ctx ends, or if a branch cannot be prepared, the transaction
// cannot commit. The sessions are rolled back, and TakePart returns fn's error or else the cause.
// The votes that come with an error also say No; if they are lost, the other process must still
// make the transaction roll back. TakePart decides nothing. Prepared branches are durable when it
// returns, and belong to the coordinator. A MariaDB branch keeps its connection until the decision,
// which a goroutine awaits.
//
// Remaining is how long the transaction can still commit, and limits fn's context; zero means that
// it is not known. TakePart returns an error if the transaction has ended, is being committed, or
// is unknown to the coordinator. An InTx of the same Client within fn joins the transaction. The
// Client's defaults for Isolation, ReadOnly and GlobalIsolation apply; a GlobalIsolation above
// ReadCommitted is rejected.
func (c *Client) TakePart(
	ctx context.Context, id txn.ID, remaining time.Duration, fn func(context.Context) error,
) (votes []txn.BranchVote, result error) {
	result = errPanicked
	ctx, endSpan := startSpan(ctx, c.defaults.tracer, Span{Kind: SpanPart})
	defer func() { endSpan(partSpanEnd(id, result)) }()
	t := newPart(ctx, c, id, remaining)
	defer t.registrar.close()
	fnCtx, cancel := t.newContext(ctx)
	defer cancel()
	returned := false
	defer func() {
		// After a panic or runtime.Goexit, roll back before the stack unwinds further.
		if !returned {
			entries, _ := t.markEnded()
			rollBackBranches(ctx, entries)
		}
	}()
	err := t.settings.validatePart()
	if err == nil {
		err = fn(fnCtx)
	}
	returned = true
	return t.finishPart(ctx, context.Cause(fnCtx), err)
}

// newPart returns the local state for joining a transaction that is already registered.
func newPart(
	ctx context.Context, c *Client, id txn.ID, remaining time.Duration,
) *transaction {
	t := &transaction{
		client: c,
		settings: settings{
			timeout: remaining, level: c.defaults.level, readOnly: c.defaults.readOnly,
			global: c.defaults.global, tracer: c.defaults.tracer,
		},
		registrar:      newRegistrar(ctx, c.decider, txn.BeginRequest{ID: id, Part: rand.Text()}),
		poolTimeout:    newPoolTimeout(),
		poolUser:       c.poolGate.NewUser(nil, remaining),
		inheritedLocks: LockTokens(ctx),
		endReaders:     func() {},
	}
	t.registrar.joinExisting(id, remaining)
	t.mu.registered, t.mu.needsCoordinator, t.mu.foreignWork = true, true, 1
	return t
}

func (s settings) validatePart() error {
	if s.global.isSerializable() {
		return errSerializableCall
	}
	if s.global.hasSnapshots() {
		return fmt.Errorf("%w: a called process cannot share snapshots with its caller; give its "+
			"Client GlobalIsolation(%q), or none", ErrOption, ReadCommitted)
	}
	return s.validateGlobalIsolation()
}

// rollBackBranches rolls the branches back in parallel, even if ctx has ended.
func rollBackBranches(ctx context.Context, entries []*branchEntry) {
	cleanupCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), gracePeriod)
	defer cancel()
	runParallel(entries, func(e *branchEntry) { e.branch.Finish(cleanupCtx, false) })
}

// finishPart ends a part after its function has returned:
//
//	function     branches            vote
//	error        any                 roll back: No
//	nil          one has failed      roll back: No
//	nil          all can commit      readers commit, writers prepare, all at once
//
// A part never commits in one phase, because only the originating process knows all writers.
func (t *transaction) finishPart(
	ctx context.Context, ctxErr, fnErr error,
) ([]txn.BranchVote, error) {
	entries, failure := t.markEnded()
	if ctxErr != nil { // The request's context may carry the transaction's deadline too.
		markCancelled(entries)
	}
	cause := failure
	switch {
	case fnErr != nil:
		a := newAbortedError(txn.CauseClient, fnErr)
		t.setBranchError(a.addFailureDetails(entries, failure), ctxErr)
		a.addContextCause(ctxErr)
		if a.SQLState == "" && ctxErr == nil {
			a.SQLState = askBranchesForSQLState(ctx, entries)
		}
		return t.rollBackAndVoteNo(ctx, entries, a), fnErr
	case ctxErr != nil:
		cause = fmt.Errorf("client: the context ended before the work was done: %w", ctxErr)
	}
	if cause != nil {
		a := newAbortedError(txn.CauseClient, cause)
		t.setBranchError(a.addFailureDetails(entries, failure), ctxErr)
		return t.abortPart(ctx, entries, a)
	}
	callCtx, cancel := withGracePeriod(ctx, t.settings.effectiveTimeout())
	defer cancel()
	voters := newVoters(entries)
	if a := reviewBranches(callCtx, voters); a != nil {
		return t.abortPart(ctx, entries, a)
	}
	votes, _ := t.remoteVotes()
	begun, err := t.registrar.wait(callCtx)
	if err == nil {
		err = assignNames(voters, begun)
	}
	if err == nil {
		if t.settings.global.hasBarriers() {
			prepareReadersToo(voters) // The caller may have written.
		}
		err = t.reserveSlots(callCtx, begun, listPartWriters(voters))
	}
	if err != nil {
		return t.abortPart(ctx, entries, t.newRefusedAbort(err))
	}
	defer detachVoters(voters)
	runParallel(voters, func(v *voter) { v.castVote(callCtx, begun.ID) })
	t.finishInBackground(ctx, takeAttachments(voters))
	votes = slices.Clone(votes)
	for _, v := range voters {
		if v.vote.Vote == txn.VoteNo {
			a := v.abortedError()
			_ = t.annotateDeadlock(a)
			v.vote.Reason, v.vote.SQLState = a.describe(), a.SQLState
		}
		votes = append(votes, v.vote)
	}
	for _, v := range voters {
		if v.vote.Vote == txn.VoteNo {
			t.reportPartFailure(ctx, v.abortedError())
			return votes, t.partError(newBranchAbort("", v.vote.Reason, v.vote.SQLState, v.err))
		}
	}
	return votes, nil
}

// listPartWriters returns the voters that a part prepares, even at a chosen delegate.
func listPartWriters(voters []*voter) []*voter {
	_, writers := splitReadersWriters(voters)
	for _, v := range writers {
		v.setWhyPrepared("it belongs to a called service")
	}
	return writers
}

// abortPart ends a part that cannot commit.
func (t *transaction) abortPart(
	ctx context.Context, entries []*branchEntry, a *AbortedError,
) ([]txn.BranchVote, error) {
	return t.rollBackAndVoteNo(ctx, entries, a), t.partError(a)
}

// rollBackAndVoteNo rolls the sessions back, and votes No for every branch of this part: nothing
// else could ever prepare them.
func (t *transaction) rollBackAndVoteNo(
	ctx context.Context, entries []*branchEntry, a *AbortedError,
) []txn.BranchVote {
	_ = t.annotateDeadlock(a)
	t.reportPartFailure(ctx, a)
	rollBackBranches(ctx, entries)
	callCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), notifyTimeout)
	defer cancel()
	begun, _ := t.registrar.wait(callCtx)
	if a.Retryable && !retryable.IsState(a.SQLState) {
		// Only the SQLSTATE of a vote makes the caller retry, and a refused branch has no number.
		a.SQLState = txn.SerializationFailure
		if len(begun.Branches) == 0 {
			begun.Branches = []txn.Enlisted{{Branch: txn.MaxBranches}}
		}
	}
	votes := make([]txn.BranchVote, len(begun.Branches))
	for i, b := range begun.Branches {
		votes[i] = txn.BranchVote{
			Branch: b.Branch, Vote: txn.VoteNo, Reason: a.describe(), SQLState: a.SQLState,
		}
	}
	return votes
}

// partError reports that this part cannot commit. It is not an AbortedError, because this process
// does not know the outcome of the whole transaction.
func (t *transaction) partError(a *AbortedError) error {
	return &CallError{
		Reason: fmt.Sprintf("this part of transaction %s cannot commit: %s",
			t.registrar.txID(), a.describe()),
		State: a.SQLState, Err: &messageError{a.Err, a.describe()},
	}
}

// messageError wraps an error and replaces its message.
type messageError struct {
	error
	message string
}

func (e *messageError) Error() string { return e.message }

func (e *messageError) Unwrap() error { return e.error }

// describe returns the reason, prefixed with the resource.
func (e *AbortedError) describe() string {
	reason := e.Reason
	if reason == "" && e.Err != nil {
		reason = e.Err.Error()
	}
	if e.Resource != "" {
		return e.Resource + ": " + reason
	}
	return reason
}
