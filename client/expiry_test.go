package client_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/txn"
)

func (db *database) HasWritten() bool { return db.review.Finding == client.FoundWriter }

func TestContextEndsOnceTransactionCanOnlyRollBack(t *testing.T) {
	const deadline, never = 2 * time.Minute, time.Hour
	for name, c := range map[string]struct {
		databases []*database
		key       string
		failure   error
		want      time.Duration
	}{
		"two writers":  {[]*database{writer("a"), writer("b")}, "", nil, deadline},
		"a key":        {[]*database{writer("a")}, "k", nil, deadline},
		"one database": {[]*database{writer("a")}, "", nil, never},
		"one writer":   {[]*database{reader("a"), writer("b")}, "", nil, never},
		"a failure": {[]*database{reader("a"), writer("b")}, "", errors.New("lost"),
			txn.DefaultTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := &decider{}
				d.onBegin = func(_ context.Context, r txn.BeginRequest) (txn.Begun, error) {
					begun := d.enlist(r)
					begun.Timeout = deadline
					return begun, nil
				}
				start := time.Now()
				err := client.New(d).InTx(t.Context(), func(ctx context.Context) error {
					for _, db := range c.databases {
						if err := db.do(ctx); err != nil {
							return err
						}
					}
					client.Fail(ctx, c.failure)
					select {
					case <-ctx.Done():
					case <-time.After(never):
					}
					return ctx.Err()
				}, client.IdempotencyKey(c.key, nil))
				if got := time.Since(start); got != c.want || (err == nil) != (got == never) {
					t.Fatalf("the function ran for %v, want %v: %v", got, c.want, err)
				}
				if err != nil && (!errors.Is(err, context.DeadlineExceeded) ||
					!strings.Contains(err.Error(), c.want.String()+", its client.Timeout") ||
					wantAborted(t, err).Cause != txn.CauseExpired) {
					t.Errorf("the error does not name the limit: %v", err)
				}
			})
		})
	}
}
