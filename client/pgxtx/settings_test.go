package pgxtx_test

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"
)

// TestSavepointKeepsItsLocalSetting: Begin of a pgx.Tx is a savepoint without gavel too.
func TestSavepointKeepsItsLocalSetting(t *testing.T) {
	bk := newBank(t)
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
