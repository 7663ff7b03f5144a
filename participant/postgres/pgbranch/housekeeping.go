package pgbranch

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"
)

// A housekeeping transaction writes only gavel's own data: a barrier, markers, the outbox or a
// fencing token. Applications do not depend on these writes, so [CommittedSince] ignores them.
//
// PostgreSQL does not report what a transaction wrote. So a housekeeping transaction takes a shared
// advisory lock on its XID before it commits, and the session keeps its most recent locks. Every
// role can list them. A lock may be missing because it was released early, or because an older
// gavel version took none. CommittedSince then reports the commit, and a strict read retries.
const (
	// housekeepingPrefix is the first 16 bits of the lock key, and the XID is the rest. The key is
	// passed as two integers. The first is negative, so it cannot collide with a branch tag.
	housekeepingPrefix = "38805" // 0x9795
	// housekeepingLocksSQL lists the housekeeping locks with their XIDs.
	housekeepingLocksSQL = `SELECT pid, classid, objid,
		(classid::int8 & 65535) << 32 | objid::int8 AS number
		FROM pg_catalog.pg_locks WHERE locktype = 'advisory' AND objsubid = 2
		AND classid::int8 >> 16 = ` + housekeepingPrefix

	// maxLocksGavel and maxLocksApplication are how many of these locks a session keeps. All
	// sessions of a server share one table for locks, and an application may have many sessions.
	maxLocksGavel       = 16
	maxLocksApplication = 2
)

// HousekeepingSQL returns a statement that makes [CommittedSince] ignore the current transaction.
// Run it last, in one of gavel's own sessions, and only if no application table was written.
func HousekeepingSQL() string { return housekeepingSQL(maxLocksGavel) }

// housekeepingSQL does nothing in a transaction without an XID. Reading pg_locks briefly blocks the
// lock manager, so a session that keeps many locks releases old locks only occasionally.
func housekeepingSQL(kept int) string {
	return fmt.Sprintf(`SELECT CASE WHEN pg_catalog.random() * %[1]d < 2 THEN (
			SELECT count(pg_catalog.pg_advisory_unlock_shared(classid::int, objid::int)) FROM (
				%[2]s AND pid = pg_catalog.pg_backend_pid()
				ORDER BY number DESC OFFSET %[1]d - 1) AS old) END,
		pg_catalog.pg_try_advisory_lock_shared((%[3]s << 16) | (own >> 32)::int, own::bit(32)::int)
		FROM (SELECT pg_catalog.pg_current_xact_id_if_assigned()::text::int8) AS this (own)
		WHERE own IS NOT NULL`, kept, housekeepingLocksSQL, housekeepingPrefix)
}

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
