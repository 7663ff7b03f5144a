package pgxtx

import (
	"context"
	"errors"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/txn"
)

// noneAcceptedError ends a transaction without accepted members. It includes the first database
// error of a member, so the client reports a failure. Members that only wait for a lock are no
// failure.
func (r *groupRun) noneAcceptedError() error {
	for _, e := range r.order {
		if a, ok := errors.AsType[*client.AbortedError](e.err); ok && a.SQLState != "" {
			return &groupError{errNoneAccepted, a}
		}
	}
	return noFailure{errNoneAccepted}
}

// addDeferralHint names the cure if a statement has violated a constraint that could be deferred.
func (g *Group) addDeferralHint(f *failure) {
	db := f.statement.db
	e, ok := errors.AsType[*pgconn.PgError](f.err)
	if !ok || e.Hint != "" || len(listConstraintModes(g.cfg.Setup[db.resource])) > 0 {
		return
	}
	// The catalog quotes names where SQL needs that, and the error never does.
	normalize := func(names string) string { return strings.ReplaceAll(", "+names+", ", `"`, "") }
	name := e.SchemaName + "." + e.ConstraintName
	if strings.Contains(normalize(g.catalogs[db].Immediate), normalize(name)) {
		e.Hint = "to check it after the last statement, make it INITIALLY DEFERRED or, in Go, " +
			"add SET CONSTRAINTS ALL DEFERRED to GroupConfig.Setup"
	}
}

// reportTimeout reports a blocked member that has timed out while the group committed nothing. A
// member times out in the queue, where no transaction reports the failure.
func (g *Group) reportTimeout(r *request, commitsBefore uint64, err error) {
	a, ok := errors.AsType[*client.AbortedError](err)
	if !ok || r.blockedAt == "" || !a.ID.IsZero() || g.commits.Load() != commitsBefore {
		return
	}
	if a.Cause == txn.CauseExpired || errors.Is(a, context.DeadlineExceeded) {
		g.client.ReportFailure(context.WithoutCancel(r.ctx),
			txn.Failure{Resource: r.blockedAt, SQLState: codeLockNotAvailable, Count: 1})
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
