package sqltx

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"strings"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/branches"
	"github.com/gavel-tx/gavel/client/internal/helpers"
	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/internal/postgres/pgopening"
)

// Open returns a *sql.DB whose statements run in the transaction of their context. It is for
// libraries that want a *sql.DB, such as gorm, ent, bun and sqlx:
//
//	accounts := sqltx.Open(sqltx.New("bank_a", pool, sqltx.PostgreSQL))
//
// Within InTx, the methods behave as follows:
//
//	BeginTx, Commit, Rollback  create, release and roll back to a savepoint. The whole transaction
//	                           rolls back if a Tx outlives its context or the function, or if its
//	                           Rollback also undoes the writes of other code. An isolation level
//	                           and ReadOnly are refused, unless InTx has the same options
//	a Tx or a Conn             is a helper, with its own settings and temporary tables. See
//	                           docs/reference/helpers.md
//	PrepareContext             sends nothing. The statement can be used in all transactions
//	errors                     have the same effect as with a [DB], unless they happen
//	                           within a Tx that is rolled back
//	open rows                  block other statements, as with a DB. If the function returns nil,
//	                           their statement runs to its end before the commit
//	goroutines                 take turns where their locks would wait. Once a helper has run, a
//	                           statement also waits for open rows, until they are idle for 5 s
//
// If the context has no transaction, a call returns client.ErrNoTransaction, or autocommits if db
// has the option [AllowAutocommit]. This includes methods that take no context, such as Exec. Their
// error names the method to use instead.
//
// Close the result after use; db's pool stays open. The result has no database connections of its
// own. Call its SetMaxOpenConns before concurrent use: the next statement moves that limit to db's
// pool, unless the pool has a lower limit. Close restores the pool's own limit, or the lowest limit
// of its other open results. Use the pool for Stats and the other settings.
func Open(db *DB) *sql.DB {
	limit := &limitMover{pool: db.pool}
	limit.opened = sql.OpenDB(txConnector{db, limit})
	return limit.opened
}

// txConnector is the driver.Connector for [Open].
type txConnector struct {
	db    *DB
	limit *limitMover
}

// Connect implements driver.Connector. It ignores the context, which may belong to the pool or to a
// caller that has stopped waiting.
func (d txConnector) Connect(context.Context) (driver.Conn, error) {
	d.limit.move()
	return &conn{db: d.db}, nil
}

// Close implements io.Closer. database/sql calls it when the result of Open is closed.
func (d txConnector) Close() error {
	d.limit.withdraw()
	return nil
}

// Driver implements driver.Connector. It returns the underlying pool's driver, because libraries
// derive the kind of database from it.
func (d txConnector) Driver() driver.Driver { return d.db.pool.Driver() }

// conn is a virtual connection for database/sql. It belongs to no transaction: each call finds the
// branch in its own context. IsValid returns false, so database/sql closes a conn after one use and
// no state carries over.
type conn struct {
	db *DB
	// tx runs the statements while a Tx is open, because they may come without a context.
	tx runner
	// autocommit is a connection of the pool, for a use without a transaction.
	autocommit *sql.Conn
	// isHeld is true for the connection of a sql.Conn. loan then has its last branch.
	isHeld bool
	loan   sender
}

var (
	_ driver.ConnBeginTx        = (*conn)(nil)
	_ driver.ConnPrepareContext = (*conn)(nil)
	_ driver.ExecerContext      = (*conn)(nil)
	_ driver.QueryerContext     = (*conn)(nil)
	_ driver.Pinger             = (*conn)(nil)
	_ driver.NamedValueChecker  = (*conn)(nil)
	_ driver.Validator          = (*conn)(nil)
)

// IsValid implements driver.Validator. database/sql calls it after each use.
func (c *conn) IsValid() bool { return false }

// Close implements driver.Conn.
func (c *conn) Close() error {
	c.endLoan()
	if c.autocommit == nil {
		return nil
	}
	return c.autocommit.Close()
}

// CheckNamedValue leaves all arguments as they are, for the driver of the pool.
func (c *conn) CheckNamedValue(*driver.NamedValue) error { return nil }

// runnerFor returns the Tx, branch or connection that runs a statement with ctx. method is the name
// that the error suggests if the application passed no context.
func (c *conn) runnerFor(ctx context.Context, method, query string) (runner, error) {
	if c.tx != nil {
		return c.tx, nil
	}
	b, err := c.db.joinBranch(ctx, query)
	switch {
	case err == nil:
		b.MarkIndirect()
		return c.senderAt(b), nil
	case !errors.Is(err, client.ErrNoTransaction):
		return nil, err
	case c.db.autocommit || isVersionQuery(query):
		return c.autocommitConn(ctx)
	case ctx == context.Background():
		return nil, fmt.Errorf("sqltx: %s: a call without a context belongs to no transaction, "+
			"and was not sent; write %s(ctx, …), or db.WithContext(ctx) with gorm: %w",
			c.db.resource, method, err)
	}
	return nil, fmt.Errorf("sqltx: %s: the statement was not sent: %w", c.db.resource, err)
}

// noteHolder is called first by each method that database/sql can call for a sql.Conn.
func (c *conn) noteHolder() { c.isHeld = c.isHeld || c.tx == nil && isCalledByConn() }

// senderAt returns the sender of the statements outside a Tx.
func (c *conn) senderAt(b *branch) sender {
	if !c.isHeld {
		return sender{branch: b}
	}
	if c.loan.branch != b {
		c.endLoan()
		c.loan = sender{b, helpers.Sender{Loan: helpers.NewLoan()}}
	}
	return c.loan
}

func (c *conn) endLoan() {
	if c.loan.branch != nil {
		c.loan.from.Loan.End()
	}
}

// isVersionQuery reports whether a query reads the server's version and nothing else. Libraries
// send this query when they open a database, outside of any transaction.
func isVersionQuery(query string) bool {
	return strings.EqualFold(strings.TrimSpace(query), "SELECT VERSION()")
}

// autocommitConn returns a pool connection, which c.Close releases.
func (c *conn) autocommitConn(ctx context.Context) (runner, error) {
	if c.autocommit == nil {
		autocommit, err := c.db.pool.Conn(ctx)
		if err != nil {
			return nil, err
		}
		c.autocommit = autocommit
	}
	return c.autocommit, nil
}

// ExecContext implements driver.ExecerContext.
func (c *conn) ExecContext(
	ctx context.Context, query string, args []driver.NamedValue,
) (driver.Result, error) {
	c.noteHolder()
	target, err := c.runnerFor(ctx, "ExecContext", query)
	if err != nil {
		return nil, err
	}
	r, err := target.ExecContext(ctx, query, toQueryArgs(args)...)
	return r, translateError(target, err)
}

// QueryContext implements driver.QueryerContext.
func (c *conn) QueryContext(
	ctx context.Context, query string, args []driver.NamedValue,
) (driver.Rows, error) {
	c.noteHolder()
	target, err := c.runnerFor(ctx, "QueryContext", query)
	if err != nil {
		return nil, err
	}
	r := &rows{target: target}
	if err := r.open(ctx, query, toQueryArgs(args)); err != nil {
		return nil, r.translate(err)
	}
	return r, nil
}

// toQueryArgs converts driver arguments back to the form that the application passed.
func toQueryArgs(args []driver.NamedValue) []any {
	values := make([]any, len(args))
	for i, a := range args {
		values[i] = a.Value
		if a.Name != "" {
			values[i] = sql.Named(a.Name, a.Value)
		}
	}
	return values
}

// translateError adapts the error of a branch's statement for database/sql and ORMs.
//
// It hides driver.ErrBadConn, because database/sql would retry the statement on another connection.
// It also unwraps MySQL errors, because libraries recognize them by a type assertion.
func translateError(target runner, err error) error {
	if _, ok := target.(sender); !ok || err == nil {
		return err
	}
	if errors.Is(err, driver.ErrBadConn) {
		return fmt.Errorf("%w (%v)", branches.ErrSession, err)
	}
	if e, ok := err.(*xabranch.StatementError); ok && xabranch.Number(e) != 0 {
		if inner := e.Unwrap(); errors.Unwrap(inner) == nil {
			return inner
		}
	}
	return err
}

// BeginTx implements driver.ConnBeginTx.
func (c *conn) BeginTx(ctx context.Context, o driver.TxOptions) (driver.Tx, error) {
	c.noteHolder()
	on, err := c.runnerFor(ctx, "BeginTx", pgopening.Savepoint)
	if err != nil {
		return nil, err
	}
	t := &tx{c: c, previous: c.tx}
	switch on := on.(type) {
	case sender:
		t.Tx, t.target, err = on.beginTx(ctx, o)
	case *sql.Conn:
		var inner *sql.Tx
		inner, err = on.BeginTx(ctx, &sql.TxOptions{
			Isolation: sql.IsolationLevel(o.Isolation), ReadOnly: o.ReadOnly})
		t.Tx, t.target = inner, inner
	default:
		err = errors.New("sqltx: a Tx is open on this connection")
	}
	if err != nil {
		return nil, translateError(on, err)
	}
	c.tx = t.target
	return t, nil
}

// Begin implements driver.Conn.
func (c *conn) Begin() (driver.Tx, error) {
	return c.BeginTx(context.Background(), driver.TxOptions{})
}

// tx is a driver.Tx. Until it ends, the statements of c run on target.
type tx struct {
	driver.Tx
	c                *conn
	target, previous runner
}

// Commit implements driver.Tx.
func (t *tx) Commit() error {
	t.c.tx = t.previous
	return translateError(t.target, t.Tx.Commit())
}

// Rollback implements driver.Tx.
func (t *tx) Rollback() error {
	t.c.tx = t.previous
	return translateError(t.target, t.Tx.Rollback())
}

// Ping implements driver.Pinger.
func (c *conn) Ping(ctx context.Context) error {
	text := c.db.dialect.pingSQL()
	b, err := c.db.joinBranch(ctx, text)
	switch {
	case errors.Is(err, client.ErrNoTransaction):
		return c.db.pool.PingContext(ctx)
	case err != nil:
		return err
	}
	target := c.senderAt(b)
	if inner, ok := c.tx.(sender); ok && inner.branch == b {
		target = inner
	}
	_, err = target.ExecContext(ctx, text)
	return translateError(target, err)
}

// Prepare implements driver.Conn.
func (c *conn) Prepare(query string) (driver.Stmt, error) {
	return c.PrepareContext(context.Background(), query)
}

// PrepareContext implements driver.ConnPrepareContext. It sends nothing: the underlying drivers
// prepare frequent statements automatically.
func (c *conn) PrepareContext(_ context.Context, query string) (driver.Stmt, error) {
	c.noteHolder()
	return &stmt{c, query}, nil
}

// stmt is a driver.Stmt that only stores its SQL.
type stmt struct {
	c     *conn
	query string
}

var (
	_ driver.StmtExecContext  = (*stmt)(nil)
	_ driver.StmtQueryContext = (*stmt)(nil)
)

// Close implements driver.Stmt.
func (s *stmt) Close() error { return nil }

// NumInput implements driver.Stmt. The number is not known before the statement runs.
func (s *stmt) NumInput() int { return -1 }

// ExecContext implements driver.StmtExecContext.
func (s *stmt) ExecContext(
	ctx context.Context, args []driver.NamedValue,
) (driver.Result, error) {
	return s.c.ExecContext(ctx, s.query, args)
}

// QueryContext implements driver.StmtQueryContext.
func (s *stmt) QueryContext(ctx context.Context, args []driver.NamedValue) (driver.Rows, error) {
	return s.c.QueryContext(ctx, s.query, args)
}

// errLegacyMethod is returned by methods that database/sql calls only on drivers without contexts.
var errLegacyMethod = errors.New("sqltx: call the methods of database/sql, not those of its driver")

// Exec implements driver.Stmt.
func (s *stmt) Exec([]driver.Value) (driver.Result, error) { return nil, errLegacyMethod }

// Query implements driver.Stmt.
func (s *stmt) Query([]driver.Value) (driver.Rows, error) { return nil, errLegacyMethod }
