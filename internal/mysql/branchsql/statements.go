// Package branchsql is the one definition of the SQL, the error numbers and the limits of a branch
// at MySQL and MariaDB. Package xabranch uses it directly, and the other clients get generated
// copies. After a change, run "make generate".
//
// A client replaces $1, $2 and so on with literals, and sends the statements in this order:
//
//	identify    CHECK_IDLE, IDENTIFY, COMMIT        cached for each connection
//	begin       LOCK, XA START
//	two phases  INSERT_ROW, XA END, XA PREPARE, XA COMMIT if the branch is attached, UNLOCK
//	one phase   XA END, XA COMMIT ONE PHASE, UNLOCK
//
// IDENTIFY returns a fingerprint of the session and the settings. LOCK and the INSERTs fail with
// [CheckFailed] if the fingerprint has changed. The client then reads the settings again.
//
// If IDENTIFY reports the opt-in and CAN_DELEGATE is true, the branch is an ordinary transaction:
//
//	begin       SET autocommit = 0, SET_GUARD
//	alone       CHECK_GUARD, COMMIT
//	delegate    LOCK when the branch gets its name; CHECK_GUARD, INSERT_DELEGATE_ROW, the other
//	            branches' votes, the grant, INSERT_MARKER, COMMIT, UNLOCK
//	procedure   COUNT_COMMITS, SET_CALL_GUARD, the CALL, CHECK_CALL_GUARD, and COUNT_COMMITS if
//	            that fails
//
// A deadlock removes the guard, as a commit does. So the client checks a procedure before the next
// statement can deadlock. An intact call guard or equal counts prove that it has not committed.
// The guard comes first, because the count would replace the procedure's FOUND_ROWS().
// Even one SET prevents that proof, because dynamic SQL can turn autocommit on and off with it.
// If SET_CALL_GUARD fails with [NoSavepoints], the CALL runs, and only the counts check it.
//
// A lost guard is a rollback only if such a check, or an error in [Fatal] or [Conflicts], explains
// it. Otherwise a statement may have committed, whatever its text shows.
package branchsql

import "strings"

// Database is the current database in UTF-8, whatever the character set of the session is. An
// application and the adapter must find the same identity.
const Database = `CAST(COALESCE(DATABASE(), '') AS BINARY)`

const (
	// MariaDB skips the comment, and MySQL runs it.
	detaches = `0 /*!80029 + @@xa_detach_on_prepare */`

	fingerprint = `CRC32(CONCAT_WS(',', CONNECTION_ID(), ` + Database + `, @@server_id, ` +
		`@@read_only, @@innodb_flush_log_at_trx_commit, @@global.binlog_format, ` +
		`@@session.binlog_format, ` + detaches + `))`

	serverColumns = `@@version, ` + Database + `, @@read_only, ` +
		`@@innodb_flush_log_at_trx_commit, @@log_bin, @@sync_binlog = 1, ` +
		`@@log_bin AND @@global.binlog_format = 'STATEMENT', ` +
		`@@log_bin AND @@session.binlog_format = 'STATEMENT', @@server_id, CONNECTION_ID(), ` +
		detaches + `, @@session.wait_timeout, @@autocommit, ` + fingerprint +
		`, ` + databaseNumber + `, UUID_SHORT()`

	databaseNumber = `GREATEST(CRC32(` + Database + `), 1)`

	syncsBinaryLog = `(NOT @@log_bin OR @@sync_binlog = 1)`
	// In MariaDB 12, read_only is a word.
	commitsDurably = `CAST(@@read_only AS CHAR) IN ('0', 'OFF') AND ` +
		`@@innodb_flush_log_at_trx_commit = 1 AND ` + syncsBinaryLog

	// An expression cannot signal an error. So require + condition + then + value + ")" overflows
	// unless the condition is true, which is an error in every sql_mode.
	require = `IF(~0 + ((`
	then    = `) IS NOT TRUE) = 0, 0, `
)

// The branch's row replaces the program's LAST_INSERT_ID(), so INSERT_ROW saves that value. MySQL
// deprecates an assignment within an expression, but a SET would cost a round trip.
const saveInsertID = `(@gavel_insert_id := LAST_INSERT_ID()) IS NOT NULL`

// Within a transaction, each of these settings of MariaDB replaces wait_timeout, unless it is 0. So
// LOCK saves and limits them too.
const limitIdleTimeouts = ` /*M! , @gavel_idle = @@idle_transaction_timeout, ` +
	`@gavel_idle_read = @@idle_readonly_transaction_timeout, ` +
	`@gavel_idle_write = @@idle_write_transaction_timeout, ` +
	`idle_transaction_timeout = LEAST(@@idle_transaction_timeout, $4), ` +
	`idle_readonly_transaction_timeout = LEAST(@@idle_readonly_transaction_timeout, $4), ` +
	`idle_write_transaction_timeout = LEAST(@@idle_write_transaction_timeout, $4) */`

// RestoreSession is the part of a SET that restores LAST_INSERT_ID(), if the branch has a row, and
// those of MariaDB's idle timeouts that were not 0.
const RestoreSession = `last_insert_id = ` +
	`COALESCE(CAST(@gavel_insert_id AS UNSIGNED), LAST_INSERT_ID()), @gavel_insert_id = NULL` +
	` /*M! , idle_transaction_timeout = ` +
	`IF(@gavel_idle, @gavel_idle, @@idle_transaction_timeout), ` +
	`idle_readonly_transaction_timeout = ` +
	`IF(@gavel_idle_read, @gavel_idle_read, @@idle_readonly_transaction_timeout), ` +
	`idle_write_transaction_timeout = ` +
	`IF(@gavel_idle_write, @gavel_idle_write, @@idle_write_transaction_timeout) */`

// OptInName is the name of the row of gavel.branch that makes the current database a delegate.
// Every client may read that table, so the row costs neither a further statement nor a grant.
const OptInName = `CONCAT('delegate.', ` + databaseNumber + `)`

// NoSession is an ID that no session has. MariaDB 11.8 can have sessions with the ID 0.
const NoSession = `4294967295`

// DelegateConnection is NoSession as a number: the column connection of a delegate's row.
const DelegateConnection = 1<<32 - 1

// The statements of a branch. [Texts] describes each of them.
const (
	CheckIdle  = `SET TRANSACTION ISOLATION LEVEL READ COMMITTED`
	ReadServer = `SELECT ` + serverColumns
	Identify   = ReadServer + ", `system`, high, " +
		`EXISTS (SELECT 1 FROM gavel.branch WHERE name = ` + OptInName + `) FROM gavel.identity`
	IdentifyWithoutOptIn = ReadServer + ", `system`, high, 0 FROM gavel.identity"

	Commit   = `COMMIT AND NO CHAIN NO RELEASE`
	Rollback = `ROLLBACK AND NO CHAIN NO RELEASE`

	// MySQL counts temporary tables as tables, and allows them unless XA PREPARE detaches.
	// Com_commit keeps the result from being empty.
	SelectEnds = `SHOW SESSION STATUS WHERE Variable_name = 'Com_commit' OR Value <> '0' ` +
		`AND Variable_name RLIKE '^Com_(begin|rollback|truncate|lock_tables|analyze|check|flush` +
		`|optimize|repair|reset|set_password` +
		`|(alter|create|drop|rename|grant|revoke|install|uninstall).*)$' ` +
		`AND Variable_name NOT RLIKE 'temporary' /*!80029 ` +
		`AND (@@xa_detach_on_prepare OR Variable_name NOT RLIKE '(create|drop)_table$') */`
	CountEnds = SelectEnds + saveBulks

	// The server cannot tell SET autocommit from another SET, nor MySQL a temporary table from a
	// permanent table. So only statements that never commit are left out.
	CountCommits = `SHOW SESSION STATUS WHERE Variable_name = 'Com_commit' OR Value <> '0' ` +
		`AND Variable_name RLIKE '^Com_' AND Variable_name NOT RLIKE 'temporary|savepoint|signal` +
		`|^Com_(select|insert|update|delete|replace|load|do|show|get|rollback|call|compound|stmt` +
		`|prepare|execute|dealloc|empty|admin|change_db)'` + saveBulks

	Lock = `SET SESSION wait_timeout = ` + require + `IF(` + fingerprint +
		` = $2 AND @@session.wait_timeout = $3, GET_LOCK($1, 0), 0)` + then + `LEAST($3, $4))` +
		limitIdleTimeouts
	insertRow = `INSERT INTO gavel.branch (name, db, connection, user) VALUES ($1, ` +
		`COALESCE(DATABASE(), ''), ` + require + fingerprint + ` = $2 AND ` + saveInsertID + then
	InsertRow = insertRow + `IF(` + detaches + `, 0, CONNECTION_ID())), CURRENT_USER())`
	// NoSession lets doctor tell a delegate's row from the row of an XA branch.
	InsertDelegateRow = insertRow + NoSession + `), CURRENT_USER())`

	// The user lock proves the session. The fingerprint would refuse that proof after a switchover,
	// which sets read_only as soon as a running COMMIT has succeeded. The check of the database
	// keeps a session that has run USE out of its pool.
	Unlock = `SET SESSION wait_timeout = ` + require + `IF(` + databaseNumber +
		` = $2, RELEASE_LOCK($1), 0)` + then + `$3), ` + RestoreSession

	// A restarted server reuses the IDs of sessions. UUID_SHORT() is the server's start time in
	// seconds, shifted left by 24 bits, plus the number of its calls. So a value that has grown by
	// less than 2^23 comes from the same run of the server.
	KillSession = `KILL CONNECTION IF(@@server_id = $1 AND ` +
		`UUID_SHORT() BETWEEN $3 AND $3 + 8388607, $2, ` + NoSession + `)`

	// The view includes the privileges of active roles, and omits a table without privileges.
	CanDelegate = `SELECT COUNT(*) > 0 AND ` + syncsBinaryLog +
		` FROM information_schema.columns WHERE table_schema = 'gavel' AND table_name = 'marker' ` +
		`AND column_name = 'txid' AND LOCATE('insert', privileges)`
	// A restarted server reuses the IDs of sessions, so only the user lock proves the session.
	// The decision is stored as hexadecimal text, so a dump of the server stays valid UTF-8.
	InsertMarker = `INSERT INTO gavel.marker (txid, db, decision) VALUES ($3, ` + require +
		fingerprint + ` = $2 AND IS_USED_LOCK($1) = CONNECTION_ID() AND ` + commitsDurably + then +
		databaseNumber + `), HEX($4))`

	SetGuard   = `SAVEPOINT gavel_guard`
	CheckGuard = `RELEASE SAVEPOINT gavel_guard`

	SetCallGuard   = `SAVEPOINT gavel_call`
	CheckCallGuard = `RELEASE SAVEPOINT gavel_call`
)

// Constant is a value that every client gets under the same name.
type Constant[T any] struct {
	// Name is in upper case, with underscores.
	Name  string
	Value T
	// Doc is the comment of the generated constant.
	Doc string
}

// Texts returns the clients' statements.
func Texts() []Constant[string] {
	return []Constant[string]{
		{"CHECK_IDLE", CheckIdle, "Fails with IN_TRANSACTION if a transaction is open. " +
			"Otherwise it sets the level of the next transaction, until COMMIT or ROLLBACK."},
		{"READ_SERVER", ReadServer, "Returns version, database, read_only, flush setting, " +
			"log_bin, whether the binary log is synced, whether the server and the session log " +
			"statements, server_id, session, whether XA PREPARE detaches, wait_timeout, " +
			"autocommit, fingerprint, the database's number, and the mark of the server's run."},
		{"IDENTIFY", Identify, "Is READ_SERVER with system, position, and whether the database " +
			"has opted in as a delegate. It precedes XA START, because a SERIALIZABLE branch " +
			"would keep the row locked."},
		{"IDENTIFY_WITHOUT_OPT_IN", IdentifyWithoutOptIn, "Replaces IDENTIFY after NO_ACCESS. " +
			"An account that may not read gavel.branch can still use XA."},
		{"CAN_DELEGATE", CanDelegate, "Returns whether this account can write a durable marker. " +
			"It is slow, so it is sent only if IDENTIFY reports the opt-in."},
		{"COMMIT", Commit, "Commits an ordinary transaction, whatever completion_type is."},
		{"ROLLBACK", Rollback, "Rolls an ordinary transaction back."},
		{"LOCK", Lock, "Takes name, fingerprint, the session's wait_timeout, and the idle limit " +
			"in seconds. Gets the branch's user lock. After CHECK_FAILED nothing has changed."},
		{"INSERT_ROW", InsertRow, "Takes name and fingerprint. The generated key is the xid."},
		{"INSERT_DELEGATE_ROW", InsertDelegateRow, "Is INSERT_ROW for an ordinary transaction."},
		{"INSERT_MARKER", InsertMarker, "Takes name, fingerprint, the transaction's id, and the " +
			"grant's decision as a hexadecimal literal. It must affect one row."},
		{"UNLOCK", Unlock, "Takes name, the database's number and the session's wait_timeout. " +
			"Undoes LOCK, and restores the LAST_INSERT_ID() from before INSERT_ROW. It fails " +
			"in a session without the user lock."},
		{"SET_GUARD", SetGuard, "Marks the start of an ordinary transaction."},
		{"CHECK_GUARD", CheckGuard, "Fails if the transaction of SET_GUARD has ended."},
		{"SET_CALL_GUARD", SetCallGuard, "Precedes a statement that can hide a commit."},
		{"CHECK_CALL_GUARD", CheckCallGuard, "Fails if the transaction has ended since then."},
		{"COUNT_COMMITS", CountCommits, "Counts statements that may commit, including each SET."},
		{"KILL_SESSION", KillSession, "Takes server_id, session and the mark of the server's " +
			"run. It fails with UNKNOWN_SESSION at another server, and after a restart."},
		{"COUNT_ENDS", CountEnds, "Counts statements that XA refuses, even within a procedure."},
	}
}

// Fill replaces the parameters of a statement with literals.
func Fill(statement string, literals ...string) string {
	var b strings.Builder
	for {
		before, after, found := strings.Cut(statement, "$")
		b.WriteString(before)
		if !found {
			return b.String()
		}
		b.WriteString(literals[after[0]-'1'])
		statement = after[1:]
	}
}
