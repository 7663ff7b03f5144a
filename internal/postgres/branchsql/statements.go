package branchsql

import (
	"fmt"
	"slices"
	"strings"
)

// Constant is a text that every client gets under the same name.
type Constant struct {
	// Name is in upper case, with underscores.
	Name string
	// Doc is the comment of the generated constant.
	Doc  string
	Text string
	// Bindable means that a driver can bind all parameters as strings. The parameters of other
	// statements are replaced with literals.
	Bindable bool
}

// Statements returns the clients' statements, each on one line, and the SQLSTATEs of their checks.
func Statements() []Constant {
	all := slices.Concat(opening, preparing, delegating, postponing, fencing, committing, isolating,
		sqlStates)
	for i, c := range all {
		all[i].Text = strings.Join(strings.Fields(c.Text), " ")
	}
	return all
}

const (
	marker    = `pg_catalog.current_setting('gavel.branch', true)`
	isolation = `pg_catalog.current_setting('transaction_isolation')`
	hasGuard  = `EXISTS (SELECT FROM pg_catalog.pg_cursors WHERE name = 'gavel_guard')`
	ownLocks  = `pg_catalog.pg_locks JOIN pg_catalog.pg_class c ON c.oid = relation
		WHERE locktype = 'relation' AND pid = pg_catalog.pg_backend_pid()`
)

// limitTimeout sets a timeout to $2 for the transaction, unless the session has a shorter timeout.
func limitTimeout(setting string) string {
	return fmt.Sprintf(`CASE WHEN (NULLIF(pg_catalog.current_setting('%[1]s'), '0')::interval
		<= $2::text::interval) IS NOT TRUE
		THEN pg_catalog.set_config('%[1]s', $2, true) END`, setting)
}

var openUntagged = `SELECT ` + isolation + `, pg_catalog.set_config('gavel.branch', $1, true), ` +
	limitTimeout("statement_timeout") + `, ` + limitTimeout("idle_in_transaction_session_timeout")

var opening = []Constant{
	{Name: "DECLARE_GUARD", Doc: "Makes a stray COMMIT fail: COMMIT runs a cursor WITH HOLD.",
		Text: `DECLARE gavel_guard NO SCROLL CURSOR WITH HOLD FOR
			SELECT pg_catalog.current_setting('gavel.only_gavel_may_commit')`},
	{Name: "OPEN", Bindable: true,
		Doc: "Takes marker, time limit and the two keys of the tag. Returns the isolation level.",
		Text: openUntagged +
			`, pg_catalog.pg_advisory_xact_lock_shared($3::text::int, $4::text::int)`},
	{Name: "OPEN_UNTAGGED", Bindable: true, Text: openUntagged,
		Doc: "Is OPEN for a transaction without an id. Takes marker and time limit."},
	{Name: "TAG", Doc: "Tags a branch that was opened without an id. Takes the two keys.",
		Text: Tag},
	{Name: "KEEPS_SNAPSHOT", Doc: "Returns a row above READ COMMITTED.",
		Text: `SELECT WHERE NOT pg_catalog.starts_with(` + isolation + `, 'read ')`},
	{Name: "READ_MARKER", Doc: "Returns the marker of the open transaction.",
		Text: `SELECT ` + marker},
	{Name: "READ_XID", Doc: "Returns an empty string if the transaction has not written.",
		Text: `SELECT coalesce(pg_catalog.pg_current_xact_id_if_assigned()::text, '')`},
	{Name: "PUBLISH", Doc: "Writes a message. Takes topic, key, payload (bytea) and headers.",
		Text: `INSERT INTO gavel.message (topic, key, payload, headers)
			VALUES ($1, NULLIF($2, ''), $3, $4::text::jsonb)`},
}

// The conditions under which a branch must not be prepared, and their messages.
const (
	hasEnded     = marker + ` IS DISTINCT FROM $1::text`
	endedMessage = `'a COMMIT or ROLLBACK has ended the work before'`

	hasRegistered = `$2::text <> ''`
	// wrongDatabaseMessage is NULL in the registered database.
	wrongDatabaseMessage = `'the connection leads to ' || NULLIF(` + Identity + `, $2::text)
		|| ', and ' || $2::text || ' is registered'`

	cannotFinish = `$3::text <> '' AND NOT pg_catalog.pg_has_role($3::text::name, current_user, ` +
		SetRolePrivilege + `)`
	cannotFinishMessage = `'the role of the coordinator could not finish the branch'`
)

// check fails in the server, so PREPARE can follow in the same message. A query cannot raise an
// error, and a DO block is compiled each time. So each failed check looks up an object that does
// not exist, and the kind of the object determines the SQLSTATE.
//
// The owner must be set by an earlier statement. The server checks EXECUTE on all functions before
// it evaluates the first, and the application's current role may lack that privilege.
//
// Reading the identity opens a file. A backend cannot change its database, so the backend with the
// process id $4 skips that read. Roles, settings and the timeline are read each time.
var check = `SELECT pg_catalog.pg_current_xact_id()::text,
	COALESCE(NULLIF($2::text, ''), ` + Identity + `), ` + Timeline + `, CASE
	WHEN ` + hasEnded + `
		THEN pg_catalog.cursor_to_xmlschema(` + endedMessage + `, true, true, '') IS NULL
	WHEN CASE WHEN ` + hasRegistered + ` AND pg_catalog.pg_backend_pid()::text <> $4::text
		THEN pg_catalog.has_database_privilege(` + wrongDatabaseMessage + `, 'connect') END
		THEN NULL
	WHEN ` + cannotFinish + `
		THEN pg_catalog.has_schema_privilege(` + cannotFinishMessage + `, 'usage')
	END, ` + EnforceSettings(true)

// recheck is check for the backend $4, and fails on any other backend. The server initializes every
// expression of a statement for each run, so the identity costs time even where check skips it.
const recheck = `SELECT pg_catalog.pg_current_xact_id()::text, $2::text, ` + Timeline + `, CASE
	WHEN ` + hasEnded + `
		THEN pg_catalog.cursor_to_xmlschema(` + endedMessage + `, true, true, '') IS NULL
	WHEN pg_catalog.pg_backend_pid() <> $4::int
		THEN pg_catalog.has_database_privilege('the connection has changed its session', 'connect')
	WHEN NOT pg_catalog.pg_has_role(NULLIF($3::name, ''), current_user, ` + SetRolePrivilege + `)
		THEN pg_catalog.has_schema_privilege(` + cannotFinishMessage + `, 'usage')
	WHEN pg_catalog.current_setting('synchronous_commit') <> ALL ('{on,remote_apply}')
		THEN pg_catalog.set_config('synchronous_commit', 'on', true) IS NULL
	END, pg_catalog.set_config('client_min_messages', 'warning', true)`

// raiseIf returns a PL/pgSQL statement.
func raiseIf(condition, message, sqlState string) string {
	return fmt.Sprintf(" IF (%s) THEN RAISE USING MESSAGE = %s, ERRCODE = '%s'; END IF; ",
		condition, message, sqlState)
}

const sealReader = `SELECT pg_catalog.set_config('transaction_read_only', 'on', true)
	WHERE ` + marker + ` = $1::text AND pg_catalog.pg_current_xact_id_if_assigned() IS NULL
	AND ` + isolation + ` <> 'serializable'`

var preparing = []Constant{
	{Name: "CALLS_OUT", Doc: `Returns "true" if SQL in this database can write elsewhere.`,
		Text: CallsOut},
	{Name: "SEAL_READER", Bindable: true,
		Doc:  "Takes the marker. Returns a row if the branch is a reader, and makes it read-only.",
		Text: sealReader},
	{Name: "RUN_TRIGGERS", Doc: "Runs deferred triggers, as the application's role.",
		Text: RunTriggers},
	{Name: "SET_OWNER", Doc: "Takes the role that must own the prepared branch.",
		Text: `SET LOCAL ROLE $1`},
	{Name: "CHECK", Bindable: true, Text: check,
		Doc: "Takes marker, registered, finisher and verified. Returns xid, identity, timeline."},
	{Name: "RECHECK", Text: recheck,
		Doc: "Is a cheaper CHECK for arguments in which registered and verified are not empty."},
	{Name: "CLOSE_GUARD", Doc: "Allows PREPARE or COMMIT.", Text: `CLOSE gavel_guard`},
	{Name: "PREPARE", Doc: "Takes the prepared name.", Text: `PREPARE TRANSACTION $1`},
	{Name: "POSITION", Doc: "Returns the WAL position.", Text: Position},
	{Name: "CHECK_BLOCK",
		Doc: "The body of a DO that is CHECK and CLOSE_GUARD for a list that the program runs.",
		Text: `DECLARE mismatch text := ` + wrongDatabaseMessage + `; BEGIN` +
			raiseIf(hasEnded, endedMessage, stateEndedInBlock) +
			raiseIf(hasRegistered+` AND mismatch IS NOT NULL`, `mismatch`, stateWrongDatabase) +
			raiseIf(cannotFinish, cannotFinishMessage, "42501") +
			`IF ` + hasGuard + ` THEN EXECUTE 'CLOSE gavel_guard'; END IF;
			PERFORM ` + EnforceSettings(true) + `; END`},
	{Name: "CHECK_MARKER_BLOCK", Doc: "The body of a DO that checks only the marker.",
		Text: `BEGIN` + raiseIf(hasEnded, endedMessage, stateEndedInBlock) + `END`},
}

// refuseEarlyXID refuses a SERIALIZABLE branch that got its XID before its snapshot.
func refuseEarlyXID(cameFromLock string) string {
	return `BEGIN IF ` + isolation + ` = 'serializable'
		AND pg_catalog.pg_current_xact_id_if_assigned() IS NOT NULL THEN` +
		raiseIf(cameFromLock, `'a SERIALIZABLE branch that starts with an ACCESS EXCLUSIVE lock
			cannot be prepared, because PostgreSQL would keep its predicate locks: lock the table
			IN EXCLUSIVE MODE'`, "0A000") + `END IF; END`
}

var postponing = []Constant{
	{Name: "SET_MARKER", Doc: "Sets the marker without a snapshot.",
		Text: `SET LOCAL gavel.branch = $1`},
	{Name: "SHOW_MARKER", Doc: "Returns the marker without a snapshot.", Text: `SHOW gavel.branch`},
	{Name: "SET_IDLE_LIMIT", Doc: "Sets the idle timeout without a snapshot.",
		Text: `SET LOCAL idle_in_transaction_session_timeout = $1`},
	{Name: "SET_APPLICATION", Doc: "Sets the application name without a snapshot.",
		Text: `SET LOCAL application_name = $1`},
	{Name: "RESTORE_APPLICATION", Doc: "Sets the application name to $2 if it is still $1.",
		Text: `SELECT pg_catalog.set_config('application_name',
			coalesce(nullif(pg_catalog.current_setting('application_name'), $1), $2), true)`},
	{Name: "FIND_LOST_GUARD", Doc: "Takes the marker. Returns a row if the branch has no guard.",
		Text: `SELECT WHERE ` + marker + ` = $1 AND NOT ` + hasGuard},
	{Name: "COUNT_LOCKS",
		Doc: "Returns how many table locks the program has, and how many of them block writers.",
		Text: `SELECT count(*)::text,
			count(*) FILTER (WHERE mode ~ '^(Share|ShareRowExclusive|(Access)?Exclusive)Lock')::text
			FROM ` + ownLocks + ` AND relnamespace::regnamespace::text <> 'gavel'
			AND (relation >= 16384 OR mode <> 'AccessShareLock')`},
	{Name: "AFTER_LEADS_BLOCK", Text: refuseEarlyXID("true"),
		Doc: "The body of a DO that refuses a SERIALIZABLE branch with an XID but no query yet."},
	{Name: "AFTER_QUERIES_BLOCK",
		Doc: "Is AFTER_LEADS_BLOCK after queries. It ignores the locks of the branch's own DDL.",
		Text: refuseEarlyXID(`EXISTS (SELECT FROM ` + ownLocks + ` AND mode = 'AccessExclusiveLock'
			AND c.xmin <> pg_catalog.pg_current_xact_id()::xid)`)},
}

var fencing = []Constant{
	{Name: "IS_STANDBY", Doc: `Returns "true" on a standby.`,
		Text: `SELECT pg_catalog.pg_is_in_recovery()::text`},
	{Name: "RAISE_MODES", Doc: "The first statement of the transaction that raises tokens.",
		Text: `SET TRANSACTION ISOLATION LEVEL READ COMMITTED READ WRITE`},
	{Name: "RAISE_SETTINGS", Doc: "Takes the lock timeout and the log that granted the locks.",
		Text: `SELECT pg_catalog.set_config('lock_timeout', $1, true),
			pg_catalog.set_config('gavel.log', $2, true), ` + EnforceSettings(true)},
	{Name: "RAISE_FENCE", Doc: "Takes the name and token of a lock.", Text: RaiseFence},
	{Name: "HOUSEKEEPING", Doc: "Makes strict reads ignore the transaction.",
		Text: Housekeeping(ApplicationLocks)},
	{Name: "CHECK_FENCE", Doc: "Takes the name and token of a lock.", Text: CheckFence},
}

const (
	stateEndedInBlock  = "GV001"
	stateWrongDatabase = "3D000"
)

var sqlStates = []Constant{
	{Name: "STATE_STRAY_COMMIT", Doc: "The guard has failed a COMMIT.", Text: "42704"},
	{Name: "STATE_ENDED", Text: "34000",
		Doc: "From CHECK or CLOSE_GUARD: the open transaction is not the branch."},
	{Name: "STATE_ENDED_IN_BLOCK", Doc: "Is STATE_ENDED for a DO.", Text: stateEndedInBlock},
	{Name: "STATE_WRONG_DATABASE", Doc: "From CHECK: this is not the registered database.",
		Text: stateWrongDatabase},
	{Name: "STATE_NO_FINISHER", Doc: "From CHECK: the coordinator could not finish the branch.",
		Text: "3F000"},
}
