package pgxtx

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/client/internal/branches"
	"github.com/gavel-tx/gavel/client/internal/postgres"
	"github.com/gavel-tx/gavel/internal/pgopening"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
)

// A branch begins with its first statement: BEGIN and what belongs to it travel in the same packet,
// which saves every branch a round trip. BEGIN is sent separately only if the application would
// notice the difference: before a COPY, a savepoint, a statement with options or rewriters, or text
// that may be none or several statements, and where the application traces its queries one by one
// or wants the simple protocol. An error of such a first statement is wrapped by pgx as one of a
// batch. Statements that must precede the snapshot get a separate BEGIN too: see package pgopening.

// errNotBegun is why a branch can only roll back whose BEGIN did not take effect: nothing else may
// be sent, because it would commit immediately.
var errNotBegun = errors.New("pgxtx: the branch could not be begun with its first statement")

// pgxTx is pgx's transaction, or nil before the branch has begun.
func (b *branch) pgxTx() pgx.Tx {
	b.begun.Lock()
	defer b.begun.Unlock()
	return b.begun.tx
}

// ensureBegun begins the branch by a separate BEGIN, and sends what must precede the texts. The
// caller holds the connection.
func (b *branch) ensureBegun(ctx context.Context, texts ...string) error {
	if b.pgxTx() == nil {
		opts := b.server.Opening.Begin(b.beginOpts, texts...)
		if err := b.beginBy(ctx, pgbranch.BeginSQL(opts)); err != nil || len(texts) == 0 {
			return err
		}
	}
	return b.server.Before(ctx, texts...)
}

// isBeginning reports whether pgbranch.BeginSteps are still to be sent, perhaps without BEGIN.
func (b *branch) isBeginning() bool {
	return b.pgxTx() == nil || b.server.Opening.LacksOnlyGuard()
}

// choosePipeline reports whether texts that could travel with pgbranch.BeginSteps do so. Those
// steps take the snapshot.
func (b *branch) choosePipeline(texts ...string) bool {
	b.server.Opening.AvoidEarlyNumber()
	return !pgopening.PrecedesSnapshot(texts...)
}

// exposeConn ends the opening, because the application's statements can no longer be seen.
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

// beginBy begins the branch by a text that starts with pgbranch.BeginSQL.
func (b *branch) beginBy(ctx context.Context, sql string) error {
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

// canPipeline reports whether a statement may travel with BEGIN.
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

// canPipelineBatch reports the same of all statements of a batch. pgx refuses a batch that begins a
// transaction.
func (b *branch) canPipelineBatch(batch *pgx.Batch) bool {
	for _, q := range batch.QueuedQueries {
		if !b.canPipeline(q.SQL, q.Arguments) {
			return false
		}
	}
	return pgx.FailedBatchResults(batch, errNotBegun).Tx() == nil
}

// beginWithQueries begins the branch together with queries. On success the results are those of the
// queries, and must be closed; on an error nothing is open. The caller holds the connection.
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

// readBeginResult reads the answer to the statement after BEGIN.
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
		_ = results.Close() // the error of the query is the one to tell
		return rows, nil, err
	}
	return rows, func() { _ = results.Close() }, nil
}

func singleQueryBatch(sql string, args []any) []*pgx.QueuedQuery {
	var b pgx.Batch
	b.Queue(sql, args...)
	return b.QueuedQueries
}

// queryArgs are the arguments of a statement as pgx gets them.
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
