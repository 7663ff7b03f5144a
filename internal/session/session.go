package session

import (
	"context"
	"fmt"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// Limits of client requests.
const (
	// MaxSQLLen bounds a statement, in bytes.
	MaxSQLLen = 64 << 10
	// MaxArgs bounds the parameters of a statement.
	MaxArgs = 256
	// MaxRowLen bounds one row of a result, in bytes. A statement that returns a longer row fails.
	MaxRowLen = 1 << 20
	// BatchRows and BatchLen are the row count and byte size at which a [Sink] receives a batch.
	BatchRows, BatchLen = 128, 32 << 10
)

// Isolation is a transaction isolation level.
type Isolation uint8

// The isolation levels.
const (
	DefaultIsolation Isolation = iota
	ReadCommitted
	RepeatableRead
	Serializable
)

// Options configures the transaction of a branch.
type Options struct {
	Isolation Isolation
	// ReadOnly makes the database refuse writes.
	ReadOnly bool
}

// Attachment is a request to begin a branch.
type Attachment struct {
	// Name is the branch's prepared name, assigned by the coordinator.
	Name txn.Name
	// Epoch is the coordinator's epoch, or 0 if unknown. The Keeper uses the higher of Epoch and
	// the newest epoch that it has seen. A call from a later epoch rolls the branch back.
	Epoch txn.Epoch
	Options
}

// Statement is one statement. Its parameters are nil, bool, int64, float64, string or []byte.
type Statement struct {
	SQL  string
	Args []any
	// Expect, if not nil, is the number of rows that the statement must affect or return.
	Expect *int64
}

// Validate returns a *txn.Refusal if the statement exceeds a limit.
func (s Statement) Validate() error {
	switch {
	case len(s.SQL) > MaxSQLLen:
		return txn.Refusef(txn.ReasonInvalid, "sql", "must be at most %d bytes (got %d)", MaxSQLLen,
			len(s.SQL))
	case len(s.Args) > MaxArgs:
		return txn.Refusef(txn.ReasonInvalid, "args",
			"must have at most %d parameters (got %d)", MaxArgs, len(s.Args))
	case s.Expect != nil && *s.Expect < 0:
		return txn.Refusef(txn.ReasonInvalid, "expect_rows", "must not be negative (got %d)",
			*s.Expect)
	}
	return nil
}

// Result describes a completed statement.
type Result struct {
	// Rows is the number of rows changed or, if Read is true, returned.
	Rows int64
	// Read reports whether the statement is of a kind that changes no rows.
	Read bool
}

// Sink receives the rows of a running statement. Values have the same types as [Statement]
// parameters. columns is set in the first call, which happens even for an empty result set. The
// Sink owns the slices. No more rows are fetched while it blocks. An error from the Sink fails the
// statement.
type Sink func(columns []string, rows [][]any) error

// Error reports a failed statement. The statement's branch is rolled back.
type Error struct {
	// Reason says what happened, as the rest of a sentence: "the statement …".
	Reason string
	// SQLState is the database's code, if it gave one.
	SQLState string
	Err      error
	// IsWrongRowCount is set if the statement succeeded, but did not match [Statement.Expect].
	IsWrongRowCount bool
}

func (e *Error) Error() string { return "the statement " + e.Reason }

// Unwrap returns the cause, or nil.
func (e *Error) Unwrap() error { return e.Err }

// Failed wraps a database error in an [Error].
func Failed(err error, reason, sqlState string) *Error {
	return &Error{Reason: "failed: " + reason, SQLState: sqlState, Err: err}
}

// Runner attaches branches: a [Keeper] of this process, or the client of a participant.
type Runner interface {
	// Attach begins a session for a branch, which the caller must end with Close. ctx applies only
	// to this call. A rejected request returns a *txn.Refusal in the error's chain. If the database
	// gave a code, an error in the chain returns the code from a method SQLState() string.
	Attach(ctx context.Context, a Attachment) (Branch, error)
}

// Branch is one attached branch. It serves one goroutine at a time.
type Branch interface {
	// Identity returns the identity of the database.
	Identity() txn.Identity
	// Execute runs a statement. If sink is nil, rows are discarded. An error rolls the branch back;
	// it is an *Error if the statement failed or ctx was cancelled. The exception is a *txn.Refusal
	// with txn.ReasonClosed: the branch is already finished or prepared, and the coordinator
	// decides its outcome. Execute stops waiting for a blocked sink when the branch is aborted or
	// ctx is cancelled.
	Execute(ctx context.Context, s Statement, sink Sink) (Result, error)
	// Finish marks the end of the statements, and the branch then waits for its coordinator. If the
	// branch was already rolled back, the error gives the reason. After Done is closed, Finish may
	// be called concurrently with another method.
	Finish() error
	// Done is closed when the branch has ended here: it was prepared, or rolled back.
	Done() <-chan struct{}
	// Close releases the branch. It starts a rollback unless Finish was called or the branch is
	// prepared. Close does not block and is idempotent.
	Close()
}

// Database opens sessions.
type Database interface {
	// Open begins a branch under name. After an error, no branch has begun.
	Open(ctx context.Context, name txn.Name, o Options) (Conn, error)
	// Checks tests whether sessions can be opened and prepared.
	Checks(ctx context.Context) []participant.Check
	// Close closes all connections and waits for them. No Conn is in use when it is called.
	Close() error
}

// Conn is a session with an open branch, used by one goroutine at a time. Exactly one call of
// Prepare or Rollback returns it to the Database.
type Conn interface {
	// Identity returns the identity of the database.
	Identity() txn.Identity
	// Run runs one statement, and must reject statements that end the transaction. A failed
	// statement returns an *Error. After an error or a panic, only Rollback is called. Cancelling
	// ctx cancels the statement and unblocks the sink.
	Run(ctx context.Context, s Statement, sink Sink) (Result, error)
	// Prepare votes by the rules of participant.Resource. After Unknown the branch may be prepared.
	Prepare(ctx context.Context) participant.Vote
	// Rollback rolls the branch back. After it returns, the branch can never commit.
	Rollback(ctx context.Context)
}

// checkRowCount returns an error if the result does not match s.Expect.
func checkRowCount(s Statement, r Result) error {
	if s.Expect == nil || r.Rows == *s.Expect {
		return nil
	}
	did := "changed"
	if r.Read {
		did = "returned"
	}
	return &Error{IsWrongRowCount: true,
		Reason: fmt.Sprintf("%s %d rows, expected %d", did, r.Rows, *s.Expect)}
}
