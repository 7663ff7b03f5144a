// Package serializable makes transactions serializable across PostgreSQL databases.
//
// Write T → U if T has read data that U overwrites. At SERIALIZABLE, PostgreSQL rolls back T or U
// if W → T → U, and U prepares while W and T have not committed. There are two ways to supply W.
//
// Usually each branch inserts a mark, and the coordinator reads the marks after the last PREPARE.
//
// If the coordinator or the database is not set up for marks, this package supplies W as a
// watcher: an open transaction that has read the table gavel.watched. Each branch inserts into that
// table. The branch's reads then act like read locks for as long as the watcher is open:
//
//	BeginSQL ─▶ the application's SQL ─▶ Protect ─┬─▶ PREPARE everywhere ─▶ Confirm ─▶ decision
//	                                              └─▶ COMMIT, if there is only one database
//
// As in two-phase locking, all of these locks must be held at one moment, which is the last
// PREPARE. So the caller must prepare readers too, and must allow no decision before every Confirm
// has succeeded. docs/internals/serializable.md has the proof.
package serializable

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
)

// Configure returns the configuration of a new connection. The caller may modify the result.
type Configure func(context.Context) (*pgx.ConnConfig, error)

// Branch is one branch's use of a mark or a watcher. It is not safe for concurrent use.
type Branch struct {
	Watchers  *Watchers
	Configure Configure
	// Timeout is the transaction's timeout.
	Timeout time.Duration

	isReadOnly bool
	// isLocal and validate are set by SetValidation.
	isLocal  bool
	validate func(ctx context.Context, mark string) error
	mark     string
	// watcher is nil before Join and after Leave.
	watcher *watcher
}

// BeginSQL is pgbranch.BeginSQL, but also takes the snapshot. The application then cannot lower the
// isolation level, or get an XID before the snapshot, which would hide its writes from readers'
// conflict checks.
//
// Protect must write, so a read-only branch is read-only only within a savepoint.
func (b *Branch) BeginSQL(o pgbranch.BeginOptions) string {
	b.isReadOnly, o.ReadOnly = o.ReadOnly, false
	sql := pgbranch.BeginSQL(o) + "; SELECT"
	if b.isReadOnly {
		sql += "; SAVEPOINT gavel_read_only; SET TRANSACTION READ ONLY"
	}
	return sql
}

// Join gives the branch an open watcher, unless it has one. Protect calls it. Call it earlier if
// the branch could take the last backend that a pooler has for the watcher.
func (b *Branch) Join(ctx context.Context) error {
	if b.watcher != nil {
		return nil
	}
	b.watcher = b.Watchers.join()
	err := b.watcher.open(ctx, b.Configure, b.Timeout)
	if err != nil {
		b.Leave()
	}
	return err
}

// runTriggersSQL completes the branch's reads and writes. A deferred trigger can defer further
// triggers. Those run in a second round, which is read-only and so leaves none for COMMIT.
const runTriggersSQL = `SET CONSTRAINTS ALL IMMEDIATE; SAVEPOINT gavel_triggers;
	SET TRANSACTION READ ONLY; SET CONSTRAINTS ALL IMMEDIATE; RELEASE gavel_triggers; `

// insertSQL creates the conflict with the watcher, and takes the watcher's key. PostgreSQL keeps
// the conflict after the rollback to the savepoint, so the table stays empty.
//
// RETURNING runs after the insert, and an ending transaction releases its advisory locks before its
// predicate locks. So a held lock proves that the insert has met the watcher, on this very server.
//
// Without the timeout, a VACUUM FULL would deadlock: it waits for the watcher, and blocks the
// insert for which the watcher stays open.
//
// The insert uses the watcher's role, so roles that the application switches to need no grants.
const insertSQL = `SAVEPOINT gavel_protect; SET LOCAL lock_timeout = '1s';
	SET LOCAL role TO DEFAULT;
	INSERT INTO gavel.watched DEFAULT VALUES RETURNING
		NOT pg_catalog.pg_try_advisory_xact_lock_shared(%d),
		pg_catalog.current_setting('transaction_isolation');
	ROLLBACK TO gavel_protect; RELEASE gavel_protect`

// allowWritesSQL ends the read-only part of a branch.
const allowWritesSQL = "RELEASE gavel_read_only; "

const sqlStateReadOnly = "25006"

var errLevelChanged = errors.New("client: SQL has changed the isolation level of a branch, and " +
	"GlobalIsolation(Serializable) needs SERIALIZABLE")

// Protect is called after the branch's last statement. It can fail with SQLSTATE 40001 if a
// prepared or committed transaction has overwritten data that the branch has read. After any error
// the branch must roll back.
func (b *Branch) Protect(ctx context.Context, conn *pgconn.PgConn) error {
	return b.protect(ctx, conn, runTriggersSQL)
}

// protect runs the statements of prelude first.
func (b *Branch) protect(ctx context.Context, conn *pgconn.PgConn, prelude string) error {
	if b.usesMark() && !b.isLocal {
		if !b.isReadOnly {
			return nil // Prepare inserts the mark.
		}
		return conn.Exec(ctx, allowWritesSQL).Close()
	}
	if b.usesMark() {
		err := b.insertMark(ctx, conn, prelude)
		if err != nil || b.validate(ctx, b.mark) == nil {
			return err
		}
		b.validate = nil
	}
	if b.isLocal {
		prelude += pgbranch.LocalCommitSQL() + "; "
	}
	err := b.insertRow(ctx, conn, prelude)
	if errors.Is(err, errLost) {
		// Nothing depends on the lost watcher yet, so another one can replace it.
		err = b.insertRow(ctx, conn, prelude)
	}
	return err
}

// write runs statements that write, and returns their only row with two columns.
func (b *Branch) write(ctx context.Context, conn *pgconn.PgConn, sql string) ([][]byte, error) {
	if b.isReadOnly {
		sql, b.isReadOnly = allowWritesSQL+sql, false
	}
	row, err := queryRow(ctx, conn, sql, 2)
	return row, explainReadOnly(err)
}

func explainReadOnly(err error) error {
	if pgbranch.SQLState(err) == sqlStateReadOnly {
		err = fmt.Errorf("%w; GlobalIsolation(Serializable) needs client.ReadOnly instead of SET "+
			"TRANSACTION READ ONLY, and allows no writes in triggers that are deferred twice", err)
	}
	return err
}

func (b *Branch) insertRow(ctx context.Context, conn *pgconn.PgConn, prelude string) error {
	if err := b.Join(ctx); err != nil {
		return err
	}
	row, err := b.write(ctx, conn, prelude+fmt.Sprintf(insertSQL, b.watcher.key))
	switch {
	case err != nil:
		return err
	case string(row[1]) != "serializable":
		return errLevelChanged
	case string(row[0]) != "t":
		b.Watchers.discard(b.watcher)
		b.Leave()
		return fmt.Errorf("%w: it has ended, or is connected to another server", errLost)
	}
	return nil
}

// Confirm returns nil if the watcher of Protect was still open at some moment during the call.
// Otherwise the error has SQLSTATE 40001. A branch with a mark needs no confirmation.
func (b *Branch) Confirm(ctx context.Context) error {
	if b.usesMark() {
		return nil
	}
	if err := b.watcher.confirm(ctx); err != nil {
		b.Watchers.discard(b.watcher)
		return fmt.Errorf("%w: %w", errLost, err)
	}
	return nil
}

// Leave lets the watcher end. It must be called after Join or Protect, and may be called again.
func (b *Branch) Leave() {
	if b.watcher != nil {
		b.Watchers.leave(b.watcher)
		b.watcher = nil
	}
}

// queryRow runs statements of which exactly one returns a row.
func queryRow(ctx context.Context, conn *pgconn.PgConn, sql string, columns int) ([][]byte, error) {
	results, err := conn.Exec(ctx, sql).ReadAll()
	if err != nil {
		return nil, err
	}
	for _, r := range results {
		if len(r.Rows) == 1 && len(r.Rows[0]) == columns {
			return r.Rows[0], nil
		}
	}
	return nil, pgbranch.ErrProtocol
}
