package pgxtx

import (
	"context"
	"errors"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/txn"
)

// noneAcceptedError ends a transaction without accepted members. It includes the first database
// error of a member, or else an earlier member's timeout, so the client reports a failure. Members
// that only wait for a lock are no failure.
func (r *groupRun) noneAcceptedError() error {
	for _, e := range r.order {
		if a, ok := errors.AsType[*client.AbortedError](e.err); ok && a.SQLState != "" {
			return &groupError{errNoneAccepted, a}
		}
	}
	if a := r.unreported.Swap(nil); a != nil {
		return &groupError{errNoneAccepted, a}
	}
	return noFailure{errNoneAccepted}
}

// recordTimeout keeps the timeout of a blocked member for noneAcceptedError. A member times out in
// the queue, where it has no transaction that could report the failure.
func (g *Group) recordTimeout(r *request, err error) {
	if r.blockedAt == "" {
		return
	}
	a, ok := errors.AsType[*client.AbortedError](err)
	isTimeout := ok && (a.Cause == txn.CauseExpired || errors.Is(a, context.DeadlineExceeded))
	if isTimeout && a.ID.IsZero() { // The coordinator counts the expiry of a transaction.
		g.unreported.Store(&client.AbortedError{Resource: r.blockedAt,
			SQLState: codeLockNotAvailable})
	}
}

// noFailure ends a transaction of the group in which no member has met a database error.
type noFailure struct{ error }

func (e noFailure) Unwrap() error { return e.error }

// NoFailure keeps package client from reporting the statements that the group has cancelled.
func (noFailure) NoFailure() {}

// groupError adds the resource and the SQLSTATE of a member's error to the error of its group.
type groupError struct {
	error
	member *client.AbortedError
}

func (e *groupError) Unwrap() error { return e.error }

// FailedResource returns the resource at which the member has failed.
func (e *groupError) FailedResource() string { return e.member.Resource }

// SQLState returns the code of the member's error.
func (e *groupError) SQLState() string { return e.member.SQLState }
