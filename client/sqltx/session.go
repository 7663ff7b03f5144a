package sqltx

import (
	"context"
	"database/sql"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/branches"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// session is the database's side of a branch.
type session interface {
	runner
	branches.Reporter
	branches.Ender
	preparer
	State() branches.State
	Cut()
}

// runner runs the application's statements. The end of ctx ends rows.
type runner interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}

// preparer has what package branches leaves to the packages of database objects.
type preparer interface {
	// around calls f, which runs a statement and returns its error.
	around(f func() error) error
	prepare(ctx context.Context, name txn.Name, owner txn.Owner) client.Ending
	// restored is called after a rollback to a savepoint from before any failure.
	restored()
	// free releases what the session has besides its connection.
	free()
}

// opening is how a session is to begin.
type opening struct {
	client.OpenOptions
	// name is that of the branch, for a database that wants it first.
	name txn.Name
	// fence has the locks under which the branch works, or is nil.
	fence *pgbranch.Fence
	// first is the text for which the branch is opened.
	first string
}

// begin begins a session's branch on a connection, which stays the caller's.
func (d Dialect) begin(
	ctx context.Context, db *DB, conn *sql.Conn, o opening,
) (session, error) {
	if d == MariaDB {
		return beginMaria(ctx, db, conn, o)
	}
	return beginPostgres(ctx, db, conn, o)
}

// controls is the first word of SQL that would begin, end or prepare a transaction, or empty.
func (d Dialect) controls(text string) string {
	if d == MariaDB {
		return mariaControls(text)
	}
	return pgbranch.Controls(text)
}

// named reports whether a branch has its name from the beginning on.
func (d Dialect) named() bool { return d == MariaDB }

// rollBackTo is SQL that undoes what happened since a savepoint, which must not stay: the next one
// gets the same name. MariaDB replaces it then, and PostgreSQL would keep both.
func (d Dialect) rollBackTo(savepoint string) string {
	text := "ROLLBACK TO SAVEPOINT " + savepoint
	if d == PostgreSQL {
		text += "; RELEASE SAVEPOINT " + savepoint
	}
	return text
}

// pingSQL is a statement that takes no snapshot.
func (d Dialect) pingSQL() string {
	if d == PostgreSQL {
		return "SHOW server_version"
	}
	return "SELECT 1"
}
