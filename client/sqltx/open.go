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
	"github.com/gavel-tx/gavel/internal/pgopening"
	"github.com/gavel-tx/gavel/participant/mysql/xabranch"
)

// Open returns a *sql.DB whose statements run in the transaction of their context, as those of db
// do. It is for libraries that want a *sql.DB, such as gorm, ent, bun and sqlx:
//
//	accounts := sqltx.Open(sqltx.New("bank_a", pool, sqltx.PostgreSQL))
//
// Within the function of InTx
//
//	BeginTx, Commit, Rollback  make, release and roll back to a savepoint. Until a Tx ends, every
//	                           statement of the transaction at this database is within it. If its
//	                           context ends before, or the function returns, the whole
//	                           transaction rolls back. An isolation level and ReadOnly are
//	                           refused, unless InTx has the same options
//	PrepareContext             sends nothing. The statement can be used in all transactions
//	errors, open rows          have the effect that they have with a [DB], unless they happen
//	                           within a Tx that is rolled back
//
// Without a transaction in their context calls return client.ErrNoTransaction, or commit alone if
// db has the option [AllowAutocommit]. That includes every method without a context, such as Exec:
// its error says what to write.
//
// The result must be closed. Its limits, such as SetMaxOpenConns, are of no use: it has no
// connections, and uses those of the pool of db, which stays open.
func Open(db *DB) *sql.DB { return sql.OpenDB(door{db}) }

// door makes connections for [Open].
type door struct{ db *DB }

// Connect implements driver.Connector. Its context is of no use: it may be that of the pool, or of
// a caller who has stopped waiting.
func (d door) Connect(context.Context) (driver.Conn, error) { return &conn{db: d.db}, nil }

// Driver implements driver.Connector. It returns the driver of the pool below, because libraries
// derive the kind of database from it.
func (d door) Driver() driver.Driver { return d.db.pool.Driver() }

// conn is a connection as database/sql sees it. It belongs to no transaction: each call finds the
// branch by its own context. database/sql uses it once, and closes it then, because IsValid returns
// false; so nothing of one use is left for the next.
type conn struct {
	db *DB
	// tx runs the statements while a Tx is open, because they may come without a context.
	tx runner
	// autocommit is a connection of the pool, for a use without a transaction.
	autocommit *sql.Conn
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

// IsValid implements driver.Validator. database/sql asks when a use has ended.
func (c *conn) IsValid() bool { return false }

// Close implements driver.Conn.
func (c *conn) Close() error {
	if c.autocommit == nil {
		return nil
	}
	return c.autocommit.Close()
}

// CheckNamedValue leaves all arguments as they are, for the driver of the pool.
func (c *conn) CheckNamedValue(*driver.NamedValue) error { return nil }

// at returns where a statement of ctx runs. Method is what the application should have called if
// ctx is none of its own.
func (c *conn) at(ctx context.Context, method, query string) (runner, error) {
	if c.tx != nil {
		return c.tx, nil
	}
	b, err := c.db.branch(ctx, query)
	switch {
	case err == nil:
		return b, nil
	case !errors.Is(err, client.ErrNoTransaction):
		return nil, err
	case c.db.autocommit || asksForVersion(query):
		return c.single(ctx)
	case ctx == context.Background():
		return nil, fmt.Errorf("sqltx: %s: a call without a context belongs to no transaction, "+
			"and was not sent; write %s(ctx, …), or db.WithContext(ctx) with gorm: %w",
			c.db.resource, method, err)
	}
	return nil, fmt.Errorf("sqltx: %s: the statement was not sent: %w", c.db.resource, err)
}

// asksForVersion reports whether a query reads the server's version and nothing else. Libraries ask
// so when they open a database, outside of any transaction.
func asksForVersion(query string) bool {
	return strings.EqualFold(strings.TrimSpace(query), "SELECT VERSION()")
}

// single returns a connection of the pool, which is given back when this one is closed.
func (c *conn) single(ctx context.Context) (runner, error) {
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
	on, err := c.at(ctx, "ExecContext", query)
	if err != nil {
		return nil, err
	}
	r, err := on.ExecContext(ctx, query, plain(args)...)
	return r, told(on, err)
}

// QueryContext implements driver.QueryerContext.
func (c *conn) QueryContext(
	ctx context.Context, query string, args []driver.NamedValue,
) (driver.Rows, error) {
	on, err := c.at(ctx, "QueryContext", query)
	if err != nil {
		return nil, err
	}
	r, err := on.QueryContext(ctx, query, plain(args)...)
	if err != nil {
		return nil, told(on, err)
	}
	return newRows(r, func(err error) error { return told(on, err) })
}

// plain are the arguments as the application has given them.
func plain(args []driver.NamedValue) []any {
	values := make([]any, len(args))
	for i, a := range args {
		values[i] = a.Value
		if a.Name != "" {
			values[i] = sql.Named(a.Name, a.Value)
		}
	}
	return values
}

// told is the error of a statement as database/sql and libraries want it.
//
// After driver.ErrBadConn database/sql would run the statement again, on another connection: that
// must not happen within a branch. And libraries look for the driver's own error, by a type
// assertion.
func told(on runner, err error) error {
	if _, ok := on.(*branch); !ok || err == nil {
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
	on, err := c.at(ctx, "BeginTx", pgopening.Savepoint)
	if err != nil {
		return nil, err
	}
	t := &tx{c: c, before: c.tx}
	switch on := on.(type) {
	case *branch:
		t.Tx, err = on.save(ctx, o)
		t.on = on
	case *sql.Conn:
		var inner *sql.Tx
		inner, err = on.BeginTx(ctx, &sql.TxOptions{
			Isolation: sql.IsolationLevel(o.Isolation), ReadOnly: o.ReadOnly})
		t.Tx, t.on = inner, inner
	default:
		err = errors.New("sqltx: a Tx is open on this connection")
	}
	if err != nil {
		return nil, told(on, err)
	}
	c.tx = t.on
	return t, nil
}

// Begin implements driver.Conn.
func (c *conn) Begin() (driver.Tx, error) {
	return c.BeginTx(context.Background(), driver.TxOptions{})
}

// tx is a Tx on a connection, whose statements run there until it has ended.
type tx struct {
	driver.Tx
	c          *conn
	on, before runner
}

// Commit implements driver.Tx.
func (t *tx) Commit() error {
	t.c.tx = t.before
	return told(t.on, t.Tx.Commit())
}

// Rollback implements driver.Tx.
func (t *tx) Rollback() error {
	t.c.tx = t.before
	return told(t.on, t.Tx.Rollback())
}

// Ping implements driver.Pinger.
func (c *conn) Ping(ctx context.Context) error {
	text := c.db.dialect.pingSQL()
	b, err := c.db.branch(ctx, text)
	switch {
	case errors.Is(err, client.ErrNoTransaction):
		return c.db.pool.PingContext(ctx)
	case err != nil:
		return err
	}
	_, err = b.ExecContext(ctx, text)
	return told(b, err)
}

// Prepare implements driver.Conn.
func (c *conn) Prepare(query string) (driver.Stmt, error) {
	return c.PrepareContext(context.Background(), query)
}

// PrepareContext implements driver.ConnPrepareContext. The drivers below prepare frequent
// statements on their own.
func (c *conn) PrepareContext(_ context.Context, query string) (driver.Stmt, error) {
	return &stmt{c, query}, nil
}

// stmt is the text of a statement.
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

// errOld is returned by methods that database/sql calls only where the newer ones are missing.
var errOld = errors.New("sqltx: call the methods of database/sql, not those of its driver")

// Exec implements driver.Stmt.
func (s *stmt) Exec([]driver.Value) (driver.Result, error) { return nil, errOld }

// Query implements driver.Stmt.
func (s *stmt) Query([]driver.Value) (driver.Rows, error) { return nil, errOld }
