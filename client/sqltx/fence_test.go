//go:build integration || soak

package sqltx_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/txn"
)

func under(t *testing.T, token uint64) context.Context {
	return client.WithLockToken(t.Context(), txn.LockToken{Name: "nightly report", Token: token})
}

// TestPausedHolderChangesNothing: once a newer holder of the lock has worked, the older one cannot.
func TestPausedHolderChangesNothing(t *testing.T) {
	b := newBank(t)
	for _, token := range []uint64{1, 2} {
		if err := b.Client.InTx(under(t, token), b.TransferBySQL); err != nil {
			t.Fatal(err)
		}
	}
	if err := b.Client.InTx(under(t, 1), b.TransferBySQL); !errors.Is(err, client.ErrLockLost) {
		t.Errorf("error %v", err)
	}
	wantSettled(b, 40, 160)
}

// TestMariaDBRefusesLocks of sessions: it cannot check their tokens.
func TestMariaDBRefusesLocks(t *testing.T) {
	s := newShop(t)
	err := s.client.InTx(under(t, 1), func(ctx context.Context) error {
		_, err := s.stock.ExecContext(ctx, take, 1)
		return err
	})
	if err == nil || !strings.Contains(err.Error(), "take the lock within InTx") {
		t.Errorf("error %v", err)
	}
}
