package postgres

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/client/internal/lockwatch"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
)

// A pooler may assign any backend to a transaction, but a prepared statement exists on only one
// backend. pgx caches statements by default, and would run into duplicate or missing names. So a
// branch that goes through a pooler uses unnamed statements.
//
// Statements that the application prepared itself are left alone: they work with session pooling.

// pooledKey is the CustomData key that caches the result of isPooled.
const pooledKey = "github.com/gavel-tx/gavel/client/internal/postgres.pooled"

// IsThroughPooler reports whether pgx caches statements on conn although there is a pooler between
// conn and its server. The first call for a connection asks the server.
func IsThroughPooler(ctx context.Context, conn *pgx.Conn) (bool, error) {
	pooled, err := isPooled(ctx, conn.PgConn())
	return pooled && conn.Config().DefaultQueryExecMode == pgx.QueryExecModeCacheStatement, err
}

// StartWatch starts s.Watch. [IsThroughPooler] must have been called for conn.
func (s *Session) StartWatch(
	ctx context.Context, resource string, conn *pgconn.PgConn, lend lockwatch.Lend,
) {
	s.Watch.IsPooled, _ = conn.CustomData()[pooledKey].(bool)
	s.Watch.Start(ctx, resource, conn, lend)
}

func isPooled(ctx context.Context, conn *pgconn.PgConn) (bool, error) {
	data := conn.CustomData()
	pooled, known := data[pooledKey].(bool)
	if !known {
		var err error
		if pooled, err = pgbranch.Pooled(ctx, conn); err != nil {
			return false, err
		}
		data[pooledKey] = pooled
	}
	return pooled, nil
}

// UnnamedArgs prepends the pgx option for an unnamed statement. An option in args overrides it.
func UnnamedArgs(args []any) []any {
	return append([]any{pgx.QueryExecModeDescribeExec}, args...)
}

// DeallocateStatements drops all prepared statements of conn and its backend before a batch,
// because pgx has no option to send a batch unnamed. A transaction must be open, and conn must not
// be reused after that transaction.
func DeallocateStatements(ctx context.Context, conn *pgx.Conn) error {
	if err := conn.DeallocateAll(ctx); err != nil {
		return fmt.Errorf("remove the statements of other clients of the pooler: %w", err)
	}
	return nil
}
