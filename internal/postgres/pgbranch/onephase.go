package pgbranch

import (
	"context"
	"fmt"
	"strconv"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/branchsql"
	"github.com/gavel-tx/gavel/txn"
)

// Mark identifies a transaction that commits in one phase. If the reply to COMMIT is lost,
// [OneFinished] uses the mark to find the outcome. An unacknowledged COMMIT may have left nothing
// on disk, so the server may reuse its XID after a crash. A mark is therefore valid only until the
// server restarts or runs crash recovery.
type Mark struct {
	Identity txn.Identity
	XID      uint64
	// Life identifies one lifetime of the server's shared memory.
	Life string
}

// MarkTransaction reads the mark of the open transaction. It must return before COMMIT is sent, and
// is needed only if the transaction has written. For ready, see [PrepareOptions.Ready].
func MarkTransaction(ctx context.Context, conn *pgconn.PgConn, ready bool) (Mark, error) {
	mark := statement{sql: markSQL, name: markName,
		parameters: cachedBackend(conn).argsExpecting("")}
	replies, err := sendMessages(ctx, conn, buildMessage(ready, mark))
	if err != nil {
		return Mark{}, err
	}
	row, err := replies[0].singleRow(2)
	if err != nil {
		return Mark{}, fmt.Errorf("pgbranch: mark the transaction: %w", err)
	}
	return parseMark(conn, row[0], row[1])
}

// ReadMark parses the mark from the first row of [BeginSteps], whose columns have type text. It
// returns the zero Mark on a standby, or if a pooler has switched the backend.
func ReadMark(conn *pgconn.PgConn, row [][]byte) (Mark, error) {
	if len(row) < 2 {
		return Mark{}, fmt.Errorf("%w: a mark of %d columns", ErrProtocol, len(row))
	}
	if row[0] == nil {
		conn.CustomData()[backendChangedKey] = true
		return Mark{}, nil
	}
	return parseMark(conn, string(row[0]), string(row[1]))
}

func parseMark(conn *pgconn.PgConn, xid, backendInfo string) (m Mark, err error) {
	if m.XID, err = strconv.ParseUint(xid, 10, 64); err != nil {
		return Mark{}, fmt.Errorf("%w: transaction number %q", ErrProtocol, xid)
	}
	b, err := cacheBackend(conn, backendInfo)
	m.Identity, m.Life = b.identity, b.incarnation
	return m, err
}

// CommitOnePhase sends a plain COMMIT, and returns its command tag. The tag is ROLLBACK if the
// transaction had failed. If ctx ends, it closes the connection without a cancel request. It
// returns [ErrNotReplicated] if another session has cancelled the wait for a synchronous standby.
// [Classify] gives the effect of each error.
func CommitOnePhase(ctx context.Context, conn *pgconn.PgConn) (tag string, err error) {
	return sendReplicated(ctx, conn, "commit")
}

// sendReplicated runs one statement that commits, and returns its command tag.
func sendReplicated(ctx context.Context, conn *pgconn.PgConn, sql string) (string, error) {
	replies, err := sendQueries(ctx, conn, sql)
	if err != nil {
		return "", err
	}
	switch r := replies[0]; {
	case r.err != nil:
		return "", r.err
	case r.unreplicated:
		return "", ErrNotReplicated
	case len(r.results) != 1:
		return "", fmt.Errorf("%w: %d results of a commit", ErrProtocol, len(r.results))
	default:
		return r.results[0].tag, nil
	}
}

// AwaitWritersSQL returns a statement that waits until the data shows the outcome of a plain
// COMMIT. It waits for all open write transactions of the database, and then for the synchronous
// standbys. It fails on a standby and inside a transaction.
func AwaitWritersSQL() string { return branchsql.AwaitWriters }

// OneFinished finds the outcome of a marked transaction whose COMMIT got no reply. Call it on
// another connection. Committed and RolledBack are definitive. Retry after Unknown with the reason
// "still running". Any other Unknown is final, for example after a restart or failover.
//
// A commit is visible without its synchronous standby if its session was cancelled or terminated.
// pgx sends such a cancel request when a connection breaks. So call [AwaitStandby] after
// Committed if the commit must survive a failover.
func OneFinished(ctx context.Context, conn *pgconn.PgConn, m Mark) (Answer, error) {
	// Read the XID status before the incarnation. A restart between the queries would break the
	// connection, so both results come from the same incarnation.
	replies, err := sendQueries(ctx, conn, statusSQL(m.XID),
		`SELECT `+identityColumns+`, `+incarnationColumn+` FROM `+identityTables)
	if err != nil {
		return Answer{}, err
	}
	now, err := replies[1].singleRow(3)
	if err != nil {
		return Answer{}, fmt.Errorf("pgbranch: ask how a transaction ended: %w", err)
	}
	identity, err := parseIdentity(now[0], now[1])
	if err != nil {
		return Answer{}, err
	}
	if identity != m.Identity || now[2] != m.Life {
		return Answer{Reason: "the server has restarted since, or is another one"}, nil
	}
	return parseXactStatus(replies[0])
}

// AwaitStandby returns nil once the synchronous standbys have all commits that are visible now.
// conn must be outside a transaction. A cancelled wait returns [ErrNotReplicated].
func AwaitStandby(ctx context.Context, conn *pgconn.PgConn) error {
	if _, err := sendReplicated(ctx, conn, branchsql.AwaitStandby); err != nil {
		return fmt.Errorf("pgbranch: wait for the synchronous standby: %w", err)
	}
	return nil
}

func parseXactStatus(r reply) (Answer, error) {
	row, err := r.singleRow(1)
	if err != nil {
		return Answer{}, fmt.Errorf("pgbranch: ask how a transaction ended: %w", err)
	}
	switch row[0] {
	case "committed":
		return Answer{Standing: txn.StandingCommitted}, nil
	case "aborted":
		return Answer{Standing: txn.StandingRolledBack}, nil
	case "in progress":
		return Answer{Reason: "still running"}, nil
	}
	return Answer{Reason: "PostgreSQL no longer knows"}, nil
}
