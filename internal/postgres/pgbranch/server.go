package pgbranch

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/branchsql"
	"github.com/gavel-tx/gavel/txn"
)

// Place identifies the server and database of a connection.
type Place struct {
	// Standby reports whether the server is in recovery. A standby lists no prepared transactions
	// even if some exist, and its Position is zero.
	Standby  bool
	Identity txn.Identity
	// Position is also zero at a server with a [LosslessRole].
	Position txn.Position
	// Version is server_version_num, for example 150018.
	Version int
}

// readOnlyBit distinguishes the identity of a read-only resource. Database OIDs are small numbers.
const readOnlyBit = 1 << 31

// ReadOnly returns the place as a read-only resource reports it, on a standby or a primary. The
// identity is altered, because the database's real identity belongs to the writable resource. The
// position is zero, because standbys that share an address may be at different positions.
func (p Place) ReadOnly() Place {
	p.Standby, p.Position = false, txn.Position{}
	p.Identity.Database ^= readOnlyBit
	return p
}

const (
	identityColumns = `c.system_identifier::text, d.oid::text`
	identityTables  = `pg_catalog.pg_control_system() c,
		pg_catalog.pg_database d WHERE d.datname = pg_catalog.current_database()`

	serverColumns = `pg_catalog.pg_is_in_recovery()::text,
		pg_catalog.current_setting('server_version_num'), ` + identityColumns
	placeSQL = `SELECT ` + serverColumns + `,
		CASE WHEN NOT pg_catalog.pg_is_in_recovery() THEN ` + branchsql.LSN + ` END,
		CASE WHEN NOT pg_catalog.pg_is_in_recovery() THEN ` + branchsql.Timeline + ` END
		FROM ` + identityTables
	placeColumns = 6
)

// Look returns the server's identity, recovery state and WAL position. The connection must be idle.
// Look fails if the server is promoted during the query. With [ErrNoPositions], all fields except
// Position are valid.
func Look(ctx context.Context, conn *pgconn.PgConn) (Place, error) {
	replies, err := sendQueries(ctx, conn, placeSQL)
	if err != nil {
		return Place{}, err
	}
	if refusal := replies[0].asError(); isPositionRefused(refusal) {
		return lookWithoutPosition(ctx, conn, refusal)
	}
	return readPlace(replies[0])
}

func readPlace(r reply) (Place, error) {
	row, err := r.singleRow(placeColumns)
	if err != nil {
		return Place{}, fmt.Errorf("pgbranch: identify the server: %w", err)
	}
	p := Place{Standby: row[0] == "true"}
	if p.Version, err = strconv.Atoi(row[1]); err != nil {
		return Place{}, fmt.Errorf("%w: version %q", ErrProtocol, row[1])
	}
	if p.Identity, err = parseIdentity(row[2], row[3]); err != nil || p.Standby {
		return p, err
	}
	p.Position, err = parsePosition(row[4], row[5])
	return p, err
}

func parseIdentity(system, database string) (txn.Identity, error) {
	s, err1 := strconv.ParseUint(system, 10, 64)
	d, err2 := strconv.ParseUint(database, 10, 32)
	if err1 != nil || err2 != nil || s == 0 || d == 0 {
		return txn.Identity{}, fmt.Errorf("%w: identity %q/%q", ErrProtocol, system, database)
	}
	return txn.Identity{System: s, Database: uint32(d)}, nil
}

func parsePosition(lsn, timeline string) (txn.Position, error) {
	at, err := ParseLSN(lsn)
	if err != nil {
		return txn.Position{}, err
	}
	t, err := strconv.ParseUint(timeline, 16, 32)
	if err != nil || t == 0 && at != 0 {
		return txn.Position{}, fmt.Errorf("%w: timeline %q", ErrProtocol, timeline)
	}
	return txn.Position{Timeline: uint32(t), LSN: at}, nil
}

// ParseLSN parses a WAL position in PostgreSQL's format, such as 16/B374D848.
func ParseLSN(s string) (uint64, error) {
	high, low, ok := strings.Cut(s, "/")
	h, err1 := strconv.ParseUint(high, 16, 32)
	l, err2 := strconv.ParseUint(low, 16, 32)
	if !ok || err1 != nil || err2 != nil {
		return 0, fmt.Errorf("%w: log position %q", ErrProtocol, s)
	}
	return h<<32 | l, nil
}

// ReadOnly reports whether the open transaction has no XID, and so has written nothing locally.
// That is not enough for a read-only vote: an UPDATE through postgres_fdw assigns no local XID. The
// caller must also know that it sent only SELECT and SHOW, and that [CallsOut] is false.
//
// Do not pipeline ReadOnly with PREPARE, because the result decides which statement to send.
func ReadOnly(ctx context.Context, conn *pgconn.PgConn) (bool, error) {
	return queryBool(ctx, conn,
		"SELECT (pg_catalog.pg_current_xact_id_if_assigned() IS NULL)::text")
}

// CallsOut reports whether SQL in this database can write remotely: through a foreign data wrapper,
// an extension known to make remote calls, or an untrusted language. Only DDL changes the result,
// so it may be cached for the lifetime of the connection.
func CallsOut(ctx context.Context, conn *pgconn.PgConn) (bool, error) {
	return queryBool(ctx, conn, branchsql.CallsOut)
}

func queryBool(ctx context.Context, conn *pgconn.PgConn, sql string) (bool, error) {
	replies, err := sendQueries(ctx, conn, sql)
	if err != nil {
		return false, err
	}
	row, err := replies[0].singleRow(1)
	if err != nil {
		return false, fmt.Errorf("pgbranch: %w", err)
	}
	return row[0] == "true", nil
}

// Pooled reports whether conn goes through a pooler, by comparing the backend's PID with the PID
// from the connection handshake.
func Pooled(ctx context.Context, conn *pgconn.PgConn) (bool, error) {
	same, err := queryBool(ctx, conn,
		fmt.Sprintf("SELECT (pg_catalog.pg_backend_pid() = %d)::text", int32(conn.PID())))
	return !same, err
}

// enforceSettingsSQL enables warnings and synchronous commit, overriding the settings of the role,
// database and application. It keeps synchronous_commit = remote_apply.
func enforceSettingsSQL(local bool) string { return "SELECT " + fixSettingsColumn(local) }

// badSettingsColumn reports whether warnings or synchronous commit are disabled.
const badSettingsColumn = `(
	pg_catalog.current_setting('client_min_messages') IN ('error', 'fatal', 'panic')
	OR pg_catalog.current_setting('synchronous_commit') NOT IN ('on', 'remote_apply'))`

// fixSettingsColumn corrects both settings. It is NULL in the usual case that they are correct.
func fixSettingsColumn(local bool) string {
	return `CASE WHEN ` + badSettingsColumn + ` THEN ` + branchsql.EnforceSettings(local) + ` END`
}

// Barrier proves that all data visible on the server so far is durable, including on a synchronous
// standby. It commits a synchronous write, and returns [ErrNotReplicated] if the COMMIT warns. It
// ignores warnings from the write itself, which occur near XID wraparound.
//
// Call Barrier before trusting pg_prepared_xacts, which lists a transaction while its PREPARE is
// still waiting for the standby.
func Barrier(ctx context.Context, conn *pgconn.PgConn) error {
	replies, err := sendQueries(ctx, conn, enforceSettingsSQL(false),
		"BEGIN; SELECT pg_catalog.pg_logical_emit_message(true, 'gavel', '')::text; "+
			HousekeepingSQL()+"; COMMIT")
	if err != nil {
		return err
	}
	for _, r := range replies {
		if r.err != nil {
			rollBack(ctx, conn)
			return fmt.Errorf("pgbranch: synchronous write: %w", r.err)
		}
	}
	switch commit := replies[1].results[3]; {
	case commit.warning != "":
		return fmt.Errorf("%w: %s", ErrNotReplicated, commit.warning)
	case commit.tag != tagCommit:
		return fmt.Errorf("%w: COMMIT was answered by %s", ErrProtocol, commit.tag)
	}
	return nil
}

// asError returns r.err as an error, and avoids a non-nil interface that holds a nil pointer.
func (r reply) asError() error {
	if r.err == nil {
		return nil
	}
	return r.err
}
