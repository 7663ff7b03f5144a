package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/gavel-tx/gavel/client/internal/xa"
	"github.com/gavel-tx/gavel/txn"
)

// FailingBranch is implemented by branches that know which of their statements failed without
// asking the database. The error of the transaction then names the resource even if the function
// has replaced the statement's error, or rolled back to a savepoint.
type FailingBranch interface {
	Branch
	// Failure reviews a branch that is about to be rolled back, without sending anything. The
	// finding is FoundFailed if the branch could not have committed. Err wraps the errors of the
	// last failed statement, even if the branch could have continued. SQLState has that statement's
	// code, unless the application has continued. Review or Finish is called next.
	Failure() Review
}

// resourceError is an error about one resource. Its message is the wrapped error's message.
type resourceError struct {
	error
	resource string
}

func (e *resourceError) Unwrap() error { return e.error }

// FailedResource returns the name of the resource. Errors of database objects can have it too.
func (e *resourceError) FailedResource() string { return e.resource }

func withResource(resource string, err error) error { return &resourceError{err, resource} }

// resourceOfError returns the resource that err is about, or "". A refusal by the coordinator takes
// precedence, because it may name a different resource than the branch that received it.
func resourceOfError(err error) string {
	if r, ok := errors.AsType[*txn.Refusal](err); ok && r.Resource != "" {
		return r.Resource
	}
	if e, ok := errors.AsType[interface {
		error
		FailedResource() string
	}](err); ok {
		return e.FailedResource()
	}
	return ""
}

// addFailureDetails adds the failing resource, the SQLSTATE and any advice to e. failure is the
// recorded reason why the transaction could not commit, or nil. It returns the failed branch's
// error, if any.
func (e *AbortedError) addFailureDetails(entries []*branchEntry, failure error) error {
	callErr, _ := errors.AsType[*CallError](failure)
	var review Review
	if e.Resource == "" {
		e.Resource, review = findFailedBranch(entries, e.Err, callErr != nil)
	}
	e.SQLState = cmp.Or(e.SQLState, review.SQLState)
	if code := sqlState(failure); e.SQLState == "" && isConflictState(code) {
		// A barrier or the wait for a pool failed, but the function returned a different error.
		e.SQLState, e.Resource = code, cmp.Or(resourceOfError(failure), e.Resource)
	}
	if errors.Is(failure, xa.ErrOrdinary) && !errors.Is(e.Err, xa.ErrOrdinary) {
		e.Err = errors.Join(e.Err, failure) // The function has replaced the retryable error.
	}
	if callErr != nil {
		// The function may have returned the RPC error, which lacks the SQLSTATE.
		e.SQLState = cmp.Or(e.SQLState, callErr.State)
	}
	switch {
	case review.Advice != "":
		e.appendReason(review.Advice)
	case callErr != nil:
		e.mergeRemoteReason(callErr)
	}
	e.Retryable = isRetryable(e.SQLState, e.Err) && !review.Entangled
	e.addLockLoss(failure)
	if _, isAtResource := failure.(*resourceError); isAtResource && review.Err == nil {
		return failure // The branch could not be opened.
	}
	return review.Err
}

// mergeRemoteReason adds the called process's reason, which has more detail than the RPC error.
func (e *AbortedError) mergeRemoteReason(c *CallError) {
	switch {
	case c.Reason == "" || errors.Is(e.Err, c):
	case c.Err != nil && errors.Is(e.Err, c.Err):
		e.Reason = strings.Replace(e.Err.Error(), c.Err.Error(), c.Reason, 1)
	default:
		e.appendReason(c.Reason)
	}
}

// findFailedBranch finds the branch whose statement failed with err. It falls back to any failed
// branch. If callFailed is true, a branch that blocked the called process also counts. The last
// choice is a conflict after which the function has only rolled back to a savepoint, as ORMs do.
func findFailedBranch(
	entries []*branchEntry, err error, callFailed bool,
) (resource string, review Review) {
	hasFailed := false
	for _, e := range entries {
		b, ok := e.branch.(FailingBranch)
		if !ok {
			continue
		}
		r := b.Failure()
		if hasCommonCause(err, r.Err) {
			return e.resource, r
		}
		if hasFailed {
			continue
		}
		hasFailed = r.Finding == FoundFailed || callFailed && r.Entangled
		if hasFailed || !callFailed && isConflictState(r.SQLState) {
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

// askBranchesForSQLState recovers the SQLSTATE after a handler has replaced the database's error
// with its own. The handler's caller may need the code to decide on a retry. Only branches that do
// not implement FailingBranch are reviewed.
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

// addVoterDetails adds local details to a rollback by the coordinator, which knows only that a vote
// is missing or that the transaction expired.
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

// resourceThatVotedNo returns the resource of the branch that voted No in another process. The vote
// has only a branch number, so the name comes from the coordinator's result r.
func (t *transaction) resourceThatVotedNo(r txn.Result) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, b := range r.Branches {
		if b.Branch == t.mu.vetoingBranch {
			return b.Resource
		}
	}
	return ""
}
