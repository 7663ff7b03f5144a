package sqltx

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/branches"
	"github.com/gavel-tx/gavel/client/internal/postgres"
	"github.com/gavel-tx/gavel/participant/login"
	"github.com/gavel-tx/gavel/txn"
)

// Dialect is the kind of database of a *sql.DB.
type Dialect uint8

const (
	// PostgreSQL is the dialect of the driver github.com/jackc/pgx/v5/stdlib. With another driver
	// no branch can be opened: only this one lets a session be prepared.
	PostgreSQL Dialect = 1
	// MariaDB is the dialect of the driver github.com/go-sql-driver/mysql, and no other.
	MariaDB Dialect = 2
	// MySQL is the same dialect: the server says itself which of the two it is.
	MySQL = MariaDB
)

// DB is one database that takes part in transactions, with the application's *sql.DB. It is safe
// for concurrent use, except that one transaction does one thing at a time there.
type DB struct {
	resource     string
	pool         *sql.DB
	dialect      Dialect
	owner        string
	expect       txn.Identity
	autocommit   bool
	experimental bool
	readOnly     bool
	extra        postgres.Extra
	credentials  login.Source
	fences       *postgres.Fences
}

// Option refines a DB.
type Option func(*DB)

// OwnerRole makes this role the owner of prepared branches, whatever role the coordinator names.
// PostgreSQL lets only the owner or a superuser finish them. So the roles of the coordinator and of
// the application are both made members of one NOLOGIN role. Defaults to the role that the
// coordinator names, or else to the application's own role. It has no effect at MariaDB, where
// every account may finish branches.
func OwnerRole(role string) Option { return func(db *DB) { db.owner = role } }

// Expect refuses to prepare in any other database than this one, whatever the pool's address leads
// to. Defaults to none. The coordinator checks every vote anyway.
func Expect(id txn.Identity) Option { return func(db *DB) { db.expect = id } }

// Credentials is for a PostgreSQL pool with a limit whose password changes. While the pool is full,
// the search for deadlocks and consistent reads make one more connection, and database/sql hides
// how the pool logs in. Defaults to the credentials with which the branch's connection was made.
func Credentials(f login.Func) Option { return func(db *DB) { db.credentials = f } }

// ReadOnly makes the database refuse writes in every transaction. It is for the pool of a read-only
// resource: its standby may be promoted, and a transaction that uses one database alone commits
// there without the coordinator. Defaults to the option of the transaction.
func ReadOnly() Option { return func(db *DB) { db.readOnly = true } }

// AllowAutocommit lets calls without a transaction in their context go straight to the pool, where
// each statement commits separately. Defaults to client.ErrNoTransaction.
func AllowAutocommit() Option { return func(db *DB) { db.autocommit = true } }

// ExperimentalMySQL lets branches be prepared at a MySQL before 8.0.30, which may lose them in a
// crash. Defaults to a refusal when the transaction commits.
func ExperimentalMySQL() Option { return func(db *DB) { db.experimental = true } }

// New makes a DB of a pool, which stays the caller's, and the name under which its database is
// registered at the coordinator. The pool needs one free connection for each transaction that uses
// it.
func New(resource string, pool *sql.DB, d Dialect, opts ...Option) *DB {
	db := &DB{resource: resource, pool: pool, dialect: d, extra: make(postgres.Extra, 1),
		fences: &postgres.Fences{}}
	for _, o := range opts {
		o(db)
	}
	return db
}

// Resource is the name under which the database is registered.
func (db *DB) Resource() string { return db.resource }

// Errors of statements within a transaction.
var (
	// ErrBusy is returned when a transaction is asked to do two things at once at one database:
	// while rows are open, or from two goroutines. The second statement was not sent, and the
	// transaction rolls back.
	ErrBusy = branches.ErrBusy
	// ErrControl is returned for SQL that would begin, end or prepare a transaction. It was not
	// sent.
	ErrControl = branches.ErrControl
	// ErrEnded is returned after SQL has ended the branch's transaction anyway, as the second
	// statement of a text may. The earlier work of the branch is committed or rolled back, as that
	// SQL decided. Nothing more is sent, and all other branches roll back.
	ErrEnded = branches.ErrEnded
)

// ErrPrepare is returned by PrepareContext within a transaction, which goes on.
var ErrPrepare = errors.New("sqltx: a statement cannot be prepared within a transaction: run it " +
	"by ExecContext or QueryContext")

// ExecContext is that of database/sql, in the transaction of ctx.
func (db *DB) ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error) {
	on, err := db.at(ctx, query)
	if err != nil {
		return nil, err
	}
	return on.ExecContext(ctx, query, args...)
}

// QueryContext is that of database/sql, in the transaction of ctx. Until its rows are closed, or
// read to their end, the transaction can do nothing else at this database.
func (db *DB) QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error) {
	on, err := db.at(ctx, query)
	if err != nil {
		return nil, err
	}
	return on.QueryContext(ctx, query, args...)
}

// QueryRowContext is that of database/sql, in the transaction of ctx. Until its Scan the
// transaction can do nothing else at this database.
func (db *DB) QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row {
	on, err := db.at(ctx, query)
	if err != nil {
		return failedRow(ctx, err)
	}
	return on.QueryRowContext(ctx, query, args...)
}

// at returns where the statements of ctx run.
func (db *DB) at(ctx context.Context, query string) (runner, error) {
	b, err := db.branch(ctx, query)
	switch {
	case db.canAutocommit(err):
		return db.pool, nil
	case err != nil:
		return nil, err
	}
	return b, nil
}

// PrepareContext is for a DB without a transaction in ctx, if it allows autocommit. Within one it
// returns ErrPrepare.
func (db *DB) PrepareContext(ctx context.Context, query string) (*sql.Stmt, error) {
	_, err := db.branch(ctx, "")
	switch {
	case db.canAutocommit(err):
		return db.pool.PrepareContext(ctx, query)
	case err != nil:
		return nil, err
	}
	return nil, ErrPrepare
}

// canAutocommit reports whether a call without a transaction may go to the pool.
func (db *DB) canAutocommit(err error) bool {
	return db.autocommit && errors.Is(err, client.ErrNoTransaction)
}

// failedRow is a row whose Scan returns err. Only database/sql makes one: it is that of a pool that
// cannot connect.
func failedRow(ctx context.Context, err error) *sql.Row {
	none := sql.OpenDB(connector{err: err})
	defer none.Close()
	return none.QueryRowContext(context.WithoutCancel(ctx), "")
}

// connector makes a pool of one connection, or of an error.
type connector struct {
	conn driver.Conn
	err  error
}

func (c connector) Connect(context.Context) (driver.Conn, error) { return c.conn, c.err }

func (c connector) Driver() driver.Driver { return nil }

// branch is that of ctx's transaction at this database. Next is the text that it will run.
func (db *DB) branch(ctx context.Context, next string) (*branch, error) {
	open := func(ctx context.Context, o client.OpenOptions) (client.Branch, error) {
		return db.open(ctx, o, next)
	}
	return branches.Join[*branch](ctx, db.resource, open)
}
