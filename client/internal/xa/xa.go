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

// Offer lets a branch begin as an ordinary transaction, which becomes the delegate at the commit.
// It is zero if the transaction allows only XA.
type Offer struct {
	// IsAlone is true if the transaction does not need the coordinator yet.
	IsAlone bool
	// Claim reports whether the branch is the transaction's only ordinary branch.
	Claim func() bool
}

// opening connects a branch that is being opened with its transaction.
type opening struct {
	enlist EnlistFunc
	offer  func() Offer
}

type (
	openingKey struct{}
	joinKey    struct{}
)

// MarkJoin returns the context with which a MySQL database joins a transaction.
func MarkJoin(ctx context.Context) context.Context {
	return context.WithValue(ctx, joinKey{}, true)
}

// IsJoin reports whether ctx comes from [MarkJoin].
func IsJoin(ctx context.Context) bool { return ctx.Value(joinKey{}) != nil }

// NewContext returns the context for a client.Opener.
func NewContext(ctx context.Context, f EnlistFunc, offer func() Offer) context.Context {
	return context.WithValue(ctx, openingKey{}, opening{f, offer})
}

// OfferFrom returns the offer for the branch that is being opened.
func OfferFrom(ctx context.Context) Offer { return ctx.Value(openingKey{}).(opening).offer() }

// Enlist calls the function that [NewContext] has stored.
func Enlist(ctx context.Context, mayCommitAlone bool) (Grant, error) {
	return ctx.Value(openingKey{}).(opening).enlist(ctx, mayCommitAlone)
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
