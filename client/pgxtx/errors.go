package pgxtx

import (
	"errors"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/branches"
)

// Errors of statements within a transaction.
var (
	// ErrBusy is returned when a transaction is asked to do two things at once at one database:
	// while rows or batch results are open, or from two goroutines. The second statement was not
	// sent, and the transaction rolls back unless you roll back to a savepoint. Read rows to their
	// end first, for example by pgx.CollectRows.
	ErrBusy = branches.ErrBusy
	// ErrControl is returned for SQL that would begin, end or prepare a transaction. It was not
	// sent.
	ErrControl = branches.ErrControl
	// ErrEnded is returned after SQL has ended the branch's transaction anyway, for example in a
	// multi-statement string. The earlier work of the branch is committed or rolled back, as that
	// SQL decided. Nothing more is sent, and all other branches roll back.
	ErrEnded = branches.ErrEnded
)

// ErrOwned is returned by Commit and Rollback of a branch: only InTx ends it. After Rollback the
// transaction rolls back whatever its function returns.
var ErrOwned = errors.New("pgxtx: the transaction belongs to InTx; return from its function to " +
	"end it")

var errRollbackCalled = rollbackError{errors.New("pgxtx: Rollback was called on the branch")}

type rollbackError struct{ error }

// Unwrap returns the application's error.
func (e rollbackError) Unwrap() error { return e.error }

// OwnRollback keeps package client from reporting the error as a failure of the database.
func (rollbackError) OwnRollback() {}

// hasTransaction reports whether a failed Join had a transaction.
func hasTransaction(err error) bool { return !errors.Is(err, client.ErrNoTransaction) }
