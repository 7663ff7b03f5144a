//go:build integration || soak

package libraries_test

import (
	"context"
	"errors"
	"testing"

	"github.com/uptrace/bun"
	"github.com/uptrace/bun/dialect/pgdialect"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/integration/libraries"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

func bunAt(t *testing.T, s *pghost.Server) *bun.DB {
	t.Helper()
	return bun.NewDB(openSQL(t, s), pgdialect.New())
}

func openBun(t *testing.T, _ *banktest.World) libraries.Move {
	a, b := bunAt(t, banktest.A), bunAt(t, banktest.B)
	return func(ctx context.Context, amount int) error {
		_, err := a.NewUpdate().Model((*Acct)(nil)).Set("bal = bal - ?", amount).
			Where("id = ?", "alice").Exec(ctx)
		if err != nil {
			return err
		}
		return b.RunInTx(ctx, nil, func(ctx context.Context, tx bun.Tx) error {
			bob := &Acct{ID: "bob"}
			if err := tx.NewSelect().Model(bob).WherePK().Scan(ctx); err != nil {
				return err
			}
			bob.Bal += amount
			_, err := tx.NewUpdate().Model(bob).WherePK().Exec(ctx)
			return err
		})
	}
}

// TestBunRunInTx: a transaction within another one is undone alone.
func TestBunRunInTx(t *testing.T) {
	w := banktest.New(t)
	b := bunAt(t, banktest.B)
	add := func(ctx context.Context, on bun.IDB, amount int) error {
		_, err := on.NewUpdate().Model((*Acct)(nil)).Set("bal = bal + ?", amount).
			Where("id = 'bob'").Exec(ctx)
		return err
	}
	failed := errors.New("failed")
	err := w.Client.InTx(t.Context(), func(ctx context.Context) error {
		if err := w.Debit(ctx); err != nil {
			return err
		}
		return b.RunInTx(ctx, nil, func(ctx context.Context, tx bun.Tx) error {
			err := tx.RunInTx(ctx, nil, func(ctx context.Context, inner bun.Tx) error {
				return errors.Join(add(ctx, inner, 1000), failed)
			})
			if !errors.Is(err, failed) {
				t.Error(err)
			}
			return add(ctx, tx, 30)
		})
	})
	if err != nil {
		t.Error(err)
	}
	w.Want(70, 130)
	if err := add(t.Context(), b, 1); !errors.Is(err, client.ErrNoTransaction) {
		t.Errorf("without a transaction: %v", err)
	}
}
