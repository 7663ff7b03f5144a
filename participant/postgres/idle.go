package postgres

import (
	"cmp"
	"context"
	"fmt"
	"strconv"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pgserver"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// A database is idle if it has no prepared transaction, no marker of the caller's log, and no
// session of another coordinator. One prepared statement proves that, and replaces the five queries
// of a full listing and the poll of the outbox. No result of an earlier listing is reused.

// idleSQL returns a row only if the database is idle. session_user fails if the login was dropped.
const idleSQL = `SELECT %s, p.used, p.own, current_setting('max_prepared_transactions'),
		(` + connectionsSQL + `), ` + pgserver.IsChosenSQL + `::text, %s, session_user
	FROM (SELECT count(*) AS used, count(*) FILTER (WHERE starts_with(gid, '%s%s.')) AS own,
		count(*) FILTER (WHERE database = current_database()) AS here FROM pg_prepared_xacts) AS p
	WHERE p.here = 0 AND %s
		AND (SELECT bool_and(starts_with(application_name, '%s')) ` + fromSessionsSQL + `)`

// connectionsSQL counts the client connections of the server. Every role may read these columns.
const connectionsSQL = `SELECT count(*) FROM pg_stat_activity
	WHERE datid IS NOT NULL AND usesysid IS NOT NULL`

// shortLockTimeoutSQL keeps a poll from occupying a pooled session while a table is locked.
const shortLockTimeoutSQL = "SET LOCAL lock_timeout = 100; "

func lacksTableSQL(table string) string {
	return `NOT EXISTS (SELECT FROM pg_class WHERE relnamespace = to_regnamespace('gavel')
		AND relname = '` + table + `')`
}

// buildIdleSQL completes idleSQL for the tables that are in use. If another table appears or the
// lossless role changes, the database does not count as idle, so a full listing notices the change.
func (r *Resource) buildIdleSQL(s *session, f txn.Fence) string {
	position, outbox := "pg_current_wal_flush_lsn()", outboxColumns
	if s.timeline == 0 {
		position = "'0/0'"
	}
	condition := lacksTableSQL("marker")
	if s.hasMarkers {
		condition = fmt.Sprintf(`NOT EXISTS (SELECT FROM gavel.marker WHERE decision IS NOT NULL
			AND txid BETWEEN '%s' AND '%s')`, txn.NewID(f.Log, 1), txn.NewID(f.Log, txn.MaxSeq))
	}
	if !r.outbox.isActive.Load() {
		outbox, condition = "false, false", condition+" AND "+lacksTableSQL("outbox")
	}
	condition += fmt.Sprintf(" AND (to_regrole('%s') IS NOT NULL) = %t", pgbranch.LosslessRole,
		s.timeline == 0)
	return fmt.Sprintf(idleSQL, position, outbox, txn.NamePrefix, f.Log, condition,
		applicationName(f.Log, f.Epoch, ""))
}

// listIfIdle returns the listing of an idle database, or nil if a full listing is needed.
func (r *Resource) listIfIdle(
	ctx context.Context, s *session, f txn.Fence,
) (*participant.Listing, error) {
	if !r.wasIdle.Load() || !r.shared.Holds(f.Log) {
		return nil, nil
	}
	_, before := r.shared.Past.Known()
	rows, err := s.queryIdle(ctx, r.buildIdleSQL(s, f))
	if err != nil && s.Lost(err) {
		return nil, fmt.Errorf("postgres: list %s: %w", r.config.Name, err)
	}
	if len(rows) == 0 {
		// A table may be locked or gone. The full listing handles that, or reports the error.
		return nil, nil
	}
	row := rows[0]
	lsn, err := pgbranch.ParseLSN(row[0])
	var counts [4]int
	for i := range counts {
		n, countErr := strconv.Atoi(row[1+i])
		counts[i], err = n, cmp.Or(err, countErr)
	}
	if err != nil {
		return nil, fmt.Errorf("postgres: list %s: %w", r.config.Name, err)
	}
	place := pgbranch.Place{Identity: s.identity,
		Position: txn.Position{Timeline: s.timeline, LSN: lsn}}
	if err := r.connector.verifyServer(place, before); err != nil {
		return nil, err
	}
	r.outbox.recordPoll(row[6:])
	return &participant.Listing{Identity: place.Identity, Position: place.Position,
		Used: counts[0], Own: counts[1], Limit: counts[2], Delegate: s.hasMarkers,
		ShouldDelegate: row[5] == "true", Connections: r.shared.Connections(counts[3])}, nil
}

// queryIdle runs sql as a prepared statement, because planning is most of its cost.
func (s *session) queryIdle(ctx context.Context, sql string) ([][]string, error) {
	const name = "gavel_idle"
	if s.idleSQL != sql {
		s.idleSQL = ""
		if err := s.Deallocate(ctx, name); err != nil {
			return nil, err
		}
		_, err := queryRows(ctx, s.PgConn, shortLockTimeoutSQL+"PREPARE "+name+" AS "+sql)
		if err != nil {
			return nil, err
		}
		s.idleSQL = sql
	}
	return queryRows(ctx, s.PgConn, shortLockTimeoutSQL+"EXECUTE "+name)
}
