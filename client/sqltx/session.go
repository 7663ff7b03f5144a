package sqltx

import (
	"context"
	"database/sql"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/branches"
	"github.com/gavel-tx/gavel/client/internal/xa"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// session is the dialect-specific part of a branch.
type session interface {
	runner
	branches.Reporter
	branches.Ender
	preparer
	State() branches.State
	Cut()
}

// runner runs the application's statements. Cancelling ctx closes the returned rows.
type runner interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}

// preparer has the session methods that package branches does not define.
type preparer interface {
	// admitStatement returns an error if the statement must not be sent.
	admitStatement(ctx context.Context, text string) error
	// watchStatement calls f, which runs a statement, and watches for lock waits meanwhile.
	watchStatement(f func() error) error
	prepare(ctx context.Context, name txn.Name, owner txn.Owner, expect txn.Identity) client.Ending
	// identityError returns the error that prepare wraps at an unexpected database.
	identityError() error
	// clearFailure is called after a rollback to a savepoint that precedes all failures.
	clearFailure()
	// hasOpenRows may be called without holding the connection.
	hasOpenRows() bool
	// cleanUp releases the session's resources, except for its connection.
	cleanUp()
}

// beginOptions configure a new session.
type beginOptions struct {
	client.OpenOptions
	// These fields are for MySQL. grant is set if isEnlisted is true. earlierWaits is the pool's
	// WaitCount before the request for the connection.
	offer        xa.Offer
	grant        xa.Grant
	isEnlisted   bool
	earlierWaits int64
	// fence has the lock tokens that the branch must check, or is nil.
	fence *pgbranch.Fence
	// firstSQL is the statement that the branch will run first.
	firstSQL string
}

// beginSession begins a branch on conn. The caller still owns conn.
func (d Dialect) beginSession(
	ctx context.Context, db *DB, conn *sql.Conn, o beginOptions,
) (session, error) {
	if d == mySQL {
		return beginMaria(ctx, db, conn, o)
	}
	return beginPostgres(ctx, db, conn, o)
}

// controlKeyword returns the first word of a transaction control statement, or "" for other SQL.
func (d Dialect) controlKeyword(text string) string {
	if d == mySQL {
		return mariaControlKeyword(text)
	}
	return pgbranch.Controls(text)
}

// needsNameAtBegin reports whether a branch needs its prepared name before its first statement.
func (d Dialect) needsNameAtBegin() bool { return d == mySQL }

// pingSQL is a statement that takes no snapshot, and does not change FOUND_ROWS().
func (d Dialect) pingSQL() string {
	if d == PostgreSQL {
		return "SHOW server_version"
	}
	return "DO 1"
}
