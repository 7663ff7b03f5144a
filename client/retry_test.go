package client_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/base/retryable"
	"github.com/gavel-tx/gavel/txn"
)

func TestOnlyTransientCausesAreRetryable(t *testing.T) {
	for cause, want := range map[txn.Cause]bool{
		txn.CausePresumed: true, txn.CauseShutdown: true, txn.CauseVoteUnknown: true,
		txn.CausePrepareLimit: true, txn.CauseOverloaded: true, txn.CauseClientLost: true,
		txn.CauseExpired: false, txn.CauseIdentity: false, txn.CauseVotedNo: false,
	} {
		d := &decider{onCommit: func(_ context.Context, r txn.CommitRequest) (txn.Result, error) {
			return txn.Result{ID: r.ID, Outcome: txn.OutcomeRolledBack, Cause: cause}, nil
		}}
		err := client.New(d).InTx(t.Context(), func(ctx context.Context) error {
			return errors.Join(writer("a").do(ctx), writer("b").do(ctx))
		})
		if wantAborted(t, err).Retryable != want {
			t.Errorf("%s: got %v, want retryable %t", cause, err, want)
		}
	}
}

func TestOnlyTransientErrorsOfALateJoinAreRetryable(t *testing.T) {
	for _, tc := range []struct {
		err   error
		cause txn.Cause
		want  bool
	}{
		{retryable.ErrUnreachable, "", true},
		{&txn.Refusal{Reason: txn.ReasonStandby}, "", true},
		{&txn.Refusal{Reason: txn.ReasonRolledBack}, txn.CausePresumed, true},
		{&txn.Refusal{Reason: txn.ReasonRolledBack}, txn.CauseExpired, false},
		{&txn.Refusal{Reason: txn.ReasonRolledBack}, txn.CauseClient, false},
		{&txn.Refusal{Reason: txn.ReasonNoResource}, "", false},
		{errors.New("invalid certificate"), "", false},
	} {
		for _, isSeenByFunction := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				d := &decider{onOutcome: func(context.Context, txn.ID) (txn.Result, error) {
					return txn.Result{Outcome: txn.OutcomeRolledBack, Cause: tc.cause}, nil
				}}
				d.onBegin = func(_ context.Context, r txn.BeginRequest) (txn.Begun, error) {
					if !r.ID.IsZero() {
						return txn.Begun{}, tc.err
					}
					return d.enlist(r), nil
				}
				err := client.New(d).InTx(t.Context(), func(ctx context.Context) error {
					err := errors.Join(writer("a").do(ctx), writer("b").do(ctx))
					synctest.Wait()
					if err = errors.Join(err, writer("c").do(ctx)); isSeenByFunction {
						synctest.Wait()
						return tc.err
					}
					return err
				})
				if !errors.Is(err, tc.err) || wantAborted(t, err).Retryable != tc.want {
					t.Errorf("%+v: got %v", tc, err)
				}
			})
		}
	}
}

// The error may come from another transaction, whose outcome is unknown.
func TestUnreachableCoordinatorOfTheFunctionIsNotRetryable(t *testing.T) {
	err := client.New(&decider{}).InTx(t.Context(), func(context.Context) error {
		return &client.InDoubtError{Err: retryable.ErrUnreachable}
	})
	if wantAborted(t, err).Retryable {
		t.Errorf("%v is retryable", err)
	}
}
