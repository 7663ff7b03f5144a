//go:build integration || soak

package sqltx_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
)

// traced is a connection that counts its statements, with as few optional methods as such packages
// have.
type traced struct {
	driver.Conn
	seen *atomic.Int64
}

func (c *traced) ExecContext(
	ctx context.Context, query string, args []driver.NamedValue,
) (driver.Result, error) {
	c.seen.Add(1)
	return c.Conn.(driver.ExecerContext).ExecContext(ctx, query, args)
}

func (c *traced) QueryContext(
	ctx context.Context, query string, args []driver.NamedValue,
) (driver.Rows, error) {
	c.seen.Add(1)
	rows, err := c.Conn.(driver.QueryerContext).QueryContext(ctx, query, args)
	if err != nil {
		return nil, err
	}
	return struct{ driver.Rows }{rows}, nil
}

func (c *traced) PrepareContext(ctx context.Context, query string) (driver.Stmt, error) {
	s, err := c.Conn.(driver.ConnPrepareContext).PrepareContext(ctx, query)
	if err != nil {
		return nil, err
	}
	return tracedStmt{s, s.(driver.StmtExecContext), s.(driver.StmtQueryContext)}, nil
}

type tracedStmt struct {
	driver.Stmt
	driver.StmtExecContext
	driver.StmtQueryContext
}

// The shapes of connections that packages wrap, and how they lead to the one below.
type (
	// withRaw is that of github.com/XSAM/otelsql.
	withRaw struct{ *hidden }
	// withWrappedConn is that of Datadog's package.
	withWrappedConn struct{ *hidden }
	// Conn is embedded twice by github.com/qustavo/sqlhooks: the outer connection has no method
	// that leads inwards.
	Conn       struct{ traced }
	withFields struct {
		*Conn
		*hooked
	}
	hooked struct{ *Conn }
)

// hidden is a traced connection without a field that leads inwards.
type hidden struct{ conn traced }

func (h *hidden) Prepare(query string) (driver.Stmt, error) { return h.conn.Prepare(query) }
func (h *hidden) Close() error                              { return h.conn.Close() }
func (h *hidden) Begin() (driver.Tx, error)                 { return nil, errors.New("too old") }

func (h *hidden) ExecContext(
	ctx context.Context, query string, args []driver.NamedValue,
) (driver.Result, error) {
	return h.conn.ExecContext(ctx, query, args)
}

func (h *hidden) QueryContext(
	ctx context.Context, query string, args []driver.NamedValue,
) (driver.Rows, error) {
	return h.conn.QueryContext(ctx, query, args)
}

func (h *hidden) PrepareContext(ctx context.Context, query string) (driver.Stmt, error) {
	return h.conn.PrepareContext(ctx, query)
}

func (w withRaw) Raw() driver.Conn                 { return w.conn.Conn }
func (w withWrappedConn) WrappedConn() driver.Conn { return w.conn.Conn }

// wrapped is a driver whose connections are wrapped.
type wrapped struct {
	driver.Connector
	wrap func(traced) driver.Conn
	seen *atomic.Int64
}

func (w wrapped) Connect(ctx context.Context) (driver.Conn, error) {
	c, err := w.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	return w.wrap(traced{c, w.seen}), nil
}

// connectorOf is that of a pool.
func connectorOf(t *testing.T, pool *sql.DB, dsn string) driver.Connector {
	t.Helper()
	d, ok := pool.Driver().(driver.DriverContext)
	if !ok {
		t.Fatalf("%T has no connectors", pool.Driver())
	}
	c, err := d.OpenConnector(dsn)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// TestWrappedDrivers: their connections carry the statements, and the driver's own the rest.
func TestWrappedDrivers(t *testing.T) {
	s := newShop(t)
	for name, wrap := range map[string]func(traced) driver.Conn{
		"Raw":           func(c traced) driver.Conn { return withRaw{&hidden{c}} },
		"WrappedConn":   func(c traced) driver.Conn { return withWrappedConn{&hidden{c}} },
		"a field":       func(c traced) driver.Conn { return &c },
		"nested fields": func(c traced) driver.Conn { return &withFields{Conn: &Conn{c}} },
	} {
		t.Run(name, func(t *testing.T) {
			var bank, stock atomic.Int64
			payments := sql.OpenDB(wrapped{
				connectorOf(t, s.payments, banktest.A.DSN("postgres")), wrap, &bank})
			defer payments.Close()
			goods := sql.OpenDB(wrapped{
				connectorOf(t, s.goods, maria.DSN("app", "stock")), wrap, &stock})
			defer goods.Close()
			shop := *s
			shop.bank = sqltx.New("bank_a", payments, sqltx.PostgreSQL,
				sqltx.OwnerRole("gavel_owner"))
			shop.stock = sqltx.NewMySQL("stock", goods)
			err := s.client.InTx(t.Context(), func(ctx context.Context) error {
				var n int
				row := shop.stock.QueryRowContext(ctx, `SELECT n FROM goods WHERE id = ?`, "apples")
				if err := row.Scan(&n); err != nil || n != 100 {
					t.Errorf("%d apples: %v", n, err)
				}
				return shop.buy(ctx)
			})
			if err != nil || bank.Load() == 0 || stock.Load() == 0 {
				t.Errorf("%d and %d statements: %v", bank.Load(), stock.Load(), err)
			}
			s.want(70, 70)
			reset(t, s)
		})
	}
}

func reset(t *testing.T, s *shop) {
	t.Helper()
	_, err := s.payments.Exec(`UPDATE acct SET bal = 100`)
	_, err2 := s.goods.Exec(`UPDATE goods SET n = 100`)
	if err := errors.Join(err, err2); err != nil {
		t.Fatal(err)
	}
}
