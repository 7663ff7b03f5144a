package pgxtx

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/helpers"
	"github.com/gavel-tx/gavel/internal/postgres/pgopening"
)

// Begin starts an inner transaction in the transaction of ctx, for code such as pgx.BeginFunc that
// was written for a pool. Its Commit keeps its work until InTx ends, and its Rollback undoes that
// work, errors included. Its local settings, cursors and ON COMMIT clauses end with it. Goroutines
// may run inner transactions at the same time, and take turns where their locks would wait.
//
// The inner transaction must end before the function of InTx returns. If a Rollback also undoes
// the writes of other code, the whole transaction rolls back.
func (db *DB) Begin(ctx context.Context) (pgx.Tx, error) { return db.BeginTx(ctx, pgx.TxOptions{}) }

// BeginTx is [DB.Begin] with options. It refuses an isolation level or a read-only mode that InTx
// does not have, and a BeginQuery or CommitQuery.
func (db *DB) BeginTx(ctx context.Context, o pgx.TxOptions) (pgx.Tx, error) {
	b, err := db.joinBranch(ctx)
	if db.autocommit && !hasTransaction(err) {
		return db.pool.BeginTx(ctx, o)
	} else if err != nil {
		return nil, err
	}
	if o.BeginQuery != "" || o.CommitQuery != "" {
		return nil, fmt.Errorf("%w: leave BeginQuery and CommitQuery out", ErrControl)
	}
	level := map[pgx.TxIsoLevel]sql.IsolationLevel{pgx.RepeatableRead: sql.LevelRepeatableRead,
		pgx.Serializable: sql.LevelSerializable}[o.IsoLevel]
	options := sql.TxOptions{Isolation: level, ReadOnly: o.AccessMode == pgx.ReadOnly}
	err = helpers.CheckOptions(options, client.Level(b.beginOpts.Isolation), b.beginOpts.ReadOnly)
	if err != nil {
		return nil, err
	}
	inner, err := b.helpers.Begin(ctx, helpers.Sender{})
	if err != nil {
		return nil, err
	}
	return &tx{Tx: b.pgxTx(), b: b, inner: inner}, nil
}

// helperDriver implements helpers.Driver.
type helperDriver struct{ b *branch }

// ExecCommand implements helpers.Driver.
func (d helperDriver) ExecCommand(ctx context.Context, text string) error {
	d.b.server.Watch.Begin()
	defer d.b.server.Watch.End()
	_, err := (&tx{b: d.b}).flushAndExec(ctx, text, nil)
	return err
}

// PrepareForQuery implements helpers.Driver.
func (d helperDriver) PrepareForQuery(ctx context.Context) error {
	d.b.server.Watch.Begin()
	defer d.b.server.Watch.End()
	if err := d.b.flushQueue(ctx); err != nil {
		return err
	}
	return d.b.ensureBegun(ctx, pgopening.Query)
}

// ClearFailure implements helpers.Driver. The server knows whether its transaction has failed.
func (helperDriver) ClearFailure() {}
