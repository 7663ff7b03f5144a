package pgxtx_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/testutil/banktest"
)

// TestErrorNamesResource: whatever a function makes of the error of a statement, the transaction's
// error says at which database it was, and tells the code once.
func TestErrorNamesResource(t *testing.T) {
	const tooMuch = 200
	overdraw := func(ctx context.Context, bk *banktest.World) error {
		_, err := bk.B.Exec(ctx, credit, -tooMuch)
		return err
	}
	for _, tc := range []struct {
		name string
		end  func(ctx context.Context, bk *banktest.World) error
		// lost: the driver's error is not in the function's.
		lost bool
	}{
		{"returned", overdraw, false},
		{"wrapped", func(ctx context.Context, bk *banktest.World) error {
			return fmt.Errorf("pay: %w", overdraw(ctx, bk))
		}, false},
		{"in other words", func(ctx context.Context, bk *banktest.World) error {
			_ = overdraw(ctx, bk)
			return errors.New("payment failed")
		}, true},
		{"ignored", func(ctx context.Context, bk *banktest.World) error {
			_ = overdraw(ctx, bk)
			return nil
		}, false},
		{"from below a savepoint", func(ctx context.Context, bk *banktest.World) error {
			tx, err := bk.B.Tx(ctx)
			if err != nil {
				return err
			}
			return pgx.BeginFunc(ctx, tx, func(tx pgx.Tx) error {
				_, err := tx.Exec(ctx, credit, -tooMuch)
				return err
			})
		}, false},
		{"of a queued statement", func(ctx context.Context, bk *banktest.World) error {
			return bk.B.Queue(ctx, credit, -tooMuch)
		}, false},
	} {
		for _, alone := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s/alone=%v", tc.name, alone), func(t *testing.T) {
				bk := newBank(t)
				err := bk.Client.InTx(t.Context(), func(ctx context.Context) error {
					if !alone {
						if _, err := bk.A.Exec(ctx, debit, 30); err != nil {
							return err
						}
					}
					return tc.end(ctx, bk)
				})
				a := wantAborted(t, err)
				if a.Resource != "bank_b" || a.SQLState != "23514" || a.ID.IsZero() != alone {
					t.Errorf("resource %q, SQLSTATE %q, id %s", a.Resource, a.SQLState, a.ID)
				}
				if _, ok := errors.AsType[*pgconn.PgError](err); ok == tc.lost {
					t.Errorf("the driver's error is lost, or not: %v", err)
				}
				if text := err.Error(); strings.Count(text, "23514") != 1 {
					t.Errorf("the code is not told once: %s", text)
				}
				bk.WantNow(100, 100)
			})
		}
	}
}

// TestErrorOfFunctionAloneNamesNoResource: the databases have done what they were asked to.
func TestErrorOfFunctionAloneNamesNoResource(t *testing.T) {
	bk := newBank(t)
	poor := errors.New("balance too low")
	a := wantAborted(t, bk.Client.InTx(t.Context(), func(ctx context.Context) error {
		if err := bk.Transfer(ctx); err != nil {
			return err
		}
		return poor
	}))
	if a.Resource != "" || a.SQLState != "" || a.Err != poor {
		t.Errorf("%+v", a)
	}
}

// TestErrorOfPoolNamesResource: no branch was opened there.
func TestErrorOfPoolNamesResource(t *testing.T) {
	bk := newBank(t)
	bk.PoolB.Close()
	a := wantAborted(t, bk.Client.InTx(t.Context(), bk.Transfer))
	if a.Resource != "bank_b" || a.ID.IsZero() {
		t.Errorf("%+v", a)
	}
	bk.PoolB = newPool(t, srvB)
}
