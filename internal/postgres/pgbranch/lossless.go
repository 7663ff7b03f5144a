package pgbranch

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/branchsql"
)

// Some servers, such as Aurora, reject the functions that return the WAL position and timeline.
// gavel can use these servers if the operator declares their failovers lossless: no acknowledged
// PREPARE or COMMIT is lost, and a replaced primary serves no session. The history then has no
// forks, and all positions are zero.
//
// The operator makes this declaration by creating a role, and each statement that reads a position
// checks for the role first. So every client sees the declaration without a round trip, even
// through a pooler or without a coordinator. A setting would not work: since PostgreSQL 15, only a
// superuser may store a custom setting for a database. An older client still calls the WAL
// functions, and fails before PREPARE or COMMIT.
//
//	what positions prove                       without positions
//	an XID still belongs to the branch         implied by the declaration
//	a missing branch or marker never existed   implied by the declaration
//	a snapshot or barrier misses no commit     implied by the declaration
//	the server is not an old primary           implied by the declaration
//	the server is not a restored backup        unchecked: only the identity is compared
//	a restored backup contains a commit        unknown
//	a replica has caught up with a session     unknown: reads go to the primary
//
// The zero position precedes all others. So a resource that had positions before the declaration
// appears to have gone back in time, and an operator must accept it again.

// LosslessRole is the role whose existence declares a server's failovers lossless. gavel then reads
// no WAL positions on that server. The role needs no members and no privileges.
const LosslessRole = branchsql.LosslessRole

// ErrNoPositions is returned for a primary that refuses to show its WAL position, and has no
// [LosslessRole]. Nothing was done.
var ErrNoPositions = errors.New("pgbranch: the server refuses to show its WAL position, so a " +
	"failover that loses commits would go unnoticed")

// LosslessAdvice is what an operator can do about [ErrNoPositions].
const LosslessAdvice = "CREATE ROLE " + LosslessRole + " NOLOGIN; -- only if no failover of this " +
	"server can lose an acknowledged commit"

// isPositionRefused reports whether err is Aurora's rejection of a WAL function: 55000 if wal_level
// is not logical, or 0A000 if the function is unsupported.
func isPositionRefused(err error) bool {
	code := SQLState(err)
	return code == codeNotInState || code == codeNotSupported
}

// lookWithoutPosition retries Look without the WAL functions, which failed with refusal. If the
// retry succeeds, the error wraps ErrNoPositions.
func lookWithoutPosition(ctx context.Context, conn *pgconn.PgConn, refusal error) (Place, error) {
	replies, err := sendQueries(ctx, conn, `SELECT `+serverColumns+`, '0/0', '0' FROM `+
		identityTables)
	if err != nil {
		return Place{}, err
	}
	place, err := readPlace(replies[0])
	if err != nil {
		return Place{}, err
	}
	return place, fmt.Errorf("%w (%w); fix: %s", ErrNoPositions, refusal, LosslessAdvice)
}

// ShowsPositions reports whether a primary would show its WAL position without [LosslessRole]. The
// connection must be idle. A server that refuses writes an error into its server log.
func ShowsPositions(ctx context.Context, conn *pgconn.PgConn) (bool, error) {
	shows, err := queryBool(ctx, conn, "SELECT ("+branchsql.WALFile+" IS NOT NULL)::text")
	if isPositionRefused(err) {
		return false, nil
	}
	return shows, err
}
