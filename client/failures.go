package client

import (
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

// databaseFailure returns the failure to report, or zero if no database error has caused e. The
// coordinator counts its own refusals.
func (e *AbortedError) databaseFailure(ctx context.Context) txn.Failure {
	if e.Resource == "" || txn.ReasonOf(e.Err) != "" || errors.Is(ctx.Err(), context.Canceled) {
		return txn.Failure{}
	}
	return txn.Failure{Resource: e.Resource, SQLState: e.SQLState, Count: 1}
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

// reportFailure reports f, unless f is zero.
func (c *Client) reportFailure(ctx context.Context, f txn.Failure) {
	if f.Count > 0 {
		now := time.Now()
		c.lastFailure.Store(&now)
		c.report(ctx, txn.FailureReport{Failures: []txn.Failure{f}})
	}
}

// reportPartFailure reports a database error in a called process, unless the caller may retry. The
// caller rolls the transaction back, and does not report the error.
func (t *transaction) reportPartFailure(ctx context.Context, a *AbortedError) {
	if f := a.databaseFailure(ctx); !a.Retryable {
		f.Begun = f.Count
		t.client.reportFailure(ctx, f)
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
