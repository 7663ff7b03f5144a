package pgxtx

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/client/internal/branches"
	"github.com/gavel-tx/gavel/client/internal/postgres"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pgopening"
)

// BEGIN and its setup statements are pipelined with a branch's first statement, which saves a round
// trip. pgx then wraps that statement's error as a batch error. BEGIN is sent separately if the
// application would notice the difference: before a COPY, a savepoint, a statement with options or
// rewriters, or SQL that may be empty or have several statements. It is also separate with a query
// tracer or the simple protocol, and before statements that must precede the snapshot: see package
// pgopening.

// errNotBegun fails a branch whose BEGIN did not take effect. Nothing else may be sent, because it
// would autocommit.
var errNotBegun = errors.New("pgxtx: the branch could not be begun with its first statement")

// pgxTx is pgx's transaction, or nil before the branch has begun.
func (b *branch) pgxTx() pgx.Tx {
	b.begun.Lock()
	defer b.begun.Unlock()
	return b.begun.tx
}

// ensureBegun sends a separate BEGIN if needed, and any setup that must precede texts. The caller
// holds the connection.
func (b *branch) ensureBegun(ctx context.Context, texts ...string) error {
	if b.pgxTx() == nil && b.HasWatcher() {
		return b.beginWithSQL(ctx, b.server.Serializable.BeginSQL(b.beginOpts))
	}
	if b.pgxTx() == nil {
		opts := b.server.Opening.Begin(b.beginOpts, b.server.ResolveNames(texts...)...)
		if err := b.beginWithSQL(ctx, pgbranch.BeginSQL(opts)); err != nil || len(texts) == 0 {
			return err
		}
	}
	return b.server.Before(ctx, texts...)
}

// isBeginning reports whether pgbranch.BeginSteps are still to be sent, perhaps without BEGIN.
func (b *branch) isBeginning() bool {
	return b.pgxTx() == nil || b.server.Opening.LacksOnlyGuard()
}

// choosePipeline reports whether to pipeline texts with pgbranch.BeginSteps. Those steps take the
// snapshot, so it returns false for statements that must precede the snapshot.
func (b *branch) choosePipeline(texts ...string) bool {
	b.server.Opening.AvoidEarlyNumber()
	return !pgopening.PrecedesSnapshot(b.server.ResolveNames(texts...)...)
}

// exposeConn sends all postponed setup before the application gets the raw connection, whose
// statements this package cannot see.
func (b *branch) exposeConn() {
	var err error
	b.RunIfIdle(func() {
		ctx, cancel := context.WithTimeout(context.Background(), b.beginOpts.IdleTimeout)
		defer cancel()
		err = b.server.Before(ctx, pgopening.Query)
	})
	if err != nil {
		b.failTx(err)
	}
	b.MarkUnwatched(branches.UntilEnd)
}

// beginWithSQL begins the branch with sql, which starts with pgbranch.BeginSQL.
func (b *branch) beginWithSQL(ctx context.Context, sql string) error {
	tx, err := b.conn.BeginTx(ctx, pgx.TxOptions{BeginQuery: sql})
	if err != nil {
		err = fmt.Errorf("%w: %w", errNotBegun, b.db.fences.Explain(err, b.beginOpts))
		b.Abandon(err, true)
		return err
	}
	b.setTx(tx)
	return nil
}

func (b *branch) setTx(tx pgx.Tx) {
	b.begun.Lock()
	defer b.begun.Unlock()
	b.begun.tx = tx
}

// canPipeline reports whether a statement may be pipelined with BEGIN.
func (b *branch) canPipeline(sql string, args []any) bool {
	first, _ := pgbranch.FirstWord(sql)
	if b.mode.separateBegin || first == "" || pgbranch.Several(sql) {
		return false
	}
	for _, a := range args {
		switch a.(type) {
		case pgx.QueryExecMode, pgx.QueryResultFormats, pgx.QueryResultFormatsByOID,
			pgx.QueryRewriter:
			return false
		}
	}
	return true
}

// canPipelineBatch reports whether a whole batch may be pipelined with BEGIN. A batch that begins
// its own transaction is left for pgx to reject.
func (b *branch) canPipelineBatch(batch *pgx.Batch) bool {
	for _, q := range batch.QueuedQueries {
		if !b.canPipeline(q.SQL, q.Arguments) {
			return false
		}
	}
	return pgx.FailedBatchResults(batch, errNotBegun).Tx() == nil
}

// beginWithQueries begins the branch together with queries. On success the caller must close the
// returned results; on an error nothing is open. The caller holds the connection.
func (b *branch) beginWithQueries(
	ctx context.Context, queries []*pgx.QueuedQuery,
) (pgx.BatchResults, error) {
	wantMark := len(queries) > 0 && isQueueable(queries[0].SQL)
	steps := pgbranch.BeginSteps(b.pgConn(), b.beginOpts, wantMark)
	pipeline := &pgx.Batch{}
	needsBegin := b.pgxTx() == nil
	if needsBegin {
		pipeline.BeginTx(pgx.TxOptions{BeginQuery: steps[0].SQL})
	}
	b.server.Opening = pgopening.Opening{}
	for _, s := range steps[1:] {
		pipeline.Queue(s.SQL, s.Args...)
	}
	pipeline.QueuedQueries = append(pipeline.QueuedQueries, queries...)
	results := b.conn.SendBatch(ctx, pipeline)
	var err error
	if needsBegin {
		b.setTx(results.Tx())
		_, err = results.Exec()
	}
	if err == nil && len(steps) > 1 {
		err = b.readBeginResult(results, wantMark)
	}
	if err != nil {
		return nil, b.failBegin(results, err)
	}
	return results, nil
}

// readBeginResult reads the result of the statement after BEGIN.
func (b *branch) readBeginResult(results pgx.BatchResults, wantMark bool) error {
	rows, err := results.Query()
	if err != nil {
		return err
	}
	defer rows.Close()
	if rows.Next() && wantMark {
		if b.server.Mark, err = pgbranch.ReadMark(b.pgConn(), rows.RawValues()); err != nil {
			return err
		}
	}
	rows.Close()
	return rows.Err()
}

// failBegin closes the results of a BEGIN that failed.
func (b *branch) failBegin(results pgx.BatchResults, err error) error {
	if closeErr := results.Close(); errors.Is(err, pgx.ErrTxClosed) {
		err = closeErr
	}
	err = b.db.fences.Explain(err, b.beginOpts)
	b.Abandon(fmt.Errorf("%w: %w", errNotBegun, err), true)
	return err
}

func (b *branch) beginWithExec(
	ctx context.Context, sql string, args []any,
) (tag pgconn.CommandTag, err error) {
	results, err := b.beginWithQueries(ctx, singleQueryBatch(sql, args))
	if err != nil {
		return tag, err
	}
	tag, err = results.Exec()
	if closeErr := results.Close(); err == nil {
		err = closeErr
	}
	return tag, err
}

// beginWithQuery begins the branch with a query. The function that it returns must be called when
// the rows have ended.
func (b *branch) beginWithQuery(
	ctx context.Context, sql string, args []any,
) (pgx.Rows, func(), error) {
	results, err := b.beginWithQueries(ctx, singleQueryBatch(sql, args))
	if err != nil {
		return errRows{err}, nil, err
	}
	rows, err := results.Query()
	if err != nil {
		_ = results.Close() // The query's error takes precedence.
		return rows, nil, err
	}
	return rows, func() { _ = results.Close() }, nil
}

func singleQueryBatch(sql string, args []any) []*pgx.QueuedQuery {
	var b pgx.Batch
	b.Queue(sql, args...)
	return b.QueuedQueries
}

// queryArgs adds the pgx option for unnamed statements if the connection goes through a pooler.
func (b *branch) queryArgs(args []any) []any {
	if b.mode.viaPooler {
		return postgres.UnnamedArgs(args)
	}
	return args
}

// beginForBatch is ensureBegun for a batch, whose statements pgx prepares under names. The caller
// holds the connection.
func (b *branch) beginForBatch(ctx context.Context, texts []string) error {
	if b.mode.viaPooler && !b.deallocated {
		texts = append([]string{"DEALLOCATE ALL"}, texts...)
	}
	if err := b.ensureBegun(ctx, texts...); err != nil || !b.mode.viaPooler || b.deallocated {
		return err
	}
	b.deallocated = true
	return postgres.DeallocateStatements(ctx, b.conn.Conn())
}
