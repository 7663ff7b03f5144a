//go:build integration || soak

package libraries_test

import (
	"context"
	"errors"
	"testing"

	"entgo.io/ent/dialect"
	entsql "entgo.io/ent/dialect/sql"

	"github.com/gavel-tx/gavel/integration/libraries"
	"github.com/gavel-tx/gavel/integration/libraries/testdata/entbank"
	"github.com/gavel-tx/gavel/integration/libraries/testdata/entbank/acct"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

func entAt(t *testing.T, s *pghost.Server) *entbank.Client {
	t.Helper()
	return entbank.NewClient(entbank.Driver(entsql.OpenDB(dialect.Postgres, openSQL(t, s))))
}

func openEnt(t *testing.T, _ *banktest.World) libraries.Move {
	a, b := entAt(t, banktest.A), entAt(t, banktest.B)
	return func(ctx context.Context, amount int) error {
		if err := a.Acct.UpdateOneID("alice").AddBal(-amount).Exec(ctx); err != nil {
			return err
		}
		tx, err := b.Tx(ctx)
		if err != nil {
			return err
		}
		n, err := tx.Acct.Update().Where(acct.ID("bob")).AddBal(amount).Save(ctx)
		if err == nil && n != 1 {
			err = errors.New("no bob")
		}
		if err != nil {
			return errors.Join(err, tx.Rollback())
		}
		return tx.Commit()
	}
}

// TestEntTx: what fails within a transaction of ent is undone, and the rest commits.
func TestEntTx(t *testing.T) {
	w := banktest.New(t)
	b := entAt(t, banktest.B)
	err := w.Client.InTx(t.Context(), func(ctx context.Context) error {
		if err := w.Debit(ctx); err != nil {
			return err
		}
		tx, err := b.Tx(ctx)
		if err != nil {
			return err
		}
		if err := tx.Acct.UpdateOneID("bob").AddBal(1000).Exec(ctx); err != nil {
			return err
		}
		if err := tx.Acct.Create().SetID("bob").SetBal(1).Exec(ctx); !entbank.IsConstraintError(err) {
			t.Errorf("a duplicate: %v", err)
		}
		if err := tx.Rollback(); err != nil {
			return err
		}
		return b.Acct.UpdateOneID("bob").AddBal(30).Exec(ctx)
	})
	if err != nil {
		t.Error(err)
	}
	w.Want(70, 130)
}
