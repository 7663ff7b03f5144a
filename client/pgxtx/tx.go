package pgxtx

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/adapter/pgopening"
)

// tx implements pgx.Tx for a branch or a savepoint. The embedded Tx is pgx's corresponding object.
// It may be nil in handles that stay within this package, because the branch may not have begun.
type tx struct {
	pgx.Tx
	b *branch
	// depth is 0 for the branch, or the savepoint's position in the session's single savepoint
	// stack, regardless of which handle created the savepoint.
	depth int
}

// Begin creates a savepoint.
func (t *tx) Begin(ctx context.Context) (pgx.Tx, error) {
	if err := t.b.acquireConn(); err != nil {
		return nil, err
	}
	var inner pgx.Tx
	var err error
	t.b.useConn(func() {
		if err = t.b.flushQueue(ctx); err == nil {
			err = t.b.server.Before(ctx, pgopening.Savepoint)
		}
		if err == nil {
			inner, err = t.Tx.Begin(ctx)
		}
	})
	depth := 0
	if err == nil {
		depth = t.b.PushSavepoint()
	}
	t.b.releaseConn(readOnlyTag(), err)
	if err != nil {
		return nil, err
	}
	return &tx{Tx: inner, b: t.b, depth: depth}, nil
}

// readOnlyTag returns a command tag that does not mark the branch as a writer.
func readOnlyTag() pgconn.CommandTag { return pgconn.NewCommandTag("SELECT") }

// Commit releases a savepoint. For the branch it returns ErrOwned.
func (t *tx) Commit(ctx context.Context) error {
	if t.depth == 0 {
		return ErrOwned
	}
	return t.endSavepoint(ctx, func() error { return t.Tx.Commit(ctx) }, false)
}

// Rollback undoes what happened since the savepoint was made. For the branch it returns ErrOwned,
// and the transaction rolls back in the end.
func (t *tx) Rollback(ctx context.Context) error {
	if t.depth > 0 {
		return t.endSavepoint(ctx, func() error { return t.Tx.Rollback(ctx) }, true)
	}
	t.b.Abandon(errRollbackCalled, false)
	return ErrOwned
}

func (t *tx) endSavepoint(
	ctx context.Context, end func() error, undo bool,
) error {
	if err := t.b.acquireConn(); err != nil {
		return err
	}
	var err error
	t.b.useConn(func() {
		if undo {
			err = t.b.server.Before(ctx, pgopening.Rollback)
		} else {
			err = t.b.flushQueue(ctx)
		}
		if err == nil {
			err = end()
		}
		if undo && err == nil {
			// Begin flushed the queue, so all queued statements came after the savepoint.
			t.b.clearQueue()
		}
	})
	if errors.Is(err, pgx.ErrTxClosed) {
		// A deferred Rollback after a Commit is usual, sends nothing, and is not a failure.
		t.b.Leave()
		return err
	}
	if err == nil {
		t.b.PopSavepoint(t.depth, undo)
	}
	t.b.releaseConn(readOnlyTag(), err)
	return err
}

// Exec implements pgx.Tx.
func (t *tx) Exec(
	ctx context.Context, sql string, args ...any,
) (tag pgconn.CommandTag, err error) {
	if err = t.b.acquireAfterBarrier(ctx, sql); err != nil {
		return tag, err
	}
	t.b.useConn(func() { tag, err = t.flushAndExec(ctx, sql, args) })
	t.b.releaseConn(tag, err)
	return tag, err
}

// flushAndExec runs the queued statements and then sql. The caller holds the connection.
func (t *tx) flushAndExec(ctx context.Context, sql string, args []any) (pgconn.CommandTag, error) {
	if err := t.b.flushQueue(ctx); err != nil {
		return pgconn.CommandTag{}, err
	}
	if t.b.isBeginning() && len(args) > 0 && t.b.canPipeline(sql, args) && t.b.choosePipeline(sql) {
		return t.b.beginWithExec(ctx, sql, args)
	}
	if err := t.b.ensureBegun(ctx, sql); err != nil {
		return pgconn.CommandTag{}, err
	}
	return t.pgxTx().Exec(ctx, sql, t.b.queryArgs(args)...)
}

// Query implements pgx.Tx.
func (t *tx) Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error) {
	if err := t.b.acquireAfterBarrier(ctx, sql); err != nil {
		return errRows{err}, err
	}
	var inner pgx.Rows
	var closeBatch func()
	var err error
	t.b.useConn(func() {
		if err = t.b.flushQueue(ctx); err != nil {
			inner = errRows{err}
			return
		}
		if t.b.isBeginning() && t.b.canPipeline(sql, args) && t.b.choosePipeline(sql) {
			inner, closeBatch, err = t.b.beginWithQuery(ctx, sql, args)
		} else if err = t.b.ensureBegun(ctx, sql); err == nil {
			inner, err = t.pgxTx().Query(ctx, sql, t.b.queryArgs(args)...)
		} else {
			inner = errRows{err}
		}
	})
	if err != nil {
		t.b.releaseConn(pgconn.CommandTag{}, err)
		return inner, err
	}
	t.b.Pause()
	return &rows{Rows: inner, b: t.b, closeBatch: closeBatch}, nil
}

// pgxTx is pgx's own transaction or savepoint, or nil before the branch has begun.
func (t *tx) pgxTx() pgx.Tx {
	if t.Tx != nil {
		return t.Tx
	}
	return t.b.pgxTx()
}

// QueryRow implements pgx.Tx.
func (t *tx) QueryRow(ctx context.Context, sql string, args ...any) pgx.Row {
	r, _ := t.Query(ctx, sql, args...)
	return row{r}
}

// SendBatch implements pgx.Tx.
func (t *tx) SendBatch(ctx context.Context, b *pgx.Batch) pgx.BatchResults {
	texts := make([]string, len(b.QueuedQueries))
	for i, q := range b.QueuedQueries {
		texts[i] = q.SQL
	}
	if err := t.b.acquireAfterBarrier(ctx, texts...); err != nil {
		return pgx.FailedBatchResults(b, err)
	}
	var inner pgx.BatchResults
	var err error
	t.b.useConn(func() {
		if err = t.b.flushQueue(ctx); err != nil {
			return
		}
		if t.b.isBeginning() && t.b.canPipelineBatch(b) && t.b.choosePipeline(texts...) {
			inner, err = t.b.beginWithQueries(ctx, b.QueuedQueries)
		} else if err = t.b.beginForBatch(ctx, texts); err == nil {
			inner = t.pgxTx().SendBatch(ctx, b)
		}
	})
	if err != nil {
		t.b.releaseConn(pgconn.CommandTag{}, err)
		return pgx.FailedBatchResults(b, err)
	}
	t.b.Pause()
	return &batchResults{BatchResults: inner, b: t.b}
}

// CopyFrom implements pgx.Tx.
func (t *tx) CopyFrom(
	ctx context.Context, table pgx.Identifier, columns []string, src pgx.CopyFromSource,
) (n int64, err error) {
	if err = t.b.acquireAfterBarrier(ctx); err != nil {
		return 0, err
	}
	t.b.useConn(func() {
		if err = t.b.flushQueue(ctx); err == nil {
			err = t.b.ensureBegun(ctx, pgopening.Query)
		}
		if err == nil {
			n, err = t.pgxTx().CopyFrom(ctx, table, columns, src)
		}
	})
	t.b.releaseConn(pgconn.NewCommandTag("COPY"), err)
	return n, err
}

// Prepare implements pgx.Tx: it prepares a statement, not the transaction.
func (t *tx) Prepare(
	ctx context.Context, name, sql string,
) (d *pgconn.StatementDescription, err error) {
	if err = t.b.acquireConn(sql); err != nil {
		return nil, err
	}
	t.b.useConn(func() {
		// Parsing a query takes the snapshot.
		if err = t.b.server.Before(ctx, sql); err == nil {
			d, err = t.Tx.Prepare(ctx, name, sql)
		}
	})
	t.b.releaseConn(readOnlyTag(), err)
	return d, err
}

// LargeObjects implements pgx.Tx. It counts as a write.
func (t *tx) LargeObjects() pgx.LargeObjects {
	t.b.MarkWritten()
	t.b.exposeConn()
	t.b.hasLargeObjects.Store(true)
	return t.Tx.LargeObjects()
}

// Conn implements pgx.Tx.
func (t *tx) Conn() *pgx.Conn {
	t.b.exposeConn()
	return t.Tx.Conn()
}
