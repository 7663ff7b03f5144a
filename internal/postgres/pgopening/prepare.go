package pgopening

import (
	"context"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// refuseSerializableSQL is for a branch with an early ACCESS EXCLUSIVE lock. The lock needs the
// number only for standbys, so it assigns none at the lowest wal_level.
const refuseSerializableSQL = `DO $$BEGIN
	IF pg_catalog.current_setting('transaction_isolation') = 'serializable'
		AND pg_catalog.current_setting('wal_level') <> 'minimal' THEN
	RAISE 'a SERIALIZABLE branch that starts with an ACCESS EXCLUSIVE lock cannot be prepared, '
		'because PostgreSQL would keep its predicate locks: lock the table IN EXCLUSIVE MODE'
		USING ERRCODE = 'feature_not_supported';
	END IF; END$$`

// Prepare is pgbranch.Prepare, but votes No for a SERIALIZABLE branch that got its number before
// its snapshot. After such a branch, SERIALIZABLE updates would fail until the server restarts.
func (o *Opening) Prepare(
	ctx context.Context, conn *pgconn.PgConn, name txn.Name, opts pgbranch.PrepareOptions,
) pgbranch.Verdict {
	if o.hasEarlyNumber {
		if err := conn.Exec(ctx, refuseSerializableSQL).Close(); err != nil {
			if conn.Exec(ctx, "ROLLBACK").Close() != nil {
				_ = conn.Close(ctx) // The server rolls back then.
			}
			return pgbranch.Verdict{Vote: txn.VoteNo, Err: err, Reason: err.Error(),
				SQLState: pgbranch.SQLState(err)}
		}
	}
	return pgbranch.Prepare(ctx, conn, name, opts)
}
