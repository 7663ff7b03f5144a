package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/txn"
)

// FailingBranch is implemented by branches that know which of their statements failed without
// asking the database. The error of the transaction then names the resource even if the function
// has wrapped the statement's error in other words, or rolled back to a savepoint.
type FailingBranch interface {
	Branch
	// Failure returns a Review of a branch that is rolled back anyway, and sends nothing. Its
	// finding is FoundFailed if the branch could only roll back. Err wraps the errors of the last
	// statement that failed, even if the branch could have continued after it. Review or Finish
	// follow.
	Failure() Review
}

// resourceError is an error about one resource. It prints as the error that it wraps.
type resourceError struct {
	error
	resource string
}

func (e *resourceError) Unwrap() error { return e.error }

func withResource(resource string, err error) error { return &resourceError{err, resource} }

// resourceOfError names the resource that an error is about, if the error knows. The resource that
// the coordinator has refused may differ from the one whose branch received the error.
func resourceOfError(err error) string {
	if r, ok := errors.AsType[*txn.Refusal](err); ok && r.Resource != "" {
		return r.Resource
	}
	if e, ok := errors.AsType[*resourceError](err); ok {
		return e.resource
	}
	return ""
}

// addFailureDetails adds to the error of a transaction that rolls back where its reason lies, and
// what is known there beyond the error. Failure is why the transaction could not have committed, if
// it is known.
func (e *AbortedError) addFailureDetails(entries []*branchEntry, failure error) {
	callErr, _ := errors.AsType[*CallError](failure)
	var review Review
	if e.Resource == "" {
		e.Resource, review = findFailedBranch(entries, e.Err, callErr != nil)
	}
	e.SQLState = cmp.Or(e.SQLState, review.SQLState)
	if _, ok := errors.AsType[isolationError](failure); ok && e.SQLState == "" {
		// The function has put the error of a barrier into other words.
		e.SQLState, e.Resource = txn.SerializationFailure, resourceOfError(failure)
	}
	if callErr != nil {
		// The error of the call itself, which the function may have returned, does not carry it.
		e.SQLState = cmp.Or(e.SQLState, callErr.State)
	}
	switch {
	case review.Advice != "":
		e.appendReason(review.Advice)
	case callErr != nil:
		e.mergeRemoteReason(callErr)
	}
	e.Retryable = isRetryableState(e.SQLState) && !review.Entangled
	e.addLockLoss(failure)
}

// mergeRemoteReason adds the reason that the called process gave, which is more than the error of
// the call holds.
func (e *AbortedError) mergeRemoteReason(c *CallError) {
	switch {
	case c.Reason == "" || errors.Is(e.Err, c):
	case c.Err != nil && errors.Is(e.Err, c.Err):
		e.Reason = strings.Replace(e.Err.Error(), c.Err.Error(), c.Reason, 1)
	default:
		e.appendReason(c.Reason)
	}
}

// findFailedBranch finds the branch whose statement has failed with err. If there is none, one that
// has failed at all kept the transaction from committing, whatever its function made of it; and
// where a call has failed, one that has held up the called process.
func findFailedBranch(
	entries []*branchEntry, err error, callFailed bool,
) (resource string, review Review) {
	for _, e := range entries {
		b, ok := e.branch.(FailingBranch)
		if !ok {
			continue
		}
		r := b.Failure()
		if hasCommonCause(err, r.Err) {
			return e.resource, r
		}
		if resource == "" && (r.Finding == FoundFailed || callFailed && r.Entangled) {
			resource, review = e.resource, r
		}
	}
	return resource, review
}

// hasCommonCause reports whether err wraps other, or one of the errors that other wraps.
func hasCommonCause(err, other error) bool {
	if other == nil {
		return false
	}
	if errors.Is(err, other) {
		return true
	}
	switch other := other.(type) {
	case interface{ Unwrap() error }:
		return hasCommonCause(err, other.Unwrap())
	case interface{ Unwrap() []error }:
		return slices.ContainsFunc(other.Unwrap(), func(e error) bool {
			return hasCommonCause(err, e)
		})
	}
	return false
}

// askBranchesForSQLState returns the database's code for a function's error, which a handler has
// often replaced by a text for its callers. They may need the code to decide on a retry. It reviews
// only the branches that are no FailingBranch.
func askBranchesForSQLState(ctx context.Context, entries []*branchEntry) string {
	callCtx, cancel := context.WithTimeout(ctx, notifyTimeout)
	defer cancel()
	toReview := slices.DeleteFunc(slices.Clone(entries), func(e *branchEntry) bool {
		_, ok := e.branch.(FailingBranch)
		return ok
	})
	if a := reviewBranches(callCtx, newVoters(toReview)); a != nil {
		return a.SQLState
	}
	return ""
}

// addVoterDetails adds what this process knows to a rollback by the coordinator, which knows only
// that no vote came, or that all of it took too long.
func (e *AbortedError) addVoterDetails(voters []*voter) {
	if e.Err != nil {
		return
	}
	expired := e.Cause == txn.CauseExpired && e.Resource == ""
	i := slices.IndexFunc(voters, func(v *voter) bool {
		return v.vote.Vote == txn.VoteUnknown &&
			(v.resource == e.Resource || expired && v.err != nil)
	})
	if i < 0 && expired {
		i = slices.IndexFunc(voters, func(v *voter) bool { return v.advice != "" })
	}
	if i < 0 {
		return
	}
	v := voters[i]
	e.Resource, e.Err = v.resource, v.err
	e.SQLState = cmp.Or(e.SQLState, v.vote.SQLState)
	if v.advice != "" {
		e.appendReason(v.advice)
	}
}

// resourceThatVotedNo is the resource of the branch that voted No in another process: its vote has
// only a number, and the coordinator, which has just rolled the transaction back, knows the name.
func (t *transaction) resourceThatVotedNo(r txn.Result) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, b := range r.Branches {
		if b.Branch == t.mu.votedNoBranch {
			return b.Resource
		}
	}
	return ""
}
