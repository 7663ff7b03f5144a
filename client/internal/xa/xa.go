// Package xa connects a transaction with its branches at MySQL and MariaDB. Such a branch needs its
// name before its first statement, and may stay on its connection while it is prepared.
package xa

import (
	"context"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// Grant allows a branch to begin.
type Grant struct {
	txn.Enlisted
	ID txn.ID
	// IsOrdinary is true if the coordinator is unavailable. Enlisted is then zero, and the
	// transaction is limited to this branch.
	IsOrdinary bool
	// Timeout is how long the transaction can still commit. It is positive.
	Timeout time.Duration
}

// ErrOrdinary is the retryable error for work that an ordinary transaction cannot do.
var ErrOrdinary = txn.Refusef(txn.ReasonNotReady, "", "the coordinator was unavailable when this "+
	"transaction began, so it is limited to one database, and to statements that cannot commit")

// EnlistFunc enlists the branch that is being opened. mayCommitAlone is true if a lone branch can
// commit without the coordinator.
type EnlistFunc func(ctx context.Context, mayCommitAlone bool) (Grant, error)

type enlistKey struct{}

// NewContext returns the context for a client.Opener.
func NewContext(ctx context.Context, f EnlistFunc) context.Context {
	return context.WithValue(ctx, enlistKey{}, f)
}

// Enlist calls the function that [NewContext] has stored.
func Enlist(ctx context.Context, mayCommitAlone bool) (Grant, error) {
	return ctx.Value(enlistKey{}).(EnlistFunc)(ctx, mayCommitAlone)
}

// Attached is a prepared branch that still has its connection. Calls must not overlap.
type Attached interface {
	// Finish commits or rolls back, and releases the connection. An error proves no outcome.
	Finish(ctx context.Context, commit bool) error
	// Detach closes the connection, so the coordinator can finish the branch.
	Detach()
	// Park waits until ctx ends. It returns false earlier if the pool needs the connection.
	Park(ctx context.Context) bool
}
