package pgbranch

import (
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"
)

// SQLSTATEs that this package handles.
const (
	codeUndefinedObject  = "42704" // no prepared transaction of this name
	codeDuplicateObject  = "42710" // the name is taken
	codeNotInState       = "55000" // busy, or prepared transactions are switched off
	codeNoPrivilege      = "42501" // not the owner
	codeNotSupported     = "0A000" // wrong database, or the transaction cannot be prepared
	codeOutOfMemory      = "53200" // no prepared slot is free
	codeInvalidParameter = "22023" // the XID is in the future
	codeInvalidText      = "22P02" // raised by the identity check
	codeInvalidDate      = "22007" // raised by guardedXIDColumn
	codeFailedTx         = "25P02"
	codeCancelled        = "57014" // by a time limit, or to end a deadlock
	codeUniqueViolation  = "23505" // there is a marker already
	codeDivisionByZero   = "22012" // raised by the timeline check
	codeUndefinedTable   = "42P01" // no markers are set up
	codeInvalidSchema    = "3F000" // no markers are set up
	codeNoStatement      = "26000" // the server has forgotten a prepared statement
	codeLockTimeout      = "55P03" // a client is writing the marker
	codeDeadlock         = "40P01"
)

// ErrBusy is returned if another query is in progress on the connection, for example because its
// rows were not closed. Nothing was sent.
var ErrBusy = errors.New("pgbranch: the connection is still busy with another query")

// ErrNoTransaction is in the verdict of a Prepare on a connection without an open transaction.
var ErrNoTransaction = errors.New("pgbranch: no transaction is open on the connection")

// ErrIdentity is in the verdict of a Prepare on an unexpected database. Nothing was prepared.
var ErrIdentity = errors.New("pgbranch: this is not the registered database")

// ErrNotReplicated is returned if a server gave a warning about its synchronous standby: the work
// is durable here, and a failover may lose it.
var ErrNotReplicated = errors.New(
	"pgbranch: durable here, but perhaps not at the synchronous standby",
)

// ErrProtocol is returned for a malformed or unexpected response from the server.
var ErrProtocol = errors.New("pgbranch: unexpected answer from the server")

// ErrNoMarkers is returned if a marker cannot be read or written, because the database has no table
// for markers, or the session's role may not use it. `gavel init markers` prints the SQL that sets
// them up. Nothing was done.
var ErrNoMarkers = errors.New("pgbranch: no markers are set up in this database for this role " +
	"(see gavel init markers)")

// ErrTimeline is in the verdict of a Decide on a server with an unexpected timeline.
var ErrTimeline = errors.New("pgbranch: the server is on another timeline than expected")

// ErrDecided is in the verdict of a Decide that found an existing marker. Another session had
// already decided the transaction. This session's branch was rolled back.
var ErrDecided = errors.New("pgbranch: the transaction was decided before")

var errClosed = errors.New("the connection is closed")

// TransportError is returned if a connection broke or could not be used. The connection is closed,
// unless nothing was sent.
type TransportError struct {
	// Sent reports whether data may have reached the server. If so, the effect is unknown.
	Sent bool
	Err  error
}

// Error returns a message that states whether the statement may have taken effect.
func (e *TransportError) Error() string {
	if !e.Sent {
		return fmt.Sprintf("pgbranch: nothing was sent: %v", e.Err)
	}
	return fmt.Sprintf("pgbranch: the connection was lost, effect unknown: %v", e.Err)
}

func (e *TransportError) Unwrap() error { return e.Err }

// Class describes the effect of a failed statement.
type Class uint8

const (
	// ClassUnknown means that the statement may have taken effect. Query the database.
	ClassUnknown Class = iota
	// ClassRetryable means that the statement had no effect, and a retry may succeed.
	ClassRetryable
	// ClassFinal means that the statement had no effect, and fails until the cause is fixed.
	ClassFinal
)

// String returns the name of the class.
func (c Class) String() string { return [...]string{"unknown", "retryable", "final"}[c] }

// Classify returns the class of a statement's error. FATAL errors and broken connections are
// unknown regardless of the SQLSTATE. A server that terminates a session uses many codes, new
// versions add more, and any of them can arrive after the work is done.
func Classify(err error) Class {
	if lost, ok := errors.AsType[*TransportError](err); ok {
		if lost.Sent {
			return ClassUnknown
		}
		return ClassRetryable
	}
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok {
		if isFatal(pg) {
			return ClassUnknown
		}
		return classifyCode(pg.Code)
	}
	// pgconn.SafeToRetry is unsafe here: in pgx 5.12 it is true for a truncated response.
	if _, refused := errors.AsType[*pgconn.ConnectError](err); refused || errors.Is(err, ErrBusy) {
		return ClassRetryable
	}
	return ClassUnknown
}

// isFatal checks SeverityUnlocalized, because Severity is translated.
func isFatal(e *pgconn.PgError) bool {
	return e.SeverityUnlocalized == "FATAL" || e.SeverityUnlocalized == "PANIC"
}

// classifyCode classifies an ERROR, which always means that the statement had no effect.
func classifyCode(code string) Class {
	switch code {
	case "40001", codeDeadlock, // serialization failure, deadlock
		codeLockTimeout,
		codeNotInState, // the prepared transaction is busy
		"57014":        // cancelled
		return ClassRetryable
	}
	if len(code) == 5 && code[:2] == "53" { // out of disk, memory, connections, prepared slots
		return ClassRetryable
	}
	return ClassFinal
}

// SQLState is the code of the PostgreSQL error in err's chain, or "".
func SQLState(err error) string {
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok {
		return pg.Code
	}
	return ""
}
