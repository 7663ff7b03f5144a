package pgxtx

import (
	"context"
	"strconv"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/client/internal/helpers"
	"github.com/gavel-tx/gavel/internal/postgres/pgopening"
)

// tx implements pgx.Tx for a branch, an inner transaction, or a savepoint of either. The embedded
// Tx is pgx's branch or savepoint. It may be nil in handles that stay within this package, because
// the branch may not have begun.
type tx struct {
	pgx.Tx
	b *branch
	// inner is nil outside the results of [DB.Begin].
	inner *helpers.Tx
	// savepoint names a savepoint for package helpers. pgx has its own name.
	savepoint string
	isClosed  bool
}

func newStatement(sql string, args []any) *helpers.Statement {
	return &helpers.Statement{Texts: []string{sql}, Args: [][]any{args}}
}

func (t *tx) hasEnded() bool { return t.isClosed || t.inner != nil && t.inner.HasEnded() }

// acquire takes the connection for a statement of t.
func (t *tx) acquire(ctx context.Context, st *helpers.Statement) error {
	if t.inner != nil {
		if t.hasEnded() {
			return pgx.ErrTxClosed
		}
		st.Sender = t.inner.Sender()
	}
	return t.b.acquireFor(ctx, st)
}

// Begin creates a savepoint.
func (t *tx) Begin(ctx context.Context) (pgx.Tx, error) {
	nested := &tx{b: t.b, inner: t.inner,
		savepoint: helpers.GeneratedPrefix + strconv.FormatUint(t.b.savepointCount.Add(1), 10)}
	err := t.acquire(ctx, &helpers.Statement{IsCommand: true,
		Texts: []string{"SAVEPOINT " + nested.savepoint}})
	if err != nil {
		return nil, err
	}
	t.b.useConn(func() {
		if err = t.b.flushQueue(ctx); err == nil {
			err = t.b.server.Before(ctx, pgopening.Savepoint)
		}
		if err == nil {
			nested.Tx, err = t.Tx.Begin(ctx)
		}
	})
	t.b.releaseConn(readOnlyTag(), err)
	if err != nil {
		return nil, err
	}
	return nested, nil
}

// readOnlyTag returns a command tag that does not mark the branch as a writer.
func readOnlyTag() pgconn.CommandTag { return pgconn.NewCommandTag("SELECT") }

// Commit ends a savepoint or an inner transaction. For the branch it returns ErrOwned.
func (t *tx) Commit(ctx context.Context) error {
	switch {
	case t.hasEnded():
		return pgx.ErrTxClosed
	case t.savepoint != "":
		return t.endSavepoint(ctx, "RELEASE", t.Tx.Commit)
	case t.inner != nil:
		return t.inner.Commit(ctx)
	}
	return ErrOwned
}

// Rollback undoes a savepoint or an inner transaction. For the branch it returns ErrOwned, and the
// transaction rolls back in the end.
func (t *tx) Rollback(ctx context.Context) error {
	switch {
	case t.hasEnded():
		return pgx.ErrTxClosed // A deferred Rollback after a Commit is usual, and is no failure.
	case t.savepoint != "":
		return t.endSavepoint(ctx, pgopening.Rollback, t.Tx.Rollback)
	case t.inner != nil:
		return t.inner.Rollback(ctx)
	}
	t.b.Abandon(errRollbackCalled, false)
	return ErrOwned
}

func (t *tx) endSavepoint(
	ctx context.Context, command string, end func(context.Context) error,
) (err error) {
	st := &helpers.Statement{IsCommand: true, Texts: []string{command + " " + t.savepoint}}
	if err := t.acquire(ctx, st); err != nil {
		return err
	}
	undo := command == pgopening.Rollback
	t.b.useConn(func() {
		if undo {
			err = t.b.server.Before(ctx, pgopening.Rollback)
		} else {
			err = t.b.flushQueue(ctx)
		}
		if t.isClosed = err == nil; t.isClosed && !st.IsRedundant {
			err = end(ctx)
		}
		if undo && err == nil {
			// Begin flushed the queue, so all queued statements came after the savepoint.
			t.b.clearQueue()
		}
	})
	t.b.releaseConn(readOnlyTag(), err)
	return err
}

// Exec implements pgx.Tx.
func (t *tx) Exec(
	ctx context.Context, sql string, args ...any,
) (tag pgconn.CommandTag, err error) {
	st := newStatement(sql, args)
	if err = t.acquire(ctx, st); err != nil {
		return tag, err
	}
	if st.IsRedundant {
		tag = pgconn.NewCommandTag("RELEASE")
	} else {
		t.b.useConn(func() { tag, err = t.flushAndExec(ctx, sql, args) })
	}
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
	st := newStatement(sql, args)
	st.HasRows = true
	if err := t.acquire(ctx, st); err != nil {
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
	texts, args := make([]string, len(b.QueuedQueries)), make([][]any, len(b.QueuedQueries))
	for i, q := range b.QueuedQueries {
		texts[i], args[i] = q.SQL, q.Arguments
	}
	st := &helpers.Statement{Texts: texts, Args: args, HasRows: true, HasCallbacks: true}
	if err := t.acquire(ctx, st); err != nil {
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
	st := &helpers.Statement{Texts: []string{"COPY " + table.Sanitize()}, HasCallbacks: true}
	if err = t.acquire(ctx, st); err != nil {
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
	if err = t.acquire(ctx, &helpers.Statement{Texts: []string{sql}, IsPrepare: true}); err != nil {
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
	t.exposeConn()
	t.b.hasLargeObjects.Store(true)
	return t.Tx.LargeObjects()
}

// Conn implements pgx.Tx.
func (t *tx) Conn() *pgx.Conn {
	t.exposeConn()
	return t.Tx.Conn()
}

// exposeConn also gives the session the settings of t, if the branch has helpers. Statements on the
// raw connection may write and change settings, so they count as a DO block of t.
func (t *tx) exposeConn() {
	if released, _ := t.b.WatchUse(); released == nil && t.b.helpers.IsShared() {
		ctx, cancel := context.WithTimeout(context.Background(), t.b.beginOpts.IdleTimeout)
		defer cancel()
		// After an error, the Tx has ended or the branch has recorded the error.
		if t.acquire(ctx, &helpers.Statement{IsCommand: true, Texts: []string{"DO $$$$"}}) == nil {
			t.b.releaseConn(readOnlyTag(), nil)
		}
	}
	t.b.exposeConn()
}
