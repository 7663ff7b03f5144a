//go:build integration || soak

package libraries_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/jmoiron/sqlx"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/integration/libraries"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
)

func openSqlx(t *testing.T, _ *banktest.World) libraries.Move {
	a := sqlx.NewDb(openSQL(t, banktest.A), "pgx")
	b := sqlx.NewDb(openSQL(t, banktest.B), "pgx")
	return func(ctx context.Context, amount int) error {
		var alice Acct
		err := a.GetContext(ctx, &alice, `SELECT id, bal FROM acct WHERE id = $1`, "alice")
		if err != nil {
			return err
		}
		alice.Bal -= amount
		_, err = a.NamedExecContext(ctx, `UPDATE acct SET bal = :bal WHERE id = :id`, alice)
		if err != nil {
			return err
		}
		tx, err := b.BeginTxx(ctx, nil)
		if err != nil {
			return err
		}
		defer tx.Rollback()
		var others []Acct
		if err := tx.Select(&others, `SELECT id, bal FROM acct WHERE id = 'bob'`); err != nil {
			return err
		}
		if len(others) != 1 {
			return errors.New("no bob")
		}
		_, err = tx.NamedExec(`UPDATE acct SET bal = bal + :amount WHERE id = 'bob'`,
			map[string]any{"amount": amount})
		if err != nil {
			return err
		}
		return tx.Commit()
	}
}

// TestSqlxWithoutAContext is told to use one, and a statement that was prepared without one works in
// every transaction.
func TestSqlxWithoutAContext(t *testing.T) {
	w := banktest.New(t)
	b := sqlx.NewDb(openSQL(t, banktest.B), "pgx")
	var bob Acct
	err := b.Get(&bob, `SELECT id, bal FROM acct`)
	if !errors.Is(err, client.ErrNoTransaction) ||
		!strings.Contains(err.Error(), "QueryContext(ctx, …)") {
		t.Error(err)
	}
	credit, err := b.PrepareNamed(`UPDATE acct SET bal = bal + :bal WHERE id = :id`)
	if err != nil {
		t.Fatal(err)
	}
	defer credit.Close()
	for range 2 {
		if err := w.Client.InTx(t.Context(), func(ctx context.Context) error {
			if err := w.Debit(ctx); err != nil {
				return err
			}
			_, err := credit.ExecContext(ctx, Acct{ID: "bob", Bal: 30})
			return err
		}); err != nil {
			t.Error(err)
		}
	}
	w.Want(40, 160)
}
