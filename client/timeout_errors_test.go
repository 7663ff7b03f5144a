package client_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/txn"
)

// TestLimitsNameTheirOption: who meets a limit learns which, how much it was, and what sets it.
func TestLimitsNameTheirOption(t *testing.T) {
	slowly := func(ctx context.Context) error {
		<-ctx.Done()
		return fmt.Errorf("timeout: %w", ctx.Err())
	}
	silent := &decider{
		onCommit: func(ctx context.Context, _ txn.CommitRequest) (txn.Result, error) {
			<-ctx.Done()
			return txn.Result{}, ctx.Err()
		}}
	for name, tc := range map[string]struct {
		d    *decider
		fn   func(context.Context) error
		opt  client.Option
		is   error
		says []string
	}{
		"a statement meets the timeout": {&decider{}, slowly, client.Timeout(2 * time.Second),
			context.DeadlineExceeded, []string{"longer than 2s", "client.Timeout"}},
		"the function does not look": {&decider{}, func(ctx context.Context) error {
			<-ctx.Done()
			return nil
		}, client.Timeout(2 * time.Second), context.DeadlineExceeded,
			[]string{"longer than 2s", "client.Timeout"}},
		"the coordinator does not answer": {silent, transfer(), client.AskFor(time.Second),
			client.ErrInDoubt, []string{"within 1s", "client.AskFor"}},
		"a deadlock": {&decider{}, func(context.Context) error { return state("40P01") },
			client.Retry(0), state("40P01"), []string{"if it is repeated", "client.Retry"}},
		"deadlocks": {&decider{}, func(context.Context) error { return state("40P01") },
			client.Retry(2), state("40P01"), []string{"after 3 tries", "client.Retry"}},
		"too many branches": {&decider{}, func(ctx context.Context) error {
			for i := range txn.MaxBranches + 1 {
				if err := writer(fmt.Sprint("r", i)).do(ctx); err != nil {
					return err
				}
			}
			return nil
		}, client.Retry(0), nil, []string{"64", "txn.MaxBranches"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				err := client.New(tc.d).InTx(t.Context(), tc.fn, tc.opt)
				if tc.is != nil && !errors.Is(err, tc.is) {
					t.Errorf("not %v: %v", tc.is, err)
				}
				for _, s := range tc.says {
					if err == nil || !strings.Contains(err.Error(), s) {
						t.Errorf("%q is missing in: %v", s, err)
					}
				}
			})
		})
	}
}

// TestEndOfCallersContextIsNoTimeout: the limit was not the transaction's.
func TestEndOfCallersContextIsNoTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := client.New(&decider{}).InTx(ctx, func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		}, client.Timeout(time.Minute))
		if wantAborted(t, err); strings.Contains(err.Error(), "client.Timeout") {
			t.Error(err)
		}
	})
}

// TestBeginKnowsTheDeadline: a coordinator that waits for a database says so before the caller goes
// away.
func TestBeginKnowsTheDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &decider{onBegin: func(ctx context.Context, _ txn.BeginRequest) (txn.Begun, error) {
			patience := 10 * time.Second
			if deadline, ok := ctx.Deadline(); ok {
				patience = time.Until(deadline) / 2
			}
			select {
			case <-time.After(patience):
			case <-ctx.Done():
			}
			return txn.Begun{}, txn.Refusef(txn.ReasonNotReady, "", "b cannot take part")
		}}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		err := client.New(d).InTx(ctx, transfer())
		if txn.ReasonOf(err) != txn.ReasonNotReady {
			t.Error(err)
		}
	})
}

func TestUnavailableResourceIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &decider{onBegin: func(context.Context, txn.BeginRequest) (txn.Begun, error) {
			return txn.Begun{}, txn.Refusef(txn.ReasonNotReady, "", "b cannot take part")
		}}
		askForID := func(ctx context.Context) error {
			_, err := client.IDFrom(ctx)
			return err
		}
		for _, fn := range []func(context.Context) error{transfer(), askForID} {
			err := client.New(d).InTx(t.Context(), fn, client.Retry(1))
			if a, ok := errors.AsType[*client.AbortedError](err); !ok || a.Tries != 2 {
				t.Errorf("want two tries: %v", err)
			}
		}
	})
}
