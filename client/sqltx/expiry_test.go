//go:build integration || soak

package sqltx_test

import (
	"context"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// TestDefaultTimeoutEndsWaitAtSecondDatabase takes txn.DefaultTimeout, so its cases run at once,
// also those of pgxtx. The server ends an idle reader, and the coordinator two writers.
func TestDefaultTimeoutEndsWaitAtSecondDatabase(t *testing.T) {
	b := newBank(t)
	pool, err := pgxpool.New(t.Context(), banktest.A.DSN("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	defer pool.Close()
	viaPgx := pgxtx.New("bank_a", pool)
	holder, err := b.SQLPools[1].Begin()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { rig.Must(t, holder.Rollback()) })
	if _, err := holder.Exec(credit, 1); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), txn.DefaultTimeout+testmain.Timeout)
	defer cancel()
	var all sync.WaitGroup
	for name, first := range map[string]func(context.Context) error{
		"a queued write": func(ctx context.Context) error { return viaPgx.Queue(ctx, debit, 30) },
		"a reader of pgxtx": func(ctx context.Context) error {
			return viaPgx.QueryRow(ctx, `SELECT 1`).Scan(new(int))
		},
		"a reader of sqltx": func(ctx context.Context) error {
			return b.SQLA.QueryRowContext(ctx, `SELECT 1`).Scan(new(int))
		},
	} {
		all.Go(func() {
			err := b.Client.InTx(ctx, func(ctx context.Context) error {
				if err := first(ctx); err != nil {
					return err
				}
				_, err := b.SQLB.ExecContext(ctx, credit, 30)
				return err
			})
			t.Logf("after %s: %v", name, err)
			if err == nil || ctx.Err() != nil || !strings.Contains(err.Error(), "bank_b") ||
				!strings.Contains(err.Error(), "its client.Timeout") {
				t.Errorf("after %s, the timeout did not end the wait at bank_b", name)
			}
		})
	}
	all.Wait()
}
