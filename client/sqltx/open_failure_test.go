//go:build integration || soak

package sqltx_test

import (
	"context"
	"database/sql"
	"errors"
	"testing"

	driversql "github.com/go-sql-driver/mysql"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
)

// TestLostSessionIsNotReplaced: database/sql would repeat a statement on another connection.
func TestLostSessionIsNotReplaced(t *testing.T) {
	for name, kill := range map[string]string{
		"PostgreSQL": `SELECT pg_terminate_backend(pg_backend_pid())`,
		"MariaDB":    `KILL CONNECTION_ID()`,
	} {
		t.Run(name, func(t *testing.T) {
			o := map[string]func(*testing.T) *opened{
				"PostgreSQL": openedPostgres, "MariaDB": openedMaria}[name](t)
			err := o.client.InTx(t.Context(), func(ctx context.Context) error {
				tx := o.begin(ctx)
				o.plus(ctx, tx, 10)
				_, _ = tx.ExecContext(ctx, kill)
				for _, on := range []executor{tx, o} {
					if _, err := on.ExecContext(ctx, o.add, 1); err == nil {
						t.Error("a statement ran after the session was lost")
					}
				}
				if err := tx.Rollback(); err == nil {
					t.Error("rolled back to a savepoint of a lost session")
				}
				return nil
			})
			wantAborted(t, err)
			o.want(100)
		})
	}
}

// TestMariaSavepointsEndWithADeadlock: the server has rolled back the whole branch by then, and the
// Rollback of a Tx must not make it look sound.
func TestMariaSavepointsEndWithADeadlock(t *testing.T) {
	o := openedMaria(t)
	if err := maria.Exec(t.Context(), `INSERT INTO stock.goods VALUES ('pears', 100)`); err != nil {
		t.Fatal(err)
	}
	const lock = `SELECT n FROM goods WHERE id = ? FOR UPDATE`
	err := o.client.InTx(t.Context(), func(ctx context.Context) error {
		if _, err := o.ExecContext(ctx, o.put, "first"); err != nil {
			return err
		}
		tx := o.begin(ctx)
		o.ok(tx.QueryRowContext(ctx, lock, "apples").Scan(new(int)))
		other, err := o.below.Begin()
		if err != nil {
			return err
		}
		defer other.Rollback()
		// The server chooses the transaction that has changed less.
		_, err = other.Exec(`INSERT INTO goods VALUES ('a', 1), ('b', 1), ('c', 1)`)
		if err != nil {
			return err
		}
		if err := other.QueryRow(lock, "pears").Scan(new(int)); err != nil {
			return err
		}
		waits := make(chan error)
		go func() { waits <- other.QueryRow(lock, "apples").Scan(new(int)) }()
		err = tx.QueryRowContext(ctx, lock, "pears").Scan(new(int))
		if xabranch.Number(err) != 1213 {
			t.Errorf("no deadlock: %v", err)
		}
		o.ok(<-waits)
		if err := tx.Rollback(); err == nil {
			t.Error("rolled back to a savepoint that is gone")
		}
		return nil
	})
	if a := wantAborted(t, err); a.SQLState != "40001" || !a.Retryable {
		t.Errorf("%+v", a)
	}
	o.want(100)
}

// TestOpenedDBTellsItsColumns: what the driver knows of rows comes through.
func TestOpenedDBTellsItsColumns(t *testing.T) {
	s := newShop(t, func(c *driversql.Config) { c.MultiStatements = true })
	db := openDoor(t, s.stock)
	err := s.client.InTx(t.Context(), func(ctx context.Context) error {
		rows, err := db.QueryContext(ctx, `SELECT id, n, NULL FROM goods; SELECT 5 AS five`)
		if err != nil {
			return err
		}
		defer rows.Close()
		types, err := rows.ColumnTypes()
		if err != nil || len(types) != 3 || types[0].DatabaseTypeName() != "VARCHAR" {
			t.Errorf("columns %v: %v", types, err)
		}
		var id string
		var n int
		var none sql.NullString
		if !rows.Next() || rows.Scan(&id, &n, &none) != nil || id != "apples" || n != 100 ||
			none.Valid || rows.Next() {
			t.Errorf("first result: %s %d %v", id, n, none)
		}
		if !rows.NextResultSet() {
			t.Error("no second result")
		}
		if columns, err := rows.Columns(); err != nil || len(columns) != 1 || columns[0] != "five" {
			t.Errorf("columns %v: %v", columns, err)
		}
		if !rows.Next() || rows.Scan(&n) != nil || n != 5 || rows.Next() {
			t.Errorf("second result: %d", n)
		}
		if rows.NextResultSet() {
			t.Error("a third result")
		}
		return errors.Join(rows.Err(), rows.Close())
	})
	if err != nil {
		t.Error(err)
	}
}
