//go:build integration || soak

package httptx_test

import (
	"context"
	"errors"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/txn"
)

// older is a coordinator from before parts: it gives two parts one branch, and prepares what has no
// vote.
type older struct{ *coordinator.Coordinator }

func (o older) Begin(ctx context.Context, r txn.BeginRequest) (txn.Begun, error) {
	r.Part = ""
	return o.Coordinator.Begin(ctx, r)
}

func (o older) Commit(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
	r.Complete = false
	return o.Coordinator.Commit(ctx, r)
}

// With an older coordinator too no vote speaks for the work of two.
func TestPartsThatShareABranchRollBack(t *testing.T) {
	reads := func(db *pgxtx.DB) handler {
		return func(ctx context.Context) error {
			var n int
			return db.QueryRow(ctx, `SELECT count(*) FROM acct`).Scan(&n)
		}
	}
	kinds := map[string]func(*pgxtx.DB) handler{"writes": note, "reads": reads}
	for first, one := range kinds {
		for second, two := range kinds {
			t.Run(first+", "+second, func(t *testing.T) {
				w := banktest.New(t)
				d := older{w.Coord}
				c, b := client.New(d), bankB(t)
				called := serveGRPC(w, two(bankB(t)), grpcOptions{decider: d})
				again := serveGRPC(w, one(bankB(t)), grpcOptions{decider: d})
				for name, f := range map[string]handler{
					"caller and service": func(ctx context.Context) error {
						return errors.Join(one(b)(ctx), callGRPC(ctx, called))
					},
					"two services": func(ctx context.Context) error {
						return errors.Join(callGRPC(ctx, again), callGRPC(ctx, called))
					},
				} {
					err := c.InTx(t.Context(), func(ctx context.Context) error {
						return errors.Join(w.Debit(ctx), f(ctx))
					})
					if _, ok := errors.AsType[*client.AbortedError](err); !ok {
						t.Errorf("%s: %v", name, err)
					}
					w.Want(100, 100)
				}
				if n := noted(t); n != 0 {
					t.Errorf("%d notes", n)
				}
			})
		}
	}
}

// A service at a coordinator from before parts is as good as any where nobody else is at its
// database.
func TestAnOlderCoordinatorCommitsWhatIsApart(t *testing.T) {
	w := banktest.New(t)
	d := older{w.Coord}
	svc := serveGRPC(w, creditByGRPC(bankB(t)), grpcOptions{decider: d})
	if err := client.New(d).InTx(t.Context(), transferByGRPC(w, svc)); err != nil {
		t.Fatal(err)
	}
	w.Want(70, 130)
}
