package bench

import (
	"errors"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/txn"
)

// rolledBackError is the error of a transfer made by hand of which certainly nothing remains.
type rolledBackError struct{ err error }

func (u *rolledBackError) Error() string { return "rolled back: " + u.err.Error() }
func (u *rolledBackError) Unwrap() error { return u.err }

// isRetryable reports whether an attempt has certainly changed nothing, for a reason that comes
// from other concurrent attempts, so it is worth another.
func isRetryable(err error) bool {
	if a, ok := errors.AsType[*client.AbortedError](err); ok {
		return isTransientCode(a.SQLState) || txn.ReasonOf(a.Err) == txn.ReasonPrepared
	}
	u, ok := errors.AsType[*rolledBackError](err)
	if !ok {
		return false
	}
	pg, ok := errors.AsType[*pgconn.PgError](u.err)
	return ok && isTransientCode(pg.Code)
}

// isTransientCode reports whether a SQLSTATE is serialization_failure, deadlock_detected,
// lock_not_available, and out_of_memory, which is what PostgreSQL says when all slots for prepared
// transactions are taken.
func isTransientCode(code string) bool {
	return slices.Contains([]string{"40001", "40P01", "55P03", "53200"}, code)
}
