package branchsql

import "github.com/gavel-tx/gavel/txn"

// The error numbers and limits of a branch. [Numbers] describes each of them.
const (
	UnknownXID    = 1397
	WrongXAState  = 1399
	OutsideXA     = 1400
	DuplicateXID  = 1440
	InTransaction = 1568
	CheckFailed   = 1690
	DuplicateKey  = 1062
	ReadOnly      = 1290
	NoSavepoints  = 1178

	IdentityMillis     = 1000
	LateCommitMillis   = 1000
	LateRollbackMillis = 100
	IdleMarginSeconds  = 2
)

// Numbers returns the clients' error numbers and limits.
func Numbers() []Constant[int] {
	return []Constant[int]{
		{"XID_FORMAT", txn.XIDFormat, "The formatID of gavel's XIDs."},
		{"UNKNOWN_XID", UnknownXID, "XAER_NOTA. It proves no outcome."},
		{"WRONG_XA_STATE", WrongXAState, "The branch's state does not allow the statement."},
		{"OUTSIDE_XA", OutsideXA, "XA START has found an open transaction."},
		{"DUPLICATE_XID", DuplicateXID, "XA START has found a branch of this name."},
		{"IN_TRANSACTION", InTransaction, "SET TRANSACTION has found an open transaction."},
		{"CHECK_FAILED", CheckFailed, "The check within one of these statements has failed."},
		{"DUPLICATE_KEY", DuplicateKey, "INSERT_MARKER has found the coordinator's marker."},
		{"READ_ONLY", ReadOnly, "The server is read-only. A COMMIT with this error has not " +
			"committed."},
		{"NO_SAVEPOINTS", NoSavepoints, "SET_CALL_GUARD has failed, because the transaction " +
			"has used a table of an engine without savepoints, such as Aria."},
		{"UNKNOWN_SAVEPOINT", 1305, "CHECK_GUARD has found another transaction."},
		{"UNKNOWN_SESSION", 1094, "KILL_SESSION has found no such session."},
		{"IDENTITY_MILLIS", IdentityMillis, "How long the result of IDENTIFY is cached. The " +
			"position advances, and a dump can be restored while the connection is open."},
		{"LATE_COMMIT_MILLIS", LateCommitMillis, "The most time from XA PREPARE to the end of " +
			"UNLOCK. After it, the adapter may kill the session, so the connection is closed."},
		{"LATE_ROLLBACK_MILLIS", LateRollbackMillis,
			"Is LATE_COMMIT_MILLIS for a rollback, which an older adapter may run."},
		{"IDLE_MARGIN_SECONDS", IdleMarginSeconds,
			"The idle limit is the transaction's remaining whole seconds plus this margin."},
	}
}

// The classes of errors. [Classes] describes each of them.
var (
	Conflicts = []uint16{1020, 1205, 1213, 1613, 1614, 3572}
	NoAccess  = []uint16{1044, 1049, 1142, 1146}
	Fatal     = []uint16{1020, 1053, 1206, 1213, 1317, 1402, 1613, 1614, 1927}
)

// Classes returns the clients' sets of error numbers.
func Classes() []Constant[[]uint16] {
	return []Constant[[]uint16]{
		{"CONFLICTS", Conflicts, "A row changed after the snapshot, lock timeouts, deadlocks, " +
			"and NOWAIT. They get the SQLSTATE 40001."},
		{"NO_ACCESS", NoAccess, "A database or table is missing, or the account may not use it."},
		{"BAD_SETTINGS", []uint16{ReadOnly, 1665, CheckFailed},
			"INSERT_ROW may have failed because a setting has changed."},
		{"BULK_ERRORS", BulkErrors, "A bulk insert may have found a duplicate key."},
		{"FATAL", Fatal, "The server has rolled the transaction back, or the session was " +
			"interrupted. After another error of the server, the transaction is whole only if " +
			"CHECK_IDLE fails with IN_TRANSACTION."},
	}
}
