package client_test

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/txn"
)

// reportRecorder is a decider that keeps the reports, and the reason of the last rollback.
type reportRecorder struct {
	decider

	total  txn.FailureReport
	reason string
	cause  txn.Cause
}

func (d *reportRecorder) ReportFailures(_ context.Context, r txn.FailureReport) error {
	d.total.Failures = append(d.total.Failures, r.Failures...)
	d.total.LocalCommits += r.LocalCommits
	return nil
}

func (d *reportRecorder) Rollback(_ context.Context, _ txn.ID, reason string) (txn.Result, error) {
	d.reason = reason
	return txn.Result{Outcome: txn.OutcomeRolledBack, Cause: cmp.Or(d.cause, txn.CauseClient)}, nil
}

// failAtB uses the databases, and then fails to open a branch at b.
func failAtB(err error, dbs ...*database) func(context.Context) error {
	return func(ctx context.Context) error {
		before := all(dbs...)(ctx)
		_, failed := client.Join(ctx, "b",
			func(context.Context, client.OpenOptions) (client.Branch, error) { return nil, err })
		return errors.Join(before, failed)
	}
}

func TestOnlyDatabaseErrorsAreReported(t *testing.T) {
	once := func(code string, begun uint32) []txn.Failure {
		return []txn.Failure{{Resource: "b", SQLState: code, Count: 1, Begun: begun}}
	}
	votesNo := writer("b")
	votesNo.prepared = client.Ending{Standing: txn.StandingRolledBack, SQLState: "53200"}
	conflicts := writer("b")
	conflicts.prepared = client.Ending{Standing: txn.StandingRolledBack, SQLState: "40001"}
	for name, c := range map[string]struct {
		fn     func(context.Context) error
		cause  txn.Cause
		want   []txn.Failure
		reason string
	}{
		"first database": {fn: failAtB(state("42501")), want: once("42501", 0)},
		"second database": {fn: failAtB(state("42501"), writer("a")), want: once("42501", 1),
			reason: "b failed with SQLSTATE 42501"},
		"last of three attempts": {fn: failAtB(state("40001")), want: once("40001", 0)},
		"no connection":          {fn: failAtB(errors.New("secret")), want: once("", 0)},
		"expired": {fn: failAtB(errors.New("secret"), writer("a")), cause: txn.CauseExpired,
			reason: "b failed without a SQLSTATE"},
		"refusal": {fn: failAtB(txn.Refusef(txn.ReasonOverloaded, "", "busy"))},
		"vote":    {fn: all(writer("a"), votesNo)},
		"replaced error": {fn: func(ctx context.Context) error {
			return errors.New(failAtB(state("28P01"))(ctx).Error())
		}, want: once("28P01", 0)},
		"last conflict in a vote": {fn: all(writer("a"), conflicts), want: once("40001", 1)},
		"own error": {fn: func(ctx context.Context) error {
			return errors.Join(all(writer("a"), writer("b"))(ctx), errPoor)
		}, reason: "the client rolled back"},
	} {
		d := &reportRecorder{cause: c.cause}
		g := client.New(d, client.Retry(2))
		_ = wantAborted(t, g.InTx(t.Context(), c.fn))
		if err := g.InTx(t.Context(), all(writer("a"))); err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(d.total.Failures, c.want) || d.reason != c.reason ||
			int(d.total.LocalCommits) != len(c.want) {
			t.Errorf("%s: %+v, %q", name, d.total, d.reason)
		}
	}
}

func TestPartReportsErrorsThatAreNotRetried(t *testing.T) {
	d := &reportRecorder{}
	for _, code := range []state{"40001", "42501"} {
		if _, err := client.New(d).TakePart(t.Context(), firstID(), 0, failAtB(code)); err == nil {
			t.Fatal("the part has succeeded")
		}
	}
	want := []txn.Failure{{Resource: "b", SQLState: "42501", Count: 1, Begun: 1}}
	if !slices.Equal(d.total.Failures, want) {
		t.Errorf("%+v", d.total)
	}
}

func TestErrorTextHasTheReasonCode(t *testing.T) {
	for want, err := range map[string]*client.AbortedError{
		"(TRANSACTION_EXPIRED)": {Cause: txn.CauseExpired, Reason: "too late"},
		"(OVERLOADED)": {Cause: txn.CauseClient,
			Err: txn.Refusef(txn.ReasonOverloaded, "", "x")},
	} {
		if !strings.HasSuffix(err.Error(), want) {
			t.Error(err)
		}
	}
}
