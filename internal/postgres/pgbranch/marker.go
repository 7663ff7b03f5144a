package pgbranch

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/txn"
)

// Marker is the row that decides a transaction that was delegated to this database.
type Marker struct {
	// Never is set for an abort marker: the transaction can never commit. Decision is then empty.
	Never bool
	// Decision holds the votes of all other branches: see [txn.ParseDecision].
	Decision []byte
}

const (
	// batchLockTimeout and singleLockTimeout limit the wait for a client that is inserting a
	// marker, for a batch of markers and for one marker. A commit normally takes milliseconds, but
	// a commit that waits for a standby must not delay the other transactions.
	batchLockTimeout  = 100 * time.Millisecond
	singleLockTimeout = 10 * time.Millisecond
)

// EnsureMarkers inserts an abort marker for each transaction that has no marker, and returns the
// resulting markers. If a transaction is missing from the result, its client is committing right
// now; retry. Either this call or the client inserts the marker, never both.
//
// The result is durable only after a [Barrier], because the standby may not have received it yet.
// The connection must be idle and outside a transaction. The error is [ErrNoMarkers], a
// [TransportError] or a server error. Some markers may have been written despite an error.
func EnsureMarkers(
	ctx context.Context, conn *pgconn.PgConn, ids []txn.ID,
) (map[txn.ID]Marker, error) {
	// Sort the ids, so concurrent callers cannot deadlock.
	ids = slices.Clone(ids)
	slices.SortFunc(ids, func(a, b txn.ID) int { return slices.Compare(a[:], b[:]) })
	replies, err := sendHousekeeping(ctx, conn, ensureMarkersSQL(ids, batchLockTimeout))
	if err == nil && len(ids) > 1 && isLockConflict(replies[0]) {
		each := make([]string, len(ids))
		for i := range ids {
			each[i] = ensureMarkersSQL(ids[i:i+1], singleLockTimeout)
		}
		replies, err = sendHousekeeping(ctx, conn, each...)
	}
	if err != nil {
		return nil, err
	}
	found := make(map[txn.ID]Marker, len(ids))
	for _, r := range slices.DeleteFunc(replies, isLockConflict) {
		if err := readMarkers(found, r); err != nil {
			return nil, err
		}
	}
	return found, nil
}

// ensureMarkersSQL runs as one transaction, and needs READ COMMITTED. At a higher level, a conflict
// with a row committed after the snapshot is an error, and the SELECT would not see that row.
func ensureMarkersSQL(ids []txn.ID, wait time.Duration) string {
	return fmt.Sprintf(`SET TRANSACTION ISOLATION LEVEL READ COMMITTED, READ WRITE;
		SELECT pg_catalog.set_config('lock_timeout', '%d', true), %s; `,
		wait.Milliseconds(), fixSettingsColumn(true)) +
		`INSERT INTO gavel.marker (txid) VALUES (` + joinIDs(ids, "), (") + `)
		ON CONFLICT DO NOTHING; ` + readMarkersSQL(ids)
}

func readMarkersSQL(ids []txn.ID) string {
	return `SELECT txid::text, (decision IS NULL)::text, encode(decision, 'hex') FROM gavel.marker
		WHERE txid IN (` + joinIDs(ids, ", ") + `)`
}

// ReadMarkers returns the existing markers of ids, and writes nothing. A missing marker proves
// nothing, because a client may be about to insert it. The result is durable only after a
// [Barrier]. For errors, see [EnsureMarkers].
func ReadMarkers(
	ctx context.Context, conn *pgconn.PgConn, ids []txn.ID,
) (map[txn.ID]Marker, error) {
	found := map[txn.ID]Marker{}
	if len(ids) == 0 {
		return found, nil
	}
	replies, err := sendQueries(ctx, conn, readMarkersSQL(ids))
	if err != nil {
		return nil, err
	}
	return found, readMarkers(found, replies[0])
}

func joinIDs(ids []txn.ID, sep string) string {
	all := make([]string, len(ids))
	for i, id := range ids {
		all[i] = "'" + id.String() + "'"
	}
	return strings.Join(all, sep)
}

// isLockConflict reports whether a client with an open transaction has written one of the markers.
func isLockConflict(r reply) bool {
	return r.err != nil && (r.err.Code == codeLockTimeout || r.err.Code == codeDeadlock)
}

func readMarkers(found map[txn.ID]Marker, r reply) error {
	switch {
	case r.err != nil:
		return wrapMarkerError(r.err)
	case len(r.results) == 0:
		return fmt.Errorf("%w: no answer about markers", ErrProtocol)
	}
	for _, row := range r.results[len(r.results)-1].rows {
		if len(row) != 3 {
			return fmt.Errorf("%w: a marker of %d columns", ErrProtocol, len(row))
		}
		id, err1 := txn.ParseID(row[0])
		decision, err2 := hex.DecodeString(row[2])
		if err := errors.Join(err1, err2); err != nil {
			return fmt.Errorf("%w: marker %q: %w", ErrProtocol, row, err)
		}
		found[id] = Marker{Never: row[1] == "true", Decision: decision}
	}
	return nil
}

// wrapMarkerError translates the server error of a statement that accesses only markers.
func wrapMarkerError(e *pgconn.PgError) error {
	if isTableUnavailable(e.Code) {
		return fmt.Errorf("%w: %w", ErrNoMarkers, e)
	}
	return fmt.Errorf("pgbranch: markers: %w", e)
}

// ListMarkers returns up to limit transactions of a log that have a commit marker, in id order,
// starting at sequence number from. A log's ids form one range. For errors, see [EnsureMarkers].
func ListMarkers(
	ctx context.Context, conn *pgconn.PgConn, log txn.LogID, from txn.Seq, limit int,
) ([]txn.ID, error) {
	replies, err := sendQueries(ctx, conn, fmt.Sprintf(`SELECT txid::text FROM gavel.marker
		WHERE txid BETWEEN '%s' AND '%s' AND decision IS NOT NULL ORDER BY txid LIMIT %d`,
		txn.NewID(log, from), txn.NewID(log, txn.MaxSeq), limit))
	if err != nil {
		return nil, err
	}
	if e := replies[0].err; e != nil {
		return nil, wrapMarkerError(e)
	}
	rows := replies[0].results[0].rows
	ids := make([]txn.ID, len(rows))
	for i, row := range rows {
		if ids[i], err = txn.ParseID(row[0]); err != nil {
			return nil, fmt.Errorf("%w: marker of %w", ErrProtocol, err)
		}
	}
	return ids, nil
}

// RemoveMarkers deletes the commit markers of ids. It commits asynchronously: if a crash restores a
// marker, the marker is listed again. For errors, see [EnsureMarkers].
func RemoveMarkers(ctx context.Context, conn *pgconn.PgConn, ids []txn.ID) error {
	if len(ids) == 0 {
		return nil
	}
	replies, err := sendHousekeeping(ctx, conn,
		`SET TRANSACTION ISOLATION LEVEL READ COMMITTED, READ WRITE;
		SELECT pg_catalog.set_config('synchronous_commit', 'off', true);
		DELETE FROM gavel.marker WHERE txid IN (`+joinIDs(ids, ", ")+`) AND decision IS NOT NULL`)
	if err != nil {
		return err
	}
	if e := replies[0].err; e != nil {
		return wrapMarkerError(e)
	}
	return nil
}

// MarkerSchema returns idempotent statements that set up a database for markers. finisher is the
// role that finishes branches. The application roles may only insert markers. The role that runs
// the statements must be allowed to create schemas, and must own the existing objects.
//
// Commit markers are short-lived, so autovacuum runs after a fixed number of dead rows and without
// a cost delay. Abort markers are permanent, and a partial index lets [ListMarkers] skip them.
func MarkerSchema(finisher string, applications ...string) []string {
	finisher = QuoteIdentifier(finisher)
	statements := []string{
		"CREATE SCHEMA IF NOT EXISTS gavel",
		"CREATE TABLE IF NOT EXISTS gavel.marker (txid uuid PRIMARY KEY, decision bytea)\n" +
			"  WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 10000,\n" +
			"    autovacuum_vacuum_cost_delay = 0)",
		"CREATE INDEX IF NOT EXISTS marker_of_commit ON gavel.marker (txid)\n" +
			"  WHERE decision IS NOT NULL",
		"COMMENT ON TABLE gavel.marker IS\n" +
			"  'Decisions of global transactions; a row without one says never. Not to be edited.'",
		"GRANT USAGE ON SCHEMA gavel TO " + finisher,
		"GRANT SELECT, INSERT, DELETE ON gavel.marker TO " + finisher,
	}
	for _, role := range applications {
		role = QuoteIdentifier(role)
		statements = append(statements, "GRANT USAGE ON SCHEMA gavel TO "+role,
			"GRANT INSERT ON gavel.marker TO "+role)
	}
	return statements
}

// MarkerSetup is the state of the marker table, as seen by the session's role.
type MarkerSetup struct {
	// There reports whether the table exists.
	There bool
	// Fault is why the table cannot be used, or empty.
	Fault string
}

// Usable reports whether markers can be read, written and removed.
func (s MarkerSetup) Usable() bool { return s.There && s.Fault == "" }

// markerSetupSQL reads the system catalogs, because resolving the table by name fails for a role
// without USAGE on the schema. A transaction could both commit and abort if the table is unlogged,
// allows duplicates, or has rules, triggers or row security that drop a row.
const markerSetupSQL = `SELECT
	(c.relkind = 'r' AND c.relpersistence = 'p')::text,
	EXISTS (SELECT FROM pg_index i JOIN pg_attribute a ON a.attrelid = c.oid
		WHERE i.indrelid = c.oid AND i.indisunique AND i.indimmediate AND i.indisvalid
		AND i.indpred IS NULL AND i.indnkeyatts = 1 AND i.indkey[0] = a.attnum
		AND a.attname = 'txid' AND a.atttypid = 'uuid'::regtype)::text,
	EXISTS (SELECT FROM pg_attribute a WHERE a.attrelid = c.oid AND a.attname = 'decision'
		AND a.atttypid = 'bytea'::regtype AND NOT a.attnotnull AND NOT a.atthasdef)::text,
	(c.relrowsecurity OR EXISTS (SELECT FROM pg_rewrite w WHERE w.ev_class = c.oid)
		OR EXISTS (SELECT FROM pg_trigger t WHERE t.tgrelid = c.oid AND NOT t.tgisinternal))::text,
	(has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT')
		AND has_table_privilege(c.oid, 'INSERT') AND has_table_privilege(c.oid, 'DELETE'))::text
	FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
	WHERE n.nspname = 'gavel' AND c.relname = 'marker'`

// LookMarkers checks the database's marker table. The connection must be idle.
func LookMarkers(ctx context.Context, conn *pgconn.PgConn) (MarkerSetup, error) {
	replies, err := sendQueries(ctx, conn, markerSetupSQL)
	if err != nil {
		return MarkerSetup{}, err
	}
	if e := replies[0].err; e != nil {
		return MarkerSetup{}, fmt.Errorf("pgbranch: look for markers: %w", e)
	}
	if len(replies[0].results[0].rows) == 0 {
		return MarkerSetup{}, nil
	}
	row, err := replies[0].singleRow(5)
	if err != nil {
		return MarkerSetup{}, err
	}
	return MarkerSetup{There: true, Fault: setupFault(row)}, nil
}

func setupFault(row []string) string {
	switch {
	case row[0] != "true":
		return "gavel.marker is not an ordinary table that survives a crash"
	case row[1] != "true":
		return "gavel.marker has no unique index on txid, of type uuid, alone"
	case row[2] != "true":
		return "gavel.marker has no column decision of type bytea that may be NULL"
	case row[3] == "true":
		return "gavel.marker has rules, triggers or row security, which may leave a marker out"
	case row[4] != "true":
		return "the session's role may not read, insert and delete in gavel.marker"
	}
	return ""
}
