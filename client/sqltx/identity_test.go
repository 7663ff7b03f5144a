//go:build integration || soak

package sqltx_test

import (
	"context"
	"errors"
	"testing"

	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

func TestWrongDatabaseIsRefusedBeforePrepare(t *testing.T) {
	s := newShop(t)
	// The names are swapped. The error is from the branch that was used first.
	s.bank = sqltx.New("stock", s.payments, sqltx.PostgreSQL)
	s.stock = sqltx.NewMySQL("bank_a", s.goods)
	for want, order := range map[error][]*sqltx.DB{
		pgbranch.ErrIdentity: {s.bank, s.stock}, xabranch.ErrIdentity: {s.stock, s.bank},
	} {
		deletes := map[*sqltx.DB]string{s.bank: "DELETE FROM acct", s.stock: "DELETE FROM goods"}
		err := s.client.InTx(t.Context(), func(ctx context.Context) error {
			_, first := order[0].ExecContext(ctx, deletes[order[0]])
			_, second := order[1].ExecContext(ctx, deletes[order[1]])
			return errors.Join(first, second)
		})
		if e := wantAborted(t, err); e.Cause != txn.CauseIdentity || !errors.Is(err, want) {
			t.Errorf("%+v, want %v", e, want)
		}
		s.want(100, 100)
	}
}
