package pgxtx

import (
	"context"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/client/internal/postgres"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
)

// The pool's tracer (pgx.ConnConfig.Tracer) sees only queries sent through pgx. The packet that
// ends a branch bypasses pgx, so it is reported to the tracer here as one query. The branch's
// unique name is passed as an argument, because tracers group queries by their SQL.

// traceQuery reports the start of a query to the tracer. The returned function reports the end.
func (b *branch) traceQuery(
	ctx context.Context, query pgx.TraceQueryStartData,
) (endTrace func(pgbranch.Verdict)) {
	t, conn := b.mode.tracer, b.conn.Conn()
	if t == nil {
		return func(pgbranch.Verdict) {}
	}
	ctx = t.TraceQueryStart(ctx, conn, query)
	return func(v pgbranch.Verdict) {
		end := pgx.TraceQueryEndData{Err: v.Err}
		if v.Err == nil {
			end.CommandTag = pgconn.NewCommandTag(strings.ToUpper(
				strings.TrimSuffix(query.SQL, " $1")))
		}
		t.TraceQueryEnd(ctx, conn, end)
	}
}

// canSkipPrepare reports whether to assume that pgbranch's statements are still prepared. Calling
// Prepare again is free and detects a DeallocateAll, but a PrepareTracer would record each call.
// With such a tracer the call is skipped, until some connection has lost its statements.
func (db *DB) canSkipPrepare(mode connMode) bool {
	return mode.firstPrepared != nil && mode.tracesPrepare && !db.statementsLost.Load()
}

// recordStatementLoss sets statementsLost if sqlstate reports a missing prepared statement.
func (db *DB) recordStatementLoss(sqlstate string) {
	if sqlstate == postgres.StatementLost {
		db.statementsLost.Store(true)
	}
}
