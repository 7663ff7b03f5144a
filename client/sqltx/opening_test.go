//go:build integration || soak

package sqltx_test

import (
	"context"
	"errors"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
)

// TestFirstQueryTakesSnapshot, and the tag with it. The level is the default of the session.
func TestFirstQueryTakesSnapshot(t *testing.T) {
	const check = `SELECT 1 / count(*) FROM once, pg_locks
		WHERE locktype = 'advisory' AND pid = pg_backend_pid()`
	for name, c := range map[string]struct {
		level string
		inTx  bool
	}{
		"plain": {"repeatable read", false}, "a Tx": {"repeatable read", true},
		"a Tx at read committed": {"read committed", true},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBank(t, func(config *pgxpool.Config) {
				config.ConnConfig.RuntimeParams["default_transaction_isolation"] = c.level
			})
			o := &opened{DB: openDoor(t, b.SQLA), t: t}
			work := func(ctx context.Context, on executor) {
				o.run(ctx, on, `SET LOCAL a.b = 1`)
				o.run(ctx, on, `LOCK acct`)
				testdb.Exec(t, banktest.A, "postgres", `INSERT INTO once VALUES (1)`)
				o.run(ctx, on, check)
			}
			err := b.Client.InTx(t.Context(), func(ctx context.Context) error {
				if !c.inTx {
					work(ctx, o)
					return nil
				}
				tx, err := o.BeginTx(ctx, nil)
				if err != nil {
					return err
				}
				work(ctx, tx)
				return tx.Commit()
			}, client.IdempotencyKey("k", nil))
			if err != nil {
				t.Error(err)
			}
		})
	}
}

// TestSerializableLockIsRefusedOnlyAtPrepare: a plain COMMIT releases its predicate locks.
func TestSerializableLockIsRefusedOnlyAtPrepare(t *testing.T) {
	b := newBank(t)
	lock := func(ctx context.Context) error {
		_, err := b.SQLA.ExecContext(ctx, `LOCK once`)
		return err
	}
	if err := b.Client.InTx(t.Context(), lock, client.Isolation(client.Serializable)); err != nil {
		t.Error(err)
	}
	err := b.Client.InTx(t.Context(), func(ctx context.Context) error {
		return errors.Join(lock(ctx), b.TransferBySQL(ctx))
	}, client.Isolation(client.Serializable))
	if a := wantAborted(t, err); a.SQLState != "0A000" || a.Resource != "bank_a" {
		t.Error(err)
	}
	wantSettled(b, 100, 100)
}

func TestSerializableLockAfterBeginIsPrepared(t *testing.T) {
	b := newBank(t)
	err := b.Client.InTx(t.Context(), func(ctx context.Context) error {
		_, err := b.SQLA.ExecContext(ctx, `SET LOCAL a.b = 1; BEGIN; LOCK once`)
		return errors.Join(err, b.TransferBySQL(ctx))
	}, client.Isolation(client.Serializable))
	if err != nil {
		t.Error(err)
	}
	wantSettled(b, 70, 130)
}

// The query of a sql.Stmt is either SQL or the name of a statement that pgx has prepared.
func TestPreparedLockTakesNoSnapshot(t *testing.T) {
	for _, query := range []string{`LOCK acct`, "guard"} {
		t.Run(query, func(t *testing.T) {
			b := newBank(t)
			config, err := pgx.ParseConfig(banktest.A.DSN("postgres"))
			if err != nil {
				t.Fatal(err)
			}
			pool := stdlib.OpenDB(*config,
				stdlib.OptionAfterConnect(func(ctx context.Context, conn *pgx.Conn) error {
					_, err := conn.Prepare(ctx, "guard", `LOCK acct`)
					return err
				}))
			banktest.CloseOnCleanup(t, pool)
			db := openDoor(t, sqltx.New("bank_a", pool, sqltx.PostgreSQL))
			var rows int
			err = b.Client.InTx(t.Context(), func(ctx context.Context) error {
				stmt, err := db.PrepareContext(ctx, query)
				if err != nil {
					return err
				}
				defer stmt.Close()
				if _, err := stmt.ExecContext(ctx); err != nil {
					return err
				}
				testdb.Exec(t, banktest.A, "postgres", `INSERT INTO once VALUES (1)`)
				return db.QueryRowContext(ctx, `SELECT count(*) FROM once`).Scan(&rows)
			}, client.Isolation(client.RepeatableRead), client.IdempotencyKey("k", nil))
			if err != nil || rows != 1 {
				t.Errorf("the snapshot is older than the first query: %d rows, %v", rows, err)
			}
		})
	}
}
