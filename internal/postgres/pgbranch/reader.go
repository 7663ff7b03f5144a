package pgbranch

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/branchsql"
	"github.com/gavel-tx/gavel/txn"
)

// callsOutKey is the CustomData key that caches the result of CallsOut for a connection.
const callsOutKey = "github.com/gavel-tx/gavel/internal/postgres/pgbranch.callsOut"

// Reader reports whether the open branch on conn has written nothing, either locally or remotely
// through this database. Call it only if the branch has sent no statement that is known to write.
func Reader(ctx context.Context, conn *pgconn.PgConn) (bool, error) {
	callsOut, known := conn.CustomData()[callsOutKey].(bool)
	if !known {
		var err error
		if callsOut, err = CallsOut(ctx, conn); err != nil {
			return false, err
		}
		conn.CustomData()[callsOutKey] = callsOut
	}
	if callsOut {
		return queryBool(ctx, conn, "SELECT "+branchsql.OnlyRead+"::text")
	}
	return ReadOnly(ctx, conn)
}

// CommitReader commits a branch for which [Reader] returned true, and votes. A successful COMMIT
// confirms that the branch's reads are still consistent.
//
//	(read)      tag COMMIT: ReadOnly
//	(swallowed) another tag: the transaction had failed: No
//	(refused)   an ERROR, such as a serialization failure: No
//	(unsent)    the connection was closed before: No
//	(lost)      anything else: Unknown
//
// On return the connection is idle or closed.
func CommitReader(ctx context.Context, conn *pgconn.PgConn) Verdict {
	replies, err := sendQueries(ctx, conn, tagCommit)
	switch {
	case err != nil && len(replies) == 0:
		return noReplyVerdict(err, reasonLostAtCommit)
	case err != nil:
		return lostVerdict(err, reasonLostAtCommit)
	case replies[0].err != nil:
		rollBack(ctx, conn)
		e := replies[0].err
		return Verdict{Vote: txn.VoteNo, SQLState: e.Code, Err: e, Reason: e.Message}
	case len(replies[0].results) != 1:
		_ = conn.Close(context.Background())
		return lostVerdict(
			fmt.Errorf("%w: %d answers to COMMIT", ErrProtocol, len(replies[0].results)),
			reasonLostAtCommit)
	case replies[0].results[0].tag != tagCommit:
		return Verdict{Vote: txn.VoteNo, Reason: reasonTxFailed}
	}
	return Verdict{Vote: txn.VoteReadOnly}
}
