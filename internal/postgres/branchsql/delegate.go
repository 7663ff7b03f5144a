package branchsql

// The results of [CheckDelegate], apart from "ready".
const (
	// DelegateIsReadOnly means that the branch cannot insert a marker, and must be prepared.
	DelegateIsReadOnly = "read only"
	// DelegateHasForeign means that the database has foreign tables: run [RefuseForeign].
	DelegateHasForeign = "foreign"
)

// CheckDelegate returns the arms of a CASE that precedes the request for a grant. owner is an
// expression for the owner role, which may be empty.
//
// If the current role may not insert markers, the arms switch to the login role, or else to the
// owner. A missing table or privilege is left for the INSERT to report. The lookup of a table fails
// without USAGE on its schema.
//
// Reading pg_locks briefly blocks the lock manager, so only [RefuseForeign] does that.
func CheckDelegate(owner string) string {
	return `WHEN pg_catalog.current_setting('transaction_read_only') = 'on'
		THEN '` + DelegateIsReadOnly + `'
	WHEN CASE WHEN CASE WHEN ` + canUseSchema + `
			THEN pg_catalog.has_table_privilege(pg_catalog.to_regclass('gavel.marker'), 'insert')
			END
		THEN false
		ELSE pg_catalog.set_config(` + savedRole + `, pg_catalog.current_setting('role'), true)
			|| pg_catalog.set_config('role', CASE WHEN ` + owner + ` = ''
				OR pg_catalog.has_schema_privilege(session_user, ` + schema + `, 'usage')
				THEN 'none' ELSE ` + owner + ` END, true) IS NULL END THEN NULL
	WHEN EXISTS (SELECT FROM pg_catalog.pg_foreign_table) THEN '` + DelegateHasForeign + `'
	ELSE 'ready'`
}

// InsertMarker returns an INSERT of a marker, without RETURNING. The arguments are expressions.
//
// Unless timeline, in decimal, is 0 or the server's timeline, the statement raises a division by
// zero, which has no other cause here. A marker on another timeline must not decide: the
// coordinator may be querying a deposed primary, or the failover may have lost its abort marker.
func InsertMarker(id, decision, timeline string) string {
	return `INSERT INTO gavel.marker (txid, decision) VALUES (` + id + `::uuid,
		CASE WHEN 1 / (` + timeline + `::int8 IN (0,
			('x' || ` + Timeline + `)::bit(32)::int8))::int = 1 THEN ` + decision + ` END)`
}

const (
	schema       = `pg_catalog.to_regnamespace('gavel')`
	canUseSchema = `pg_catalog.has_schema_privilege(` + schema + `, 'usage')`

	// The local settings that the checks leave for BeforeCommit. Other statements set gavel.role.
	savedRole  = `'gavel.delegate_role'`
	hasForeign = `'gavel.has_foreign'`

	// BeforeCommit is an expression that follows the INSERT of the marker. COMMIT can still run the
	// application's code: cursors WITH HOLD, and triggers that were deferred again. So BeforeCommit
	// restores the role that [CheckDelegate] has replaced. If that code could write to a foreign
	// table, which [RefuseForeign] cannot foresee, BeforeCommit makes the transaction read-only.
	BeforeCommit = `pg_catalog.concat(
		CASE WHEN pg_catalog.current_setting(` + savedRole + `, true) <> ''
		THEN pg_catalog.set_config('role', pg_catalog.current_setting(` + savedRole + `), true) END,
		CASE WHEN pg_catalog.current_setting(` + hasForeign + `, true) = 'on'
		THEN pg_catalog.set_config('transaction_read_only', 'on', true) END)`

	// remoteTables omits the tables of file_fdw, which has no remote transaction.
	remoteTables = `pg_catalog.pg_foreign_table
		JOIN pg_catalog.pg_foreign_server s ON s.oid = ftserver
		JOIN pg_catalog.pg_foreign_data_wrapper w ON w.oid = srvfdw AND fdwname <> 'file_fdw'`

	// OutboxChannel is the channel on which the adapter waits for new rows in the outbox.
	OutboxChannel = "gavel_outbox"

	// AfterDelegate follows the COMMIT of a delegate in the same message. It returns the WAL
	// position, and wakes the outbox if the session has recently written there. The server resets
	// its counters only between messages. A NOTIFY before the COMMIT would hold a server-wide lock
	// during the sync.
	AfterDelegate = Position + `, CASE WHEN CASE WHEN ` + canUseSchema + ` THEN
		pg_catalog.pg_stat_get_xact_tuples_inserted(pg_catalog.to_regclass('gavel.outbox')) +
		pg_catalog.pg_stat_get_xact_tuples_inserted(pg_catalog.to_regclass('gavel.message')) > 0 END
		THEN pg_catalog.pg_notify('` + OutboxChannel + `', '')::text END`
)

// RefuseForeign fails with 0A000, as PREPARE does, if the transaction has used a foreign table.
// COMMIT commits the remote transaction first, so a crash could keep that work without the marker.
var RefuseForeign = `DO $$BEGIN` + raiseIf(`EXISTS (SELECT FROM `+remoteTables+`
		JOIN pg_catalog.pg_locks ON relation = ftrelid WHERE pid = pg_catalog.pg_backend_pid())`,
	`'a delegate cannot commit atomically after it has used a foreign table: use that table in a
		transaction at one database, or register its database as a resource'`, "0A000") +
	`PERFORM pg_catalog.set_config(` + hasForeign + `, 'on', true)
	FROM ` + remoteTables + ` LIMIT 1;
	END$$`

// The advice for errors of PREPARE and of the marker.
const (
	// NoSlotsAdvice is for SQLSTATE 55000 from PREPARE.
	NoSlotsAdvice = "prepared transactions are switched off; set max_prepared_transactions to at " +
		"least max_connections, at standbys first, and restart the server"
	// DelegateAdvice is for SQLSTATE 0A000 from PREPARE, at a resource that is not the delegate.
	DelegateAdvice = "NOTIFY, LISTEN, temporary tables and cursors WITH HOLD work at the one " +
		"database that is not prepared: choose it with `gavel init --delegate`"
	// TimelineAdvice is for a marker on another timeline.
	TimelineAdvice = "the server has failed over since, or is an old primary: it is on another " +
		"timeline than the one that the coordinator has seen; try again"
	// DecidedAdvice is for a duplicate marker.
	DecidedAdvice = "the transaction was decided before this branch could commit: " +
		"its coordinator stopped waiting, and has the outcome"
)

var delegating = []Constant{
	// IS TRUE keeps the order of the conditions, so only a READ ONLY branch reads pg_locks.
	{Name: "SEAL_READ_ONLY", Bindable: true, Text: sealReader + ` AND ` + OnlyRead + ` IS TRUE`,
		Doc: "Replaces SEAL_READER for a branch with shouldDelegate, if CALLS_OUT is true."},
	{Name: "CHECK_DELEGATE", Bindable: true,
		Doc: `Takes marker and owner. Returns "ready", "foreign" or "read only".`,
		Text: `SELECT CASE WHEN ` + hasEnded + `
			THEN pg_catalog.cursor_to_xmlschema(` + endedMessage + `, true, true, '')::text ` +
			CheckDelegate("$2::text") + ` END`},
	{Name: "REFUSE_FOREIGN", Text: RefuseForeign,
		Doc: `Follows the result "foreign". Fails with 0A000 if a foreign table was used.`},
	{Name: "INSERT_MARKER", Bindable: true,
		Doc: "Takes the id, and the grant's identity, decision (base64) and timeline. Returns xid.",
		Text: InsertMarker("$1::text", `CASE WHEN pg_catalog.has_database_privilege(`+
			wrongDatabaseMessage+`, 'connect') IS NULL
			THEN pg_catalog.decode($3::text, 'base64') END`, "$4::text") +
			` RETURNING pg_catalog.pg_current_xact_id()::text, ` + EnforceSettings(true) + `, ` +
			BeforeCommit},
	{Name: "AFTER_DELEGATE", Text: AfterDelegate,
		Doc: "Follows a delegate's COMMIT. Returns the WAL position, and wakes the outbox."},
	{Name: "STATE_OTHER_TIMELINE", Text: "22012",
		Doc: "From INSERT_MARKER: the server is not on the grant's timeline."},
	{Name: "STATE_DECIDED", Text: "23505", Doc: "From INSERT_MARKER: a marker exists."},
	{Name: "STATE_NO_SLOTS", Text: "55000", Doc: "From PREPARE: the server has no slots."},
	{Name: "NO_SLOTS_ADVICE", Text: NoSlotsAdvice, Doc: "Explains STATE_NO_SLOTS."},
	{Name: "DELEGATE_ADVICE", Text: DelegateAdvice,
		Doc: "Explains 0A000 from PREPARE at a resource without shouldDelegate."},
	{Name: "TIMELINE_ADVICE", Text: TimelineAdvice, Doc: "Explains STATE_OTHER_TIMELINE."},
	{Name: "DECIDED_ADVICE", Text: DecidedAdvice, Doc: "Explains STATE_DECIDED."},
}
