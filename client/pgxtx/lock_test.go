package pgxtx_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
)

// TestLockSerializesWork: several clients read, and write what they have read plus one, each under
// the lock. Without it most updates would be lost at READ COMMITTED.
func TestLockSerializesWork(t *testing.T) {
	bk, coord := realBank(t)
	const clients, rounds = 4, 5
	work := map[string]func(c *client.Client) error{
		"by a session": func(c *client.Client) error {
			lock, err := c.Lock(t.Context(), "books", client.LockWait(time.Minute))
			if err != nil {
				return err
			}
			defer lock.Unlock()
			return c.InTx(lock.Context(), copyPlusOne(bk))
		},
		"by a transaction": func(c *client.Client) error {
			return c.InTx(t.Context(), func(ctx context.Context) error {
				if _, err := c.Lock(ctx, "books", client.LockWait(time.Minute)); err != nil {
					return err
				}
				return copyPlusOne(bk)(ctx)
			}, client.Timeout(time.Minute))
		},
	}
	done := make(chan error)
	for _, f := range work {
		for range clients / len(work) {
			go func() {
				c := client.New(coord)
				var errs []error
				for range rounds {
					errs = append(errs, f(c))
				}
				done <- errors.Join(errs...)
			}()
		}
	}
	for range clients {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	bk.WantNow(100+clients*rounds, 100+clients*rounds)
}

// copyPlusOne reads both balances, and writes them again.
func copyPlusOne(bk *banktest.World) func(context.Context) error {
	return func(ctx context.Context) error {
		for _, side := range []struct {
			db *pgxtx.DB
			of string
		}{{bk.A, "alice"}, {bk.B, "bob"}} {
			var bal int
			err := side.db.QueryRow(ctx, `SELECT bal FROM acct WHERE id = $1`, side.of).Scan(&bal)
			if err != nil {
				return err
			}
			_, err = side.db.Exec(ctx, `UPDATE acct SET bal = $1 WHERE id = $2`, bal+1, side.of)
			if err != nil {
				return err
			}
		}
		return nil
	}
}

// TestTransactionTakesLockFromPausedSession: the lease of a session is over, and a transaction
// works under its own lock. The session changes nothing afterwards.
func TestTransactionTakesLockFromPausedSession(t *testing.T) {
	bk, _ := realBank(t)
	lock, err := bk.Client.Lock(t.Context(), "books")
	if err != nil {
		t.Fatal(err)
	}
	paused := context.WithoutCancel(lock.Context())
	if err := bk.Client.InTx(paused, bk.Transfer); err != nil {
		t.Fatal(err)
	}
	lock.Unlock()
	err = bk.Client.InTx(t.Context(), func(ctx context.Context) error {
		if _, err := bk.Client.Lock(ctx, "books"); err != nil {
			return err
		}
		return bk.Transfer(ctx)
	})
	if err != nil {
		t.Fatal(err)
	}
	wantLost(t, bk.Client.InTx(paused, bk.Transfer))
	bk.WantNow(40, 160)
}
