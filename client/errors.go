package client

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/gavel-tx/gavel/internal/base/retryable"
	"github.com/gavel-tx/gavel/txn"
)

// ErrNoTransaction is returned when a statement needs a transaction and its context has none. The
// statement was not sent. Pass the context that [Client.InTx] gave to its function. In a called
// service, pass the context of the call; a package such as client/grpctx must be installed on both
// sides. The option AllowAutocommit of pgxtx and sqltx lets statements run outside of transactions.
var ErrNoTransaction = errors.New("client: no transaction in this context; use the context that " +
	"InTx gives to its function; in a called service, use that of the call, and install grpctx, " +
	"connecttx or httptx at the service and at its caller; to let statements outside InTx commit " +
	"separately, pass the option AllowAutocommit to New of pgxtx or sqltx")

// ErrFinished is returned when a transaction is used after its function has returned. Nothing was
// sent to the database.
var ErrFinished = errors.New("client: the transaction is over; its function has returned")

// ErrInDoubt is wrapped by every error that leaves the outcome unknown: the transaction may have
// committed, or may still commit. Call [Client.Await] before you retry the work. If the error has
// no id, use [InDoubtError.WaitSQL].
var ErrInDoubt = errors.New("client: outcome unknown")

// ErrNested is returned by an InTx within another InTx that asks for an option which only the outer
// one can set. Its function was not called, and the outer transaction can only roll back.
var ErrNested = errors.New("client: an inner InTx joins the outer transaction and cannot change " +
	"its options")

// ErrOption is wrapped by the error of an InTx with an invalid option. Its function was not called.
var ErrOption = errors.New("client: invalid option")

// errBranchOpening rolls back a transaction whose function did not wait for a goroutine.
var errBranchOpening = errors.New("client: a goroutine of the function was still opening a " +
	"branch when the function returned; wait for it first")

// AbortedError reports that a transaction was certainly rolled back: none of its changes remain.
type AbortedError struct {
	// ID is zero if the coordinator never assigned one, for example if only one database took part.
	// Then only this process knew of the transaction.
	ID txn.ID
	// Cause is the machine-readable reason. With CauseClient this process rolled back, and Err is
	// the reason.
	Cause txn.Cause
	// Reason is the human-readable reason.
	Reason string
	// Resource is the resource whose statement failed or that voted No. It is empty if no resource
	// caused the rollback, for example if the function itself returned an error. SQLState is the
	// database's error code, if there is one.
	Resource string
	SQLState string
	// Retryable reports whether the same work may succeed if it is retried, as after a deadlock.
	Retryable bool
	// Tries is how many times the function was called, if [Retry] retried it.
	Tries int
	// Err is the underlying error, for errors.Is and errors.As: the function's own, or the
	// database's.
	Err error
}

// Error names the resource and the reason, and states that no changes remain.
func (e *AbortedError) Error() string {
	var b strings.Builder
	b.WriteString("client: transaction ")
	if e.ID.IsZero() {
		b.WriteString("(no id)")
	} else {
		b.WriteString(e.ID.String())
	}
	b.WriteString(" was rolled back")
	if e.Resource != "" {
		b.WriteString(" because of " + e.Resource)
	}
	reason := e.Reason
	switch {
	case reason != "":
	case e.Err != nil:
		reason = e.Err.Error()
	default:
		reason = string(e.Cause)
	}
	reason = strings.TrimPrefix(reason, e.Resource+": ")
	b.WriteString(": " + reason)
	if e.SQLState != "" && !containsSQLState(reason, e.SQLState) {
		b.WriteString(" (SQLSTATE " + e.SQLState + ")")
	}
	b.WriteString("; none of its changes remain")
	switch {
	case e.Tries > 1:
		fmt.Fprintf(&b, " after %d tries, see client.Retry", e.Tries)
	case e.Retryable:
		b.WriteString(", and may succeed if it is repeated, see client.Retry")
	}
	// The code is the heading in docs/reference/errors.md. CauseClient adds nothing to the text.
	code := cmp.Or(string(txn.ReasonOf(e.Err)), string(e.Cause))
	if code != string(txn.CauseClient) && !strings.Contains(reason, code) {
		b.WriteString(" (" + code + ")")
	}
	return b.String()
}

// containsSQLState reports whether text already has the code, in pgx's or go-sql-driver's format.
func containsSQLState(text, code string) bool {
	return strings.Contains(text, "SQLSTATE "+code) || strings.Contains(text, "("+code+")")
}

func (e *AbortedError) Unwrap() error { return e.Err }

// InDoubtError reports that the outcome is not known here. It always matches [ErrInDoubt].
type InDoubtError struct {
	// ID is the transaction to ask the coordinator about. It is zero if the coordinator takes no
	// part in the decision; then only the database at Resource knows the outcome.
	ID       txn.ID
	Resource string
	// Err is the reason why the client stopped polling for the outcome.
	Err error
	// WaitSQL is set after a plain COMMIT at PostgreSQL, which may still be running. Run it at
	// Resource, outside a transaction. Once it has succeeded, the data shows the outcome. It waits
	// for all open write transactions of the database, and for its synchronous standbys.
	WaitSQL string
}

// Error names the transaction and warns that it may have committed.
func (e *InDoubtError) Error() string {
	subject := "transaction " + e.ID.String()
	if e.ID.IsZero() {
		subject = "the transaction at " + e.Resource
	}
	advice := ""
	if e.WaitSQL != "" {
		advice = "; the commit may still wait for a standby and appear later, so run the " +
			"error's WaitSQL at that database before you check the data"
	}
	return fmt.Sprintf("client: the outcome of %s is unknown, and it may have committed: %v%s",
		subject, e.Err, advice)
}

// Unwrap makes the error match ErrInDoubt and txn.ErrUnknown.
func (e *InDoubtError) Unwrap() []error { return []error{ErrInDoubt, txn.ErrUnknown, e.Err} }

// HeuristicError reports that a transaction was decided, but a branch ended against the decision,
// or may have: an operator or another program finished a prepared branch by hand, or a database
// lost it. The databases may disagree, so check the data, and do not repeat the transaction.
//
// It also reports that a statement may have committed a part of the work at a MySQL or MariaDB with
// markers. Result then has no id, because the coordinator does not know that outcome.
type HeuristicError struct {
	// Result has the state of each branch.
	Result txn.Result
}

// Error names the outcome and advises checking the data.
func (e *HeuristicError) Error() string {
	subject := "transaction " + e.Result.ID.String()
	if e.Result.ID.IsZero() {
		subject = "the transaction"
	}
	return fmt.Sprintf("client: %s ended as %s: %s; the databases may disagree, so check the "+
		"data and repair it by hand", subject, e.Result.Outcome, e.Result.Reason)
}

// IDOf returns the id of the transaction that an error of this package is about. It is zero if the
// transaction has none; the coordinator then knows nothing of it.
func IDOf(err error) txn.ID {
	if e, ok := errors.AsType[*InDoubtError](err); ok {
		return e.ID
	}
	if e, ok := errors.AsType[*HeuristicError](err); ok {
		return e.Result.ID
	}
	if e, ok := errors.AsType[*AbortedError](err); ok {
		return e.ID
	}
	return txn.ID{}
}

// isConflictState reports whether a SQLSTATE is a serialization failure or a deadlock.
func isConflictState(code string) bool { return code == "40001" || code == "40P01" }

// isRetryable reports whether work that failed with this SQLSTATE and error may succeed later.
func isRetryable(code string, err error) bool {
	return retryable.IsState(code) || txn.ReasonOf(err) == txn.ReasonNotReady
}

// sqlState returns the code of the first database error in err's chain. The interface matches every
// driver's error type, so this package needs no driver.
func sqlState(err error) string {
	if db, ok := errors.AsType[interface {
		error
		SQLState() string
	}](err); ok {
		return db.SQLState()
	}
	return ""
}

// newAbortedError returns the error for a rollback caused by err, which must not be nil.
func newAbortedError(cause txn.Cause, err error) *AbortedError {
	code := sqlState(err)
	return &AbortedError{
		Cause: cause, Resource: resourceOfError(err), SQLState: code,
		Retryable: isRetryable(code, err), Err: err,
	}
}
