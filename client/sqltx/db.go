package sqltx

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"sync/atomic"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/branches"
	"github.com/gavel-tx/gavel/client/internal/postgres"
	"github.com/gavel-tx/gavel/client/internal/serializable"
	"github.com/gavel-tx/gavel/client/internal/xa"
	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/internal/postgres/pglocal"
	"github.com/gavel-tx/gavel/participant/login"
	"github.com/gavel-tx/gavel/txn"
)

// Dialect is the kind of database of a *sql.DB.
type Dialect uint8

const (
	// PostgreSQL is the dialect of the driver github.com/jackc/pgx/v5/stdlib. Other PostgreSQL
	// drivers cannot open a branch.
	PostgreSQL Dialect = 1
	// mySQL is the dialect of [NewMySQL].
	mySQL Dialect = 2
)

// DB is one database that takes part in transactions, with the application's *sql.DB. It is safe
// for concurrent use. The statements of one transaction run one at a time per database.
type DB struct {
	resource     string
	pool         *sql.DB
	dialect      Dialect
	owner        string
	expect       txn.Identity
	autocommit   bool
	experimental bool
	readOnly     bool
	extraConn    postgres.Extra
	credentials  login.Source
	fences       *postgres.Fences
	watchers     *serializable.Watchers
	places       *xabranch.Cache
	catalog      *pglocal.Catalog
	// needsXA is true if the last branch could not be a delegate. The next branch is then enlisted
	// before it begins, and so learns whether the coordinator can grant the commit.
	needsXA *atomic.Bool
}

// Option configures a DB.
type Option func(*DB)

// OwnerRole makes this role the owner of prepared branches, whatever role the coordinator names.
// PostgreSQL lets only the owner or a superuser finish them. So the roles of the coordinator and of
// the application are both made members of one NOLOGIN role. Defaults to the role that the
// coordinator names, or else to the application's own role. It has no effect at MariaDB, where
// every account may finish branches.
func OwnerRole(role string) Option { return func(db *DB) { db.owner = role } }

// Expect refuses to prepare a branch unless the pool is connected to the database with this
// identity. The identity that the coordinator has registered is checked in any case.
func Expect(id txn.Identity) Option { return func(db *DB) { db.expect = id } }

// Credentials supplies the current login for a PostgreSQL pool whose password changes. Serializable
// transactions across databases open extra connections. So do deadlock detection and consistent
// reads while the pool is exhausted. database/sql does not expose the pool's login. Defaults to the
// credentials of the branch's connection.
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

// NewMySQL returns a DB for a pool of github.com/go-sql-driver/mysql, at MySQL or MariaDB. It opens
// no connection. The arguments are as for [New].
//
//   - A failed statement undoes only itself, so the function can handle a duplicate key and
//     continue. After a deadlock, or another error that has ended the server's transaction, all
//     further statements fail and the transaction rolls back.
//   - Variables, user locks and temporary tables stay on the pooled connection.
//   - After `gavel init markers`, a transaction's first such database uses no XA. Alone, it needs
//     no coordinator. If a procedure commits there, the error is a client.HeuristicError.
//   - With XA, a transaction that uses only this database commits in one phase, except at a MariaDB
//     with a binary log. It also works while the coordinator is unavailable. A second database then
//     fails with a retryable error. So do SET, CALL and other statements that might commit.
//
// If the response to a commit in one phase is lost, the error is client.ErrInDoubt. The coordinator
// cannot tell that outcome, so check the data before a retry.
func NewMySQL(resource string, pool *sql.DB, opts ...Option) *DB {
	return New(resource, pool, mySQL, opts...)
}

// New returns a DB that uses pool. Resource is the database's name at the coordinator. The caller
// still owns the pool, which needs one connection for each concurrent transaction. For MySQL and
// MariaDB, use [NewMySQL].
func New(resource string, pool *sql.DB, d Dialect, opts ...Option) *DB {
	db := &DB{resource: resource, pool: pool, dialect: d, extraConn: make(postgres.Extra, 1),
		fences: &postgres.Fences{}, watchers: &serializable.Watchers{},
		places: &xabranch.Cache{}, needsXA: &atomic.Bool{}, catalog: &pglocal.Catalog{}}
	if d == mySQL {
		db.catalog.Dialect = pglocal.MySQL
	}
	for _, o := range opts {
		o(db)
	}
	return db
}

// Resource returns the name under which the database is registered.
func (db *DB) Resource() string { return db.resource }

// Errors of statements within a transaction.
var (
	// ErrBusy is returned for a statement while the transaction has open rows at the database, or
	// if its context ends while another goroutine's statement runs. The statement was not sent, and
	// the transaction rolls back.
	ErrBusy = branches.ErrBusy
	// ErrControl is returned for SQL that would begin, end or prepare a transaction. It was not
	// sent.
	ErrControl = branches.ErrControl
	// ErrEnded is returned after SQL has ended the branch's transaction anyway, as the second
	// statement in a string can. The earlier work of the branch is committed or rolled back, as
	// that SQL decided. Nothing more is sent, and all other branches roll back.
	ErrEnded = branches.ErrEnded
)

// ErrPrepare is returned by PrepareContext within a transaction. The transaction can continue.
var ErrPrepare = errors.New("sqltx: a statement cannot be prepared within a transaction: run it " +
	"by ExecContext or QueryContext")

// ExecContext runs a statement in the transaction of ctx.
func (db *DB) ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error) {
	target, err := db.runnerFor(ctx, query)
	if err != nil {
		return nil, err
	}
	return target.ExecContext(ctx, query, args...)
}

// QueryContext runs a query in the transaction of ctx. Until its rows are closed, or read to their
// end, the transaction can do nothing else at this database.
func (db *DB) QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error) {
	target, err := db.runnerFor(ctx, query)
	if err != nil {
		return nil, err
	}
	return target.QueryContext(ctx, query, args...)
}

// QueryRowContext runs a single-row query in the transaction of ctx. Call Scan before the
// transaction runs another statement at this database.
func (db *DB) QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row {
	target, err := db.runnerFor(ctx, query)
	if err != nil {
		return failedRow(ctx, err)
	}
	return target.QueryRowContext(ctx, query, args...)
}

// runnerFor returns the branch of ctx's transaction, or the pool if autocommit applies.
func (db *DB) runnerFor(ctx context.Context, query string) (runner, error) {
	b, err := db.joinBranch(ctx, query)
	switch {
	case db.canAutocommit(err):
		return db.pool, nil
	case err != nil:
		return nil, err
	}
	return sender{branch: b}, nil
}

// PrepareContext prepares a statement on the pool if ctx has no transaction and [AllowAutocommit]
// is set. Within a transaction it returns [ErrPrepare].
func (db *DB) PrepareContext(ctx context.Context, query string) (*sql.Stmt, error) {
	_, err := db.joinBranch(ctx, "")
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

// failedRow returns a row whose Scan returns err. Only database/sql can construct such a row, so
// failedRow queries a pool that fails to connect.
func failedRow(ctx context.Context, err error) *sql.Row {
	none := sql.OpenDB(staticConnector{err: err})
	defer none.Close()
	return none.QueryRowContext(context.WithoutCancel(ctx), "")
}

// staticConnector always returns the same connection or error.
type staticConnector struct {
	conn driver.Conn
	err  error
}

func (c staticConnector) Connect(context.Context) (driver.Conn, error) { return c.conn, c.err }

func (c staticConnector) Driver() driver.Driver { return nil }

// joinBranch finds or opens the branch of ctx's transaction. next is the SQL that it will run.
func (db *DB) joinBranch(ctx context.Context, next string) (*branch, error) {
	open := func(ctx context.Context, o client.OpenOptions) (client.Branch, error) {
		return db.openBranch(ctx, o, next)
	}
	if db.dialect.needsNameAtBegin() {
		ctx = xa.MarkJoin(ctx)
	}
	return branches.Join[*branch](ctx, db.resource, open)
}
