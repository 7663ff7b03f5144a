package pgbranch

import (
	"context"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/branchsql"
)

// A housekeeping transaction writes only gavel's own data: a barrier, markers, the outbox or a
// fencing token. Applications do not depend on these writes, so [CommittedSince] ignores them.
//
// PostgreSQL does not report what a transaction wrote. So a housekeeping transaction takes a shared
// advisory lock on its XID before it commits, and the session keeps its most recent locks. Every
// role can list them. A lock may be missing because it was released early, or because an older
// gavel version took none. CommittedSince then reports the commit, and a strict read retries.

// maxLocksGavel is how many of these locks one of gavel's own sessions keeps.
const maxLocksGavel = 16

// HousekeepingSQL returns a statement that makes [CommittedSince] ignore the current transaction.
// Run it last, in one of gavel's own sessions, and only if no application table was written.
func HousekeepingSQL() string { return branchsql.Housekeeping(maxLocksGavel) }

// sendHousekeeping is [sendQueries] for housekeeping transactions.
func sendHousekeeping(
	ctx context.Context, conn *pgconn.PgConn, queries ...string,
) ([]reply, error) {
	marked := make([]string, len(queries))
	for i, q := range queries {
		marked[i] = q + "; " + HousekeepingSQL()
	}
	replies, err := sendQueries(ctx, conn, marked...)
	for i, r := range replies {
		if r.err == nil && len(r.results) > 0 {
			replies[i].results = r.results[:len(r.results)-1]
		}
	}
	return replies, err
}
