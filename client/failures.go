package client

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// FailureReporter is implemented by Deciders that count database errors for the health verdict. The
// coordinator cannot see these errors, because statements run on the application's connections.
type FailureReporter interface {
	// ReportFailures counts a report, now or later. It must not wait for the network, and may drop
	// the report. Calls may be concurrent.
	ReportFailures(ctx context.Context, r txn.FailureReport) error
}

// localCommitPeriod is how long after a failure the client reports commits without the coordinator.
const localCommitPeriod = time.Minute

// ownRollbackReason is the reason of a rollback that no database error has caused.
const ownRollbackReason = "the client rolled back"

// sqlStateViolation is the generic SQLSTATE of a violated constraint.
const sqlStateViolation = "23000"

// isOwnRollback reports whether a branch has failed at the application's request, for example
// because a statement did not affect the required number of rows.
func isOwnRollback(err error) bool {
	var own interface{ OwnRollback() }
	return errors.As(err, &own)
}

// isNoFailure reports whether err ends a transaction whose failed statements must not be reported.
// A group returns such an error after it has cancelled statements that waited for a lock.
func isNoFailure(err error) bool {
	var harmless interface{ NoFailure() }
	return errors.As(err, &harmless)
}

// cancelledError marks a statement that the function has cancelled, as an errgroup does.
type cancelledError struct{ error }

// OwnRollback marks the error for isOwnRollback.
func (cancelledError) OwnRollback() {}

// setBranchError keeps err for databaseFailure. ctxErr is the error of the function's context.
func (t *transaction) setBranchError(err, ctxErr error) {
	if ctxErr == nil && errors.Is(err, context.Canceled) {
		err = cancelledError{err}
	}
	t.branchErr = err
}

// databaseFailure returns the failure to report, or zero if no database error has caused a. The
// coordinator counts its own refusals.
func (t *transaction) databaseFailure(ctx context.Context, a *AbortedError) txn.Failure {
	f := txn.Failure{Resource: cmp.Or(a.Resource, resourceOfError(t.branchErr)),
		SQLState: cmp.Or(a.SQLState, sqlState(t.branchErr)), Count: 1}
	err := errors.Join(a.Err, t.branchErr)
	if f.Resource == "" || f.SQLState == "" && isOwnRollback(err) || txn.ReasonOf(err) != "" ||
		isNoFailure(a.Err) || errors.Is(ctx.Err(), context.Canceled) {
		return txn.Failure{}
	}
	return f
}

// rollbackReason omits the database's message, which may contain the application's data.
func rollbackReason(f txn.Failure) string {
	switch {
	case f.Count == 0:
		return ownRollbackReason
	case f.SQLState == "":
		return f.Resource + " failed without a SQLSTATE"
	}
	return f.Resource + " failed with SQLSTATE " + f.SQLState
}

// setUnreported keeps f for InTx. r is the coordinator's response to the rollback, if any.
func (t *transaction) setUnreported(f txn.Failure, r txn.Result) {
	switch r.Cause {
	case txn.CauseClient, txn.CauseVotedNo:
		f.Begun = f.Count
	case txn.CauseNone:
	default:
		return // The coordinator has already counted a failure, such as the expiry.
	}
	t.unreported = f
}

// recordConflict keeps a conflict in a vote for InTx. The coordinator does not count such a vote as
// a failure, because it cannot know whether the client retries.
func (t *transaction) recordConflict(ctx context.Context, a *AbortedError, r txn.Result) {
	if r.Cause == txn.CauseVotedNo && r.SQLState == txn.SerializationFailure {
		t.setUnreported(t.databaseFailure(ctx, a), r)
	}
}

// ReportFailure counts f in the coordinator's health verdict. It is for database objects whose work
// fails outside a transaction; InTx reports its own failures. ReportFailure does not wait for the
// network, and the report may be lost. It does nothing if f.Count is 0, or if the Decider does not
// implement [FailureReporter]. The coordinator ignores an unknown resource.
//
// f.SQLState must be empty or five characters of [0-9A-Z], and f.Begun must be at most f.Count.
// Otherwise a remote coordinator rejects f, together with the other reports in its batch.
func (c *Client) ReportFailure(ctx context.Context, f txn.Failure) {
	if f.Count > 0 {
		now := time.Now()
		c.lastFailure.Store(&now)
		c.report(ctx, txn.FailureReport{Failures: []txn.Failure{f}})
	}
}

// reportPartFailure reports a database error in a called process, unless the caller may retry. The
// caller rolls the transaction back, and does not report the error.
func (t *transaction) reportPartFailure(ctx context.Context, a *AbortedError) {
	if f := t.databaseFailure(ctx, a); !a.Retryable {
		f.Begun = f.Count
		t.client.ReportFailure(ctx, f)
	}
}

// reportLocalCommit lets the coordinator compare recent failures with commits that it cannot see.
func (c *Client) reportLocalCommit(ctx context.Context) {
	if at := c.lastFailure.Load(); at != nil && time.Since(*at) < localCommitPeriod {
		c.report(ctx, txn.FailureReport{LocalCommits: 1})
	}
}

func (c *Client) report(ctx context.Context, r txn.FailureReport) {
	if d, ok := c.decider.(FailureReporter); ok {
		// A lost report must not change the result of the transaction.
		_ = d.ReportFailures(ctx, r)
	}
}
