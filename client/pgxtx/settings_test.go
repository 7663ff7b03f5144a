package pgxtx_test

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"
)

// TestSavepointKeepsItsLocalSetting: only a pgx.Tx has Begin, which is a savepoint without gavel
// too. A DB has no Begin, so no separate transaction of the application can share a branch.
func TestSavepointKeepsItsLocalSetting(t *testing.T) {
	bk := newBank(t)
	if _, ok := any(bk.A).(interface {
		Begin(context.Context) (pgx.Tx, error)
	}); ok {
		t.Error("a DB has Begin, so the local settings of its result must end with that result")
	}
	check := func(ctx context.Context, outer pgx.Tx) error {
		err := pgx.BeginFunc(ctx, outer, func(inner pgx.Tx) error {
			_, err := inner.Exec(ctx, `SET LOCAL app.tenant = 'a'`)
			return err
		})
		if err != nil {
			return err
		}
		var tenant string
		if err = outer.QueryRow(ctx, `SHOW app.tenant`).Scan(&tenant); tenant != "a" {
			t.Errorf("the tenant is %q after the savepoint", tenant)
		}
		return err
	}
	err := pgx.BeginFunc(t.Context(), bk.PoolA,
		func(tx pgx.Tx) error { return check(t.Context(), tx) })
	if err != nil {
		t.Errorf("without gavel: %v", err)
	}
	err = bk.Client.InTx(t.Context(), func(ctx context.Context) error {
		tx, err := bk.A.Tx(ctx)
		if err != nil {
			return err
		}
		return check(ctx, tx)
	})
	if err != nil {
		t.Error(err)
	}
}
