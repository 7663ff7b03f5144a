package pgxtx_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
)

func expectTenant(
	ctx context.Context, row func(context.Context, string, ...any) pgx.Row, want string,
) error {
	var got string
	err := row(ctx, `SELECT coalesce(current_setting('app.tenant', true), '')`).Scan(&got)
	if err == nil && got != want {
		return fmt.Errorf("the tenant is %q, want %q", got, want)
	}
	return err
}

func TestLocalSettingEndsWithItsInnerTransaction(t *testing.T) {
	const set = `SELECT set_config('app.tenant', $1, true)`
	bk := newBank(t)
	for name, assign := range map[string]func(context.Context, pgx.Tx) error{
		"Exec": func(ctx context.Context, tx pgx.Tx) error {
			_, err := tx.Exec(ctx, set, "a")
			return err
		},
		"QueryRow": func(ctx context.Context, tx pgx.Tx) error {
			return tx.QueryRow(ctx, set, "a").Scan(new(string))
		},
		"SendBatch": func(ctx context.Context, tx pgx.Tx) error {
			var batch pgx.Batch
			batch.Queue(`SELECT 1`)
			batch.Queue(set, "a")
			return tx.SendBatch(ctx, &batch).Close()
		},
		"Conn": func(ctx context.Context, tx pgx.Tx) error {
			_, err := tx.Conn().Exec(ctx, set, "a")
			return err
		},
		"savepoint": func(ctx context.Context, tx pgx.Tx) error {
			return pgx.BeginFunc(ctx, tx, func(tx pgx.Tx) error {
				return tx.QueryRow(ctx, set, "a").Scan(new(string))
			})
		},
	} {
		err := bk.Client.InTx(t.Context(), func(ctx context.Context) error {
			return errors.Join(pgx.BeginFunc(ctx, bk.A, func(tx pgx.Tx) error {
				return errors.Join(assign(ctx, tx), expectTenant(ctx, bk.A.QueryRow, ""),
					expectTenant(ctx, tx.Conn().QueryRow, "a"), expectTenant(ctx, tx.QueryRow, "a"))
			}), expectTenant(ctx, bk.A.QueryRow, ""))
		})
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestConcurrentInnerTransactionsKeepTheirLocks has three that withdraw, and one that then fails.
func TestConcurrentInnerTransactionsKeepTheirLocks(t *testing.T) {
	bk := newBank(t)
	errLate, meeting := errors.New("too late"), &banktest.Meeting{Size: 4}
	withdraw := func(ctx context.Context, tx pgx.Tx, result error) error {
		var balance int
		if err := tx.QueryRow(ctx, `SELECT bal FROM acct FOR UPDATE`).Scan(&balance); err != nil {
			return err
		}
		if err := meeting.Arrive(); err != nil {
			return err
		}
		if _, err := tx.Exec(ctx, `UPDATE acct SET bal = $1`, balance-10); err != nil {
			return err
		}
		return result
	}
	err := bk.Client.InTx(t.Context(), func(ctx context.Context) error {
		var all sync.WaitGroup
		for _, want := range []error{nil, errLate, nil, nil} {
			all.Go(func() {
				err := pgx.BeginFunc(ctx, bk.A, func(tx pgx.Tx) error {
					return withdraw(ctx, tx, want)
				})
				if !errors.Is(err, want) {
					t.Errorf("error %v, want %v", err, want)
				}
			})
		}
		all.Wait()
		return nil
	})
	if err != nil {
		t.Error(err)
	}
	bk.Want(70, 100)
}

func TestInnerTransactionMustEndOnce(t *testing.T) {
	bk := newBank(t)
	err := bk.Client.InTx(t.Context(), func(ctx context.Context) error {
		tx, err := bk.A.Begin(ctx)
		if err != nil {
			return err
		}
		if err := tx.Commit(ctx); err != nil {
			return err
		}
		_, err = tx.Exec(ctx, `UPDATE acct SET bal = 0`)
		if !errors.Is(err, pgx.ErrTxClosed) || !errors.Is(tx.Rollback(ctx), pgx.ErrTxClosed) {
			t.Errorf("the Tx is still open: %v", err)
		}
		if tx, err = bk.A.Begin(ctx); err == nil {
			_, err = tx.Exec(ctx, `UPDATE acct SET bal = 0`)
		}
		return err
	})
	if _, ok := errors.AsType[*client.AbortedError](err); !ok {
		t.Errorf("an open Tx must prevent the commit: %v", err)
	}
	bk.Want(100, 100)
}

func TestBeginTxHasTheOptionsOfTheTransaction(t *testing.T) {
	bk := newBank(t)
	doNothing := func(pgx.Tx) error { return nil }
	for options, isAllowed := range map[pgx.TxOptions]bool{
		{IsoLevel: pgx.RepeatableRead}: true,
		{IsoLevel: pgx.Serializable}:   false,
		{AccessMode: pgx.ReadOnly}:     false,
		{BeginQuery: "BEGIN"}:          false,
	} {
		err := bk.Client.InTx(t.Context(), func(ctx context.Context) error {
			return pgx.BeginTxFunc(ctx, bk.A, options, doNothing)
		}, client.Isolation(client.RepeatableRead))
		if (err == nil) != isAllowed {
			t.Errorf("%+v: %v", options, err)
		}
	}
	if _, err := bk.A.Begin(t.Context()); !errors.Is(err, client.ErrNoTransaction) {
		t.Errorf("without a transaction: %v", err)
	}
	plain := pgxtx.New("bank_a", bk.PoolA, pgxtx.AllowAutocommit())
	if err := pgx.BeginFunc(t.Context(), plain, doNothing); err != nil {
		t.Errorf("with autocommit: %v", err)
	}
}
