package pgbranch

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/branchsql"
	"github.com/gavel-tx/gavel/txn"
)

// Sight is a session's snapshot, with the state of its server.
type Sight struct {
	// Snapshot has an empty Resource. A standby's snapshot cannot be compared with other snapshots,
	// because it does not list the transactions in progress (PostgreSQL 15).
	Snapshot txn.Snapshot
	Standby  bool
	// Position is at or after every transaction visible to the session. On a standby it is the
	// replay position. On a server with [LosslessRole] it is zero, and proves nothing.
	Position txn.Position
	// Text is the snapshot in PostgreSQL's text format, for [CommittedSince].
	Text string
}

// SightSQL returns one row of [SightColumns] text columns for [ReadSight]. At REPEATABLE READ it
// describes the transaction's snapshot, and establishes the snapshot if necessary.
//
// A standby does not report the timeline that it replays. The query takes the maximum of three
// sources, each of which may lag after a failover.
const SightSQL = `SELECT pg_catalog.pg_current_snapshot()::text, ` + identityColumns + `,
	pg_catalog.pg_is_in_recovery()::text,
	CASE WHEN ` + branchsql.IsLossless + ` THEN '0/0' WHEN pg_catalog.pg_is_in_recovery()
		THEN coalesce(pg_catalog.pg_last_wal_replay_lsn(), '0/0')::text
		ELSE pg_catalog.pg_current_wal_insert_lsn()::text END,
	CASE WHEN ` + branchsql.IsLossless + ` THEN '0'
		WHEN pg_catalog.pg_is_in_recovery() THEN pg_catalog.to_hex(greatest(
			(SELECT timeline_id FROM pg_catalog.pg_control_checkpoint()),
			(SELECT min_recovery_end_timeline FROM pg_catalog.pg_control_recovery()),
			(SELECT received_tli FROM pg_catalog.pg_stat_wal_receiver)))
		ELSE ` + branchsql.Timeline + ` END
	FROM ` + identityTables

// SightColumns is the number of columns of [SightSQL].
const SightColumns = 6

// See returns the session's snapshot. Outside a transaction, it returns a fresh snapshot.
func See(ctx context.Context, conn *pgconn.PgConn) (Sight, error) {
	replies, err := sendQueries(ctx, conn, SightSQL)
	if err != nil {
		return Sight{}, err
	}
	row, err := replies[0].singleRow(SightColumns)
	if err != nil {
		return Sight{}, fmt.Errorf("pgbranch: look at a snapshot: %w", err)
	}
	return ReadSight(row)
}

// ReadSight reads the row of [SightSQL].
func ReadSight(row []string) (s Sight, err error) {
	if len(row) != SightColumns {
		return s, fmt.Errorf("%w: a snapshot of %d columns", ErrProtocol, len(row))
	}
	s.Text, s.Standby = row[0], row[3] == "true"
	if s.Snapshot, err = ParseSnapshot(s.Text); err != nil {
		return s, err
	}
	if s.Snapshot.Identity, err = parseIdentity(row[1], row[2]); err != nil {
		return s, err
	}
	s.Position, err = parsePosition(row[4], row[5])
	s.Snapshot.Timeline = s.Position.Timeline
	return s, err
}

// ParseSnapshot reads the text of a pg_snapshot, which is MIN:MAX:RUNNING,….
func ParseSnapshot(text string) (s txn.Snapshot, err error) {
	parts := strings.Split(text, ":")
	if len(parts) != 3 {
		return s, fmt.Errorf("%w: snapshot %.100q", ErrProtocol, text)
	}
	var running []string
	if parts[2] != "" {
		running = strings.Split(parts[2], ",")
	}
	numbers := make([]uint64, 0, 2+len(running))
	for _, n := range slices.Concat(parts[:2], running) {
		x, err := strconv.ParseUint(n, 10, 64)
		if err != nil {
			return s, fmt.Errorf("%w: snapshot %.100q", ErrProtocol, text)
		}
		numbers = append(numbers, x)
	}
	s.Min, s.Max, s.Running = numbers[0], numbers[1], numbers[2:]
	return s, nil
}

// committedSinceSQL searches for a transaction that was running or not yet started in a past
// snapshot, and has committed since. It returns true on a standby or another timeline, where the
// answer is unknown. The CASE reads the housekeeping locks only if there is a commit.
const committedSinceSQL = `WITH at AS (
		SELECT '%s'::pg_catalog.pg_snapshot AS past, pg_catalog.pg_current_snapshot() AS now
	), later AS (
		SELECT pg_catalog.pg_snapshot_xip(past) AS xid, now FROM at
		UNION ALL SELECT x::text::pg_catalog.xid8, now FROM at, pg_catalog.generate_series(
			pg_catalog.pg_snapshot_xmax(past)::text::int8,
			pg_catalog.pg_snapshot_xmax(now)::text::int8 - 1) AS x
	) SELECT CASE WHEN pg_catalog.pg_is_in_recovery() THEN true
		WHEN ` + branchsql.Timeline + ` <> '%08X' THEN true
		ELSE EXISTS (SELECT FROM later WHERE CASE
			WHEN pg_catalog.pg_visible_in_snapshot(xid, now)
				AND pg_catalog.pg_xact_status(xid) = 'committed'
			THEN xid::text::int8 NOT IN (SELECT number FROM (` + branchsql.HousekeepingLocks +
	`) AS own) END)
		END::text`

// CommittedSince reports whether a writing transaction may have committed since another session
// took s on a primary. conn must be outside a transaction, and may be connected to a different
// server. Commits in all databases of the server count, because they share one XID space.
// Transactions that end with [HousekeepingSQL] do not count.
func CommittedSince(ctx context.Context, conn *pgconn.PgConn, s Sight) (bool, error) {
	if _, err := ParseSnapshot(s.Text); err != nil {
		return false, err
	}
	return queryBool(ctx, conn, fmt.Sprintf(committedSinceSQL, s.Text, s.Snapshot.Timeline))
}
