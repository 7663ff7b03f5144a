package sqltx

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
)

// proxyConn is a driver.Conn that forwards calls to a branch's connection. It tracks open rows and
// the errors from reading or closing them, which the application might ignore.
//
// Each forwarded call is a separate call of sql.Conn.Raw, so rows that are never closed do not keep
// the connection from returning to its pool.
type proxyConn struct {
	conn *sql.Conn
	// Cancelling ctx, by stop, aborts the running statement and the open rows.
	ctx  context.Context
	stop context.CancelFunc

	mu struct {
		sync.Mutex
		// hasOpenRows is true until the rows are closed. rowsErr is the first error of any rows.
		hasOpenRows bool
		rowsErr     error
	}
}

func newProxyConn(conn *sql.Conn) *proxyConn {
	w := &proxyConn{conn: conn}
	w.ctx, w.stop = context.WithCancel(context.Background())
	return w
}

// driverConn has the methods that proxyConn needs from go-sql-driver's connection or a wrapper.
type driverConn interface {
	driver.Conn
	driver.ConnPrepareContext
	driver.ExecerContext
	driver.QueryerContext
}

type driverStmt interface {
	driver.Stmt
	driver.StmtExecContext
	driver.StmtQueryContext
}

// checkValue calls CheckNamedValue on a connection or statement that implements it.
func checkValue(checker any, v *driver.NamedValue) error {
	if c, ok := checker.(driver.NamedValueChecker); ok {
		return c.CheckNamedValue(v)
	}
	return driver.ErrSkip
}

// withDriverConn calls f with the underlying connection, and adds the SQLSTATE to server errors.
func (w *proxyConn) withDriverConn(f func(driverConn) error) error {
	return xabranch.Explain(w.conn.Raw(func(c any) error {
		conn, ok := findLayer[driverConn](c)
		if !ok {
			return wrongDriverError(c, useMySQL)
		}
		return f(conn)
	}))
}

// takeRowsState reports whether rows are open, and returns their first error since the last call.
func (w *proxyConn) takeRowsState() (open bool, failed error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	failed, w.mu.rowsErr = w.mu.rowsErr, nil
	return w.mu.hasOpenRows, failed
}

// isAlive reports whether the connection is open, as far as the driver knows.
func (w *proxyConn) isAlive() (alive bool) {
	_ = w.withDriverConn(func(c driverConn) error {
		v, ok := findLayer[driver.Validator](c)
		alive = !ok || v.IsValid()
		return nil
	})
	return alive
}

func (w *proxyConn) setOpen(open bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.hasOpenRows = open
}

// recordRowsError stores the first error other than io.EOF, and returns err.
func (w *proxyConn) recordRowsError(err error) error {
	if err == nil || err == io.EOF {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.rowsErr == nil {
		w.mu.rowsErr = err
	}
	return err
}

// withStop returns a child of ctx that w.stop also cancels. The caller must call end.
func (w *proxyConn) withStop(ctx context.Context) (inner context.Context, end func()) {
	inner, cancel := context.WithCancel(ctx)
	unregister := context.AfterFunc(w.ctx, cancel)
	return inner, func() {
		unregister()
		cancel()
	}
}

// Close does nothing, because the branch owns the connection.
func (w *proxyConn) Close() error { return nil }

// Begin always fails, because the connection is already in the branch's transaction.
func (w *proxyConn) Begin() (driver.Tx, error) { return nil, ErrControl }

// Prepare implements driver.Conn.
func (w *proxyConn) Prepare(query string) (driver.Stmt, error) {
	return w.PrepareContext(context.Background(), query)
}

// CheckNamedValue forwards to the driver.
func (w *proxyConn) CheckNamedValue(v *driver.NamedValue) error {
	return w.withDriverConn(func(c driverConn) error { return checkValue(c, v) })
}

// ExecContext forwards to the driver.
func (w *proxyConn) ExecContext(
	ctx context.Context, query string, args []driver.NamedValue,
) (r driver.Result, err error) {
	ctx, end := w.withStop(ctx)
	defer end()
	err = w.withDriverConn(func(c driverConn) (err error) {
		r, err = c.ExecContext(ctx, query, args)
		return err
	})
	return r, err
}

// QueryContext forwards to the driver.
func (w *proxyConn) QueryContext(
	ctx context.Context, query string, args []driver.NamedValue,
) (driver.Rows, error) {
	return w.openRows(ctx, func(ctx context.Context, c driverConn) (driver.Rows, error) {
		return c.QueryContext(ctx, query, args)
	})
}

// PrepareContext forwards to the driver. database/sql calls it for a statement with arguments.
func (w *proxyConn) PrepareContext(ctx context.Context, query string) (driver.Stmt, error) {
	ctx, end := w.withStop(ctx)
	defer end()
	var s driverStmt
	err := w.withDriverConn(func(c driverConn) error {
		stmt, err := c.PrepareContext(ctx, query)
		if err != nil {
			return err
		}
		var ok bool
		if s, ok = stmt.(driverStmt); !ok {
			return errors.Join(fmt.Errorf("%w: its statements are %T", ErrDriver, stmt),
				stmt.Close())
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return &proxyStmt{driverStmt: s, proxy: w}, nil
}

// proxyStmt wraps a prepared statement that is used once.
type proxyStmt struct {
	driverStmt
	proxy *proxyConn
}

// CheckNamedValue forwards to the driver, which may run application code. A panic inside
// withDriverConn closes the connection, and so fails the branch.
func (s *proxyStmt) CheckNamedValue(v *driver.NamedValue) error {
	return s.proxy.withDriverConn(func(driverConn) error { return checkValue(s.driverStmt, v) })
}

// Close forwards to the driver.
func (s *proxyStmt) Close() error {
	return s.proxy.withDriverConn(func(driverConn) error { return s.driverStmt.Close() })
}

// ExecContext forwards to the driver.
func (s *proxyStmt) ExecContext(
	ctx context.Context, args []driver.NamedValue,
) (r driver.Result, err error) {
	ctx, end := s.proxy.withStop(ctx)
	defer end()
	err = s.proxy.withDriverConn(func(driverConn) (err error) {
		r, err = s.driverStmt.ExecContext(ctx, args)
		return err
	})
	return r, err
}

// QueryContext forwards to the driver.
func (s *proxyStmt) QueryContext(
	ctx context.Context, args []driver.NamedValue,
) (driver.Rows, error) {
	return s.proxy.openRows(ctx, func(ctx context.Context, _ driverConn) (driver.Rows, error) {
		return s.driverStmt.QueryContext(ctx, args)
	})
}

// openRows runs a query and prefetches the first row, because most errors arrive with that row.
func (w *proxyConn) openRows(
	ctx context.Context, query func(context.Context, driverConn) (driver.Rows, error),
) (driver.Rows, error) {
	ctx, end := w.withStop(ctx)
	var rows driver.Rows
	err := w.withDriverConn(func(c driverConn) (err error) {
		rows, err = query(ctx, c)
		return err
	})
	if err != nil {
		end()
		return nil, err
	}
	w.setOpen(true)
	r := &proxyRows{fullRows: fullRows{rows}, proxy: w, ctx: ctx, cancel: end}
	if err := r.prefetchRow(); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// proxyRows wraps the driver's rows and reports their errors to the proxyConn.
type proxyRows struct {
	fullRows
	proxy *proxyConn
	// ctx is the query's context, and cancel releases it.
	ctx    context.Context
	cancel func()
	// firstRow holds the prefetched row until Next returns it.
	firstRow []driver.Value
	closed   bool
}

// prefetchRow reads the first row. It closes an empty result set unless another result set follows.
func (r *proxyRows) prefetchRow() error {
	first := make([]driver.Value, len(r.Columns()))
	switch err := r.readRow(first); {
	case err == nil:
		r.firstRow = first
	case err != io.EOF:
		return err
	case !r.fullRows.HasNextResultSet():
		return r.Close()
	}
	return nil
}

// Next forwards to the driver.
func (r *proxyRows) Next(dest []driver.Value) error {
	if r.firstRow != nil {
		copy(dest, r.firstRow)
		r.firstRow = nil
		return nil
	}
	if r.closed {
		return io.EOF
	}
	return r.readRow(dest)
}

func (r *proxyRows) readRow(dest []driver.Value) error {
	return r.proxy.recordRowsError(
		r.proxy.withDriverConn(func(driverConn) error { return r.fullRows.Next(dest) }))
}

// HasNextResultSet forwards to the driver.
func (r *proxyRows) HasNextResultSet() bool { return !r.closed && r.fullRows.HasNextResultSet() }

// NextResultSet forwards to the driver.
func (r *proxyRows) NextResultSet() error {
	if r.closed {
		return io.EOF
	}
	r.firstRow = nil
	return r.proxy.recordRowsError(r.proxy.withDriverConn(func(driverConn) error {
		return r.fullRows.NextResultSet()
	}))
}

// Close reads the rest of the rows, because the server may still report an error. If their context
// has ended, the connection is closed instead.
func (r *proxyRows) Close() error {
	if r.closed {
		return nil
	}
	r.closed = true
	err := r.proxy.withDriverConn(func(driverConn) error {
		if r.ctx.Err() != nil {
			return driver.ErrBadConn
		}
		return r.fullRows.Close()
	})
	r.cancel()
	r.proxy.setOpen(false)
	return r.proxy.recordRowsError(err)
}
