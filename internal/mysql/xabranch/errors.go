package xabranch

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"slices"

	"github.com/go-sql-driver/mysql"

	"github.com/gavel-tx/gavel/internal/mysql/branchsql"
)

// Server error numbers that this package handles.
const (
	numDuplicate     = 1062 // a row of this name exists: the name was prepared before
	numNoTable       = 1146
	numOption        = 1290 // --read-only
	numChanged       = 1020 // snapshot isolation: a row is newer than the transaction's snapshot
	numLockTimeout   = 1205
	numNoWait        = 3572 // MySQL: NOWAIT, and the row is locked
	numDeadlock      = 1213
	numTooMany       = 1637 // no undo slot is free
	numReadOnly      = 1792 // the transaction is read-only
	numDiskFull      = 1021
	numMemory        = 1041
	numTableFull     = 1114
	numTooManyLocks  = 1206
	numNoTA          = branchsql.UnknownXID
	numInvalid       = 1398
	numInTransaction = branchsql.InTransaction
	numWrongState    = branchsql.WrongXAState
	numOutside       = branchsql.OutsideXA
	numRollback      = 1402 // the branch was rolled back
	numRollbackTime  = 1613
	numStatementLog  = 1665 // binlog_format is STATEMENT, and the isolation level needs rows
	numRollbackDead  = 1614
	numDuplicateXID  = branchsql.DuplicateXID
	numInterrupted   = 1317
	numKilled        = 1927
	numShutdown      = 1053
	numNoThread      = 1094
	numNoSavepoint   = 1305
)

// ErrNoSetup is returned if the tables of [Schema] are missing, or the account may not use them.
// Nothing was done.
var ErrNoSetup = errors.New("xabranch: the tables of the database gavel are missing, or this " +
	"account may not use them")

// ErrReadOnly is returned while a server takes no writes, as a replica does. Nothing was done.
var ErrReadOnly = errors.New("xabranch: the server is read-only, as a replica is")

// ErrMySQL is returned for MySQL before 8.0.30 and for unrecognized MySQL-compatible servers,
// unless Experimental is set. A crash during XA PREPARE or XA COMMIT may leave such a server
// inconsistent with its binary log. A branch can then be lost or end against the decision.
var ErrMySQL = errors.New("xabranch: MySQL before 8.0.30 may lose prepared branches in a crash: " +
	"upgrade the server to 8.0.30 or later")

// ErrStatementLog is returned if the server's binlog_format is STATEMENT. InnoDB then rejects all
// writes at READ COMMITTED, which are needed to list and finish prepared branches. Nothing was
// done.
var ErrStatementLog = errors.New("xabranch: binlog_format is STATEMENT, so prepared branches " +
	"could be neither listed nor finished: SET GLOBAL binlog_format = 'ROW'; then set it " +
	"in the server's configuration too, and connect again")

// ErrSessionStatementLog is in the verdict of a Prepare in a session that has set binlog_format to
// STATEMENT itself. Nothing was prepared.
var ErrSessionStatementLog = errors.New("xabranch: this session has set binlog_format to " +
	"STATEMENT, which does not fit prepared branches: SET SESSION binlog_format = 'ROW' before " +
	"the transaction")

// ErrTooOld is returned for a MariaDB before 10.5.2, which rolls a prepared branch back when its
// session ends.
var ErrTooOld = errors.New("xabranch: MariaDB before 10.5.2 rolls prepared branches back when " +
	"their session ends: upgrade the server to 10.5.2 or later")

// ErrTaken is returned by Begin for a name that another session has begun or prepared.
var ErrTaken = errors.New("xabranch: another session runs, or has prepared, a branch of this name")

// ErrOpen is returned by Begin on a connection with an open transaction.
var ErrOpen = errors.New("xabranch: the connection is in a transaction already")

// ErrIdentity is wrapped by Verdict.Err if the server or database does not match
// PrepareOptions.Expect. Nothing was prepared.
var ErrIdentity = errors.New("xabranch: this is not the registered database")

// ErrMoved is wrapped by Verdict.Err, or by the error of Rollback, if the current database has
// changed since Begin. Nothing was prepared.
var ErrMoved = errors.New("xabranch: the current database has changed within the branch")

// ErrPooled is returned if a pooler sends the statements of a connection to different sessions. The
// work that reached another session has committed immediately.
var ErrPooled = errors.New("xabranch: a pooler in between has changed the session behind the " +
	"connection: connect to the server directly, or have the pooler keep one session for each " +
	"connection")

// ErrCommits is wrapped by the error of a statement that the server refuses in a branch, because it
// would commit immediately. The statement was not run.
var ErrCommits = errors.New("xabranch: statements that commit (CREATE, ALTER, DROP, TRUNCATE, " +
	"LOCK TABLES, BEGIN, COMMIT and the like) cannot run in a branch: run it before or after the " +
	"transaction")

// ErrProtocol is returned if a server's response is malformed.
var ErrProtocol = errors.New("xabranch: unexpected answer from the server")

// Number returns the server's error number from err's chain, or 0.
func Number(err error) uint16 {
	if e, ok := errors.AsType[*mysql.MySQLError](err); ok {
		return e.Number
	}
	return 0
}

// SQLState returns the SQLSTATE of the server error in err's chain, or "". It maps all retryable
// errors to 40001: a deadlock, a lock timeout, and a row that has changed since the transaction's
// snapshot. The server itself uses other codes for some of them.
func SQLState(err error) string {
	e, ok := errors.AsType[*mysql.MySQLError](err)
	switch {
	case !ok:
		return ""
	case slices.Contains(branchsql.Conflicts, e.Number):
		return "40001"
	case e.SQLState == [5]byte{}:
		return ""
	}
	return string(e.SQLState[:])
}

// Broken reports whether err leaves the connection in an unknown state. That is the case for errors
// that do not come from the server, and for server errors that terminate the session. The statement
// may or may not have taken effect, unless [Unsent] reports true.
func Broken(err error) bool {
	switch Number(err) {
	case 0:
		return err != nil && !errors.Is(err, sql.ErrNoRows) && !errors.Is(err, ErrProtocol)
	case numKilled, numShutdown, numInterrupted:
		return true
	}
	return false
}

// Unsent reports whether err proves that nothing has reached the server.
func Unsent(err error) bool {
	return errors.Is(err, driver.ErrBadConn) || errors.Is(err, sql.ErrConnDone)
}

// setupError maps missing tables and privileges to ErrNoSetup, and statement-based logging to
// ErrStatementLog.
func setupError(err error) error {
	switch n := Number(err); {
	case slices.Contains(branchsql.NoAccess, n):
		return fmt.Errorf("%w (%w)", ErrNoSetup, err)
	case n == numStatementLog:
		return fmt.Errorf("%w (%w)", ErrStatementLog, err)
	}
	if errors.Is(err, sql.ErrNoRows) {
		return ErrNoSetup
	}
	return err
}

// StatementError wraps the server's error for a statement in a branch.
type StatementError struct{ err error }

func (e *StatementError) Error() string { return e.err.Error() }

func (e *StatementError) Unwrap() error { return e.err }

// SQLState returns the error's code, as mapped by the function [SQLState].
func (e *StatementError) SQLState() string { return SQLState(e.err) }

// Explain wraps a server error in a [StatementError], and adds advice if the server's message has
// none. Other errors are returned unchanged.
func Explain(err error) error {
	if _, done := errors.AsType[*StatementError](err); done {
		return err
	}
	switch Number(err) {
	case 0:
		return err
	case numWrongState:
		err = fmt.Errorf("%w (%w)", ErrCommits, err)
	}
	return &StatementError{err}
}

// reasonOfFailed returns why a branch is not prepared after a statement failed.
func reasonOfFailed(err error) string {
	switch Number(err) {
	case numChanged, numRollbackDead, numDeadlock, numRollbackTime, numLockTimeout, numNoWait,
		numTooMany, numDiskFull, numTableFull, numMemory, numTooManyLocks:
		return reasonOf(err)
	case numWrongState:
		return Explain(err).Error()
	}
	return "a statement of the branch had failed and its error was ignored, so the branch was " +
		"rolled back; check every statement's error: " + err.Error()
}

// reasonOf returns what an error in a branch means and what to do, in one sentence.
func reasonOf(err error) string {
	switch Number(err) {
	case numDuplicate:
		return "a branch of this name was prepared before, so this one was rolled back; a branch " +
			"can be prepared only once"
	case numOption:
		return "the server is read-only, as a replica is; point the address at the primary"
	case numTooMany:
		return "the server has no room for another transaction; finish old ones and try again"
	case numReadOnly:
		return "the branch was begun as one that only reads, and cannot be prepared"
	case numDiskFull, numTableFull:
		return "the server has no room on its disk, so the branch was rolled back; make room, " +
			"then try again"
	case numMemory, numTooManyLocks:
		return "the server has no memory left for the branch, which was rolled back; make it " +
			"smaller, or give the server more"
	case numChanged:
		return "another transaction has changed a row since this branch began to read, so the " +
			"branch was rolled back; try again"
	case numRollbackDead, numDeadlock:
		return "a deadlock has rolled the branch back; try again"
	case numRollbackTime, numLockTimeout, numNoWait:
		return "a lock timeout has rolled the branch back; try again"
	case numRollback:
		return "the server has rolled the branch back; look for the error of an earlier statement"
	case numWrongState:
		return "the session's branch is not in a state to be prepared; leave XA statements to " +
			"this package"
	}
	return err.Error()
}

// Discard closes the underlying connection instead of returning it to its pool.
func Discard(conn *sql.Conn) {
	// Raw only returns the callback's ErrBadConn, which makes the pool close the connection.
	_ = conn.Raw(func(any) error { return driver.ErrBadConn })
	_ = conn.Close()
}

// exec runs a statement and discards its result.
func exec(ctx context.Context, conn *sql.Conn, statement string) error {
	_, err := conn.ExecContext(ctx, statement)
	return err
}
