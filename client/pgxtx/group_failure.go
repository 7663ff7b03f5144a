package pgxtx

import (
	"errors"

	"github.com/gavel-tx/gavel/client"
)

// noneAcceptedError ends a transaction without accepted members. It includes the first database
// error of a member, so the client reports a failure instead of an application's rollback.
func (r *groupRun) noneAcceptedError() error {
	for _, e := range r.order {
		if a, ok := errors.AsType[*client.AbortedError](e.err); ok && a.SQLState != "" {
			return &groupError{errNoneAccepted, a}
		}
	}
	return errNoneAccepted
}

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
