package sqltx

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"runtime"
	"strings"

	"github.com/gavel-tx/gavel/client/internal/helpers"
	"github.com/gavel-tx/gavel/internal/postgres/pgopening"
)

// innerTx is a Tx of [Open] within a branch.
//
// When the context of a Tx ends, database/sql calls Rollback from another goroutine. The function
// may have continued by then, and its later statements must not be undone without its knowledge. So
// such a call sends nothing, and the branch cannot commit.
type innerTx struct {
	tx  *helpers.Tx
	ctx context.Context
}

// beginTx begins an inner transaction, and returns the sender of its statements.
func (s sender) beginTx(ctx context.Context, o driver.TxOptions) (driver.Tx, sender, error) {
	err := helpers.CheckOptions(sql.TxOptions{Isolation: sql.IsolationLevel(o.Isolation),
		ReadOnly: o.ReadOnly}, s.beginOpts.Level, s.beginOpts.ReadOnly)
	if err != nil {
		return nil, s, err
	}
	tx, err := s.helpers.Begin(ctx, s.from)
	if err != nil {
		return nil, s, err
	}
	return innerTx{tx, ctx}, sender{s.branch, tx.Sender()}, nil
}

// Commit implements driver.Tx.
func (t innerTx) Commit() error { return t.tx.Commit(t.ctx) }

// Rollback implements driver.Tx.
func (t innerTx) Rollback() error {
	if t.ctx.Err() != nil {
		t.tx.Abandon()
		return context.Cause(t.ctx)
	}
	return t.tx.Rollback(t.ctx)
}

// helperDriver implements helpers.Driver.
type helperDriver struct{ *branch }

func (b *branch) initHelpers() {
	config := helpers.Config{Branch: &b.Branch, Driver: helperDriver{b}, Catalog: b.db.catalog,
		Controls: b.db.dialect.controlKeyword, HasOpenRows: b.session.hasOpenRows}
	if pg, ok := b.session.(*postgresSession); ok {
		config.Postgres = &pg.Session
	}
	b.helpers.Init(config)
}

// ExecCommand implements helpers.Driver.
func (d helperDriver) ExecCommand(ctx context.Context, text string) error {
	return d.sendIfAdmitted(ctx, pgopening.Savepoint, func() error {
		_, err := d.session.ExecContext(ctx, text)
		return err
	})
}

// PrepareForQuery implements helpers.Driver.
func (d helperDriver) PrepareForQuery(ctx context.Context) error {
	if pg, ok := d.session.(*postgresSession); ok {
		return pg.Before(ctx, pgopening.Query)
	}
	return nil
}

// ClearFailure implements helpers.Driver.
func (d helperDriver) ClearFailure() { d.session.clearFailure() }

// isCalledByConn reports whether a method of sql.Conn has called the driver's current method.
// database/sql does not tell a driver whether the application holds a connection, or
// takes it for one statement. Only a held connection is a helper, which costs round trips.
func isCalledByConn() bool {
	var callers [7]uintptr
	for _, pc := range callers[:runtime.Callers(4, callers[:])] {
		if strings.HasPrefix(runtime.FuncForPC(pc-1).Name(), "database/sql.(*Conn).") {
			return true
		}
	}
	return false
}
