//go:build integration || soak

package sqltx_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/banktest"
)

// withdraw reads the number under a lock, meets the other helpers, and writes the new value.
func (o *opened) withdraw(ctx context.Context, on rowQuerier, meeting *banktest.Meeting) error {
	var n int
	if err := on.QueryRowContext(ctx, o.get+" FOR UPDATE").Scan(&n); err != nil {
		return err
	}
	if err := meeting.Arrive(); err != nil {
		return err
	}
	update, _, _ := strings.Cut(o.add, "=")
	_, err := on.ExecContext(ctx, fmt.Sprint(update, "= ", n-10))
	return err
}

// TestConcurrentHelpersKeepTheirLocks has three helpers that withdraw, and one that then fails.
func TestConcurrentHelpersKeepTheirLocks(t *testing.T) {
	eachOpened(t, func(t *testing.T, o *opened) {
		o.ok(o.client.InTx(t.Context(), func(ctx context.Context) error {
			var all sync.WaitGroup
			meeting := &banktest.Meeting{Size: 4}
			for i := range meeting.Size {
				tx := o.begin(ctx)
				all.Go(func() {
					if o.ok(o.withdraw(ctx, tx, meeting)); i == 1 {
						o.fails(ctx, tx)
						o.ok(tx.Rollback())
					} else {
						o.ok(tx.Commit())
					}
				})
			}
			all.Wait()
			return nil
		}))
		o.want(70)
	})
}

func TestConcurrentNestedBlocksKeepTheirLocks(t *testing.T) {
	eachOpened(t, func(t *testing.T, o *opened) {
		o.ok(o.client.InTx(t.Context(), func(ctx context.Context) error {
			var all sync.WaitGroup
			meeting := &banktest.Meeting{Size: 3}
			for range meeting.Size {
				all.Go(func() {
					o.ok(o.client.InTx(ctx, func(ctx context.Context) error {
						return o.withdraw(ctx, o.resource, meeting)
					}))
				})
			}
			all.Wait()
			return nil
		}))
		o.want(70)
	})
}

// TestChangesOfFunctionsTakeTurns: each helper adds 1, and must then read its own result.
func TestChangesOfFunctionsTakeTurns(t *testing.T) {
	banktest.Exec(t, banktest.B, `CREATE FUNCTION add_one() RETURNS void LANGUAGE sql
		AS $$UPDATE acct SET bal = bal + 1$$`)
	t.Cleanup(func() { banktest.Exec(t, banktest.B, `DROP FUNCTION add_one`) })
	o := openedPostgres(t)
	const direct, hidden = `UPDATE acct SET bal = bal + 1`, `SELECT add_one()`
	for i, texts := range [][2]string{{direct, hidden}, {hidden, direct}} {
		o.ok(o.client.InTx(t.Context(), func(ctx context.Context) error {
			first, second := o.begin(ctx), o.begin(ctx)
			o.run(ctx, first, texts[0])
			var other sync.WaitGroup
			meeting := &banktest.Meeting{Size: 2}
			other.Go(func() {
				o.run(ctx, second, texts[1])
				o.ok(meeting.Arrive())
				o.ok(second.Commit())
			})
			defer other.Wait()
			o.ok(meeting.Arrive())
			return errors.Join(runLine(ctx, first, fmt.Sprint(o.get, " => ", 101+2*i)),
				first.Commit())
		}))
	}
	o.want(104)
}

// TestGoroutineWithALockCanUseThePool: the goroutine would otherwise wait for itself.
func TestGoroutineWithALockCanUseThePool(t *testing.T) {
	eachOpened(t, func(t *testing.T, o *opened) {
		o.ok(o.client.InTx(t.Context(), func(ctx context.Context) error {
			tx := o.begin(ctx)
			o.ok(o.withdraw(ctx, tx, &banktest.Meeting{Size: 1}))
			o.plus(ctx, o, 1)
			second := o.begin(ctx)
			o.plus(ctx, second, 2)
			return errors.Join(tx.Commit(), second.Commit())
		}))
		o.want(93)
	})
}

// TestWaitForAnIdleHelperFailsTheTransaction, even if the function ignores the error.
func TestWaitForAnIdleHelperFailsTheTransaction(t *testing.T) {
	o := openedPostgres(t)
	err := o.client.InTx(t.Context(), func(ctx context.Context) error {
		tx := o.begin(ctx)
		o.ok(o.withdraw(ctx, tx, &banktest.Meeting{Size: 1}))
		var other sync.WaitGroup
		other.Go(func() { _, _ = o.ExecContext(ctx, o.add, 1) })
		other.Wait()
		return tx.Commit()
	})
	if !strings.Contains(wantAborted(t, err).Error(), "FOR UPDATE") {
		t.Errorf("the error does not name the holder: %v", err)
	}
	o.want(100)
}

// helperScripts commit without gavel. A script with a refusal must fail with that text.
var helperScripts = map[string]struct{ script, refusal string }{
	"ON COMMIT DROP": {script: `
		a: CREATE TEMP TABLE IF NOT EXISTS staged (n int) ON COMMIT DROP
		a: INSERT INTO staged VALUES (20)
		a: commit
		b: CREATE TEMP TABLE IF NOT EXISTS staged (n int) ON COMMIT DROP
		b: INSERT INTO staged VALUES (10)
		b: SELECT sum(n) FROM staged => 10
		b: commit`},
	"later role": {script: `
		a: CREATE TEMP TABLE staged (n int) ON COMMIT DROP
		a: SET LOCAL ROLE tenant
		a: commit
		db: SELECT to_regclass('staged') IS NULL => true`},
	"ON COMMIT DELETE ROWS": {script: `
		db: CREATE TEMP TABLE staged (n int) ON COMMIT DELETE ROWS
		a: INSERT INTO staged VALUES (20)
		a: commit
		db: SELECT count(*) FROM staged => 0`},
	"table without a clause": {script: `
		a: CREATE TEMP TABLE staged (n int)
		a: INSERT INTO staged VALUES (20)
		a: commit
		db: SELECT count(*) FROM staged => 1`},
	"cursor": {script: `
		a: DECLARE c CURSOR FOR SELECT 1
		a: commit
		b: DECLARE c CURSOR FOR SELECT 2
		b: FETCH c => 2
		b: commit`},
	"constraints": {script: `
		a: SET CONSTRAINTS ALL DEFERRED
		a: commit
		b: INSERT INTO seat VALUES (1), (1) RETURNING n => 23505
		b: rollback`},
	"table of an open Tx": {refusal: "belongs to another open transaction", script: `
		a: CREATE TEMP TABLE IF NOT EXISTS staged (n int) ON COMMIT DROP
		b: CREATE TEMP TABLE IF NOT EXISTS staged (n int) ON COMMIT DROP
		b: commit
		a: commit`},
	"cursor of an open Tx": {refusal: "different names", script: `
		a: DECLARE c CURSOR FOR SELECT 1
		b: DECLARE c CURSOR FOR SELECT 2
		b: commit
		a: commit`},
	"undone RESET": {refusal: "also undone", script: `
		conn: SET app.x = 1
		a: INSERT INTO seat VALUES (DEFAULT)
		conn: RESET app.x
		a: rollback`},
	"job of an open Tx": {refusal: "would get the locks", script: `
		a: SELECT id FROM acct LIMIT 1 FOR UPDATE SKIP LOCKED => alice
		b: SELECT id FROM acct LIMIT 1 FOR UPDATE SKIP LOCKED
		b: commit
		a: commit`},
	"job that an open Tx has updated": {refusal: "would get the locks", script: `
		a: UPDATE acct SET bal = bal
		b: SELECT count(*) FROM (SELECT FROM acct FOR UPDATE SKIP LOCKED) AS free => 0
		b: commit
		a: commit`},
	"job in another table": {script: `
		a: SELECT id FROM acct LIMIT 1 FOR UPDATE SKIP LOCKED => alice
		b: SELECT n FROM seat FOR UPDATE SKIP LOCKED
		b: commit
		a: commit`},
	"lock that an open Tx has awaited": {refusal: "would get the locks", script: `
		a: SELECT pg_advisory_xact_lock(4)
		b: SELECT pg_try_advisory_xact_lock(4) => false
		b: commit
		a: commit`},
	"lock of an open Conn": {refusal: "would get the locks", script: `
		conn1: SELECT pg_try_advisory_lock(1) => true
		conn2: SELECT pg_try_advisory_lock(1) => false`},
	"other and released locks": {script: `
		conn1: SELECT pg_try_advisory_lock(2) => true
		conn2: SELECT pg_try_advisory_lock(3) => true
		conn1: SELECT pg_advisory_unlock(2) => true
		conn2: SELECT pg_try_advisory_lock(2) => true`},
	"value of another write": {refusal: "another helper's write", script: `
		a: INSERT INTO seat VALUES (DEFAULT)
		db: INSERT INTO seat VALUES (DEFAULT)
		a: SELECT lastval()
		a: commit`},
}

func TestObjectsEndWithTheirTx(t *testing.T) {
	banktest.Exec(t, banktest.A, `CREATE TABLE seat (n serial UNIQUE DEFERRABLE)`)
	t.Cleanup(func() { banktest.Exec(t, banktest.A, `DROP TABLE seat`) })
	b := newSuperuserBank(t)
	pool, db := b.SQLPools[0], openDoor(t, b.SQLA)
	reset := func() {
		pool.SetMaxIdleConns(0)
		pool.SetMaxIdleConns(2)
	}
	for name, c := range helperScripts {
		t.Run(name, func(t *testing.T) {
			defer reset()
			if err := runScript(t.Context(), pool, c.script); err != nil {
				t.Errorf("without gavel: %v", err)
			}
			reset()
			err := b.Client.InTx(t.Context(), func(ctx context.Context) error {
				if err := runScript(ctx, db, c.script); c.refusal == "" {
					return err
				}
				return nil // A refusal must prevent the commit even if it is ignored.
			})
			if (err != nil) != (c.refusal != "") || !strings.Contains(fmt.Sprint(err), c.refusal) {
				t.Errorf("error %v, want %q", err, c.refusal)
			}
		})
	}
}

// TestReadingTxLeavesNoSavepoints, each of which would keep a lock in the server's shared memory.
func TestReadingTxLeavesNoSavepoints(t *testing.T) {
	o := openedPostgres(t)
	o.ok(o.client.InTx(t.Context(), func(ctx context.Context) error {
		long := o.begin(ctx)
		for range 10 {
			o.run(ctx, long, o.get)
			short := o.begin(ctx)
			o.plus(ctx, o, 1)
			o.ok(short.Rollback())
		}
		return errors.Join(runLine(ctx, o, `SELECT count(*) FROM pg_locks
			WHERE locktype = 'transactionid' AND pid = pg_backend_pid() => 2`), long.Commit())
	}))
	o.want(110)
}

// TestEmptyResultsKeepTheirColumns while other goroutines use the connection.
func TestEmptyResultsKeepTheirColumns(t *testing.T) {
	o := openedPostgres(t)
	query := func(ctx context.Context, name string) error {
		rows, err := o.QueryContext(ctx, "SELECT 1 AS "+name+" WHERE false")
		if err != nil {
			return err
		}
		defer rows.Close()
		if columns, _ := rows.Columns(); !slices.Equal(columns, []string{name}) {
			return fmt.Errorf("the query of %s has the columns %q", name, columns)
		}
		return rows.Err()
	}
	o.ok(o.client.InTx(t.Context(), func(ctx context.Context) error {
		var all sync.WaitGroup
		for _, name := range []string{"a", "b", "c", "d"} {
			all.Go(func() {
				for range 50 {
					o.ok(query(ctx, name))
				}
			})
		}
		all.Wait()
		return nil
	}))
}

// TestConsequentErrorPreventsCommit: without gavel, the second statement would have succeeded.
func TestConsequentErrorPreventsCommit(t *testing.T) {
	o := openedPostgres(t)
	err := o.client.InTx(t.Context(), func(ctx context.Context) error {
		tx := o.begin(ctx)
		o.fails(ctx, tx)
		_, _ = o.ExecContext(ctx, o.add, 1)
		return tx.Rollback()
	})
	if !strings.Contains(wantAborted(t, err).Error(), "failed only because") {
		t.Error(err)
	}
}

// TestHeldConnectionKeepsItsMySQLVariables, which the server cannot switch for each statement.
func TestHeldConnectionKeepsItsMySQLVariables(t *testing.T) {
	o := openedMaria(t)
	err := o.client.InTx(t.Context(), func(ctx context.Context) error {
		var all sync.WaitGroup
		for _, zone := range []string{"+01:00", "+02:00", "+03:00"} {
			all.Go(func() {
				o.ok(runScript(ctx, o.DB, fmt.Sprintf(`
					conn: SET time_zone = '%[1]s'
					conn: DO SLEEP(0.02)
					conn: SELECT @@time_zone => %[1]s
					conn: SET time_zone = DEFAULT`, zone)))
			})
		}
		all.Wait()
		return nil
	})
	o.ok(err)
}

func TestHeldConnectionKeepsItsUserVariables(t *testing.T) {
	o := openedMaria(t)
	o.ok(o.client.InTx(t.Context(), func(ctx context.Context) error {
		var all sync.WaitGroup
		for i, assign := range []string{"SET @n = 0", "SELECT 1 INTO @n", "DO @n := 2"} {
			all.Go(func() {
				o.ok(runScript(ctx, o.DB, fmt.Sprintf(`
					conn: %s
					conn: DO SLEEP(0.02)
					conn: SELECT @n => %d`, assign, i)))
			})
		}
		all.Wait()
		return runScript(ctx, o.DB, `
			conn1: SET @n = 1
			conn2: SET @other = 2
			conn1: SELECT @n => 1`)
	}))
	err := o.client.InTx(t.Context(), func(ctx context.Context) error {
		_ = runScript(ctx, o.DB, "conn1: SET @n = 1\nconn2: SET @N = 2")
		return nil
	})
	if !strings.Contains(wantAborted(t, err).Error(), "session state") {
		t.Error(err)
	}
}

// TestEachMethodOfAConnStartsAHelper depends on the call stacks of database/sql.
func TestEachMethodOfAConnStartsAHelper(t *testing.T) {
	const set = `SELECT set_config('app.x', '1', false)`
	o := openedPostgres(t)
	o.below.SetMaxIdleConns(0)
	for name, start := range map[string]func(context.Context, *sql.Conn) error{
		"Exec": func(ctx context.Context, conn *sql.Conn) error { return runLine(ctx, conn, set) },
		"QueryRow": func(ctx context.Context, conn *sql.Conn) error {
			return runLine(ctx, conn, set+" => 1")
		},
		"Prepare": func(ctx context.Context, conn *sql.Conn) error {
			stmt, err := conn.PrepareContext(ctx, set)
			if err != nil {
				return err
			}
			defer stmt.Close()
			_, err = stmt.ExecContext(ctx)
			return err
		},
		"BeginTx": func(ctx context.Context, conn *sql.Conn) error {
			tx, err := conn.BeginTx(ctx, nil)
			if err != nil {
				return err
			}
			return errors.Join(runLine(ctx, tx, set), tx.Commit())
		},
	} {
		err := o.client.InTx(t.Context(), func(ctx context.Context) error {
			conn, err := o.Conn(ctx)
			if err != nil {
				return err
			}
			defer conn.Close()
			return errors.Join(start(ctx, conn), runLine(ctx, o, "x =>"),
				runLine(ctx, conn, "x => 1"))
		})
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
