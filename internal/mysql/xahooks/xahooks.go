// Package xahooks gives the SDK those operations of a branch at MySQL and MariaDB that are not part
// of the public API of package xabranch.
package xahooks

import "context"

// Hooks are set by the call of package xabranch that begins the branch. They must not be used
// concurrently with each other or with the branch.
type Hooks struct {
	// OverrideChecks and then GuardChecks must precede each text of the application. They keep
	// MariaDB from inserting in bulk. OverrideChecks must precede a delegate's WatchCall, and
	// GuardChecks must follow the check that WatchCall has returned.
	OverrideChecks, GuardChecks func(ctx context.Context, text string) error
	// CountEndsSQL has the result of xabranch.CountEndsSQL. It also lets the branch notice a
	// procedure's bulk insert.
	CountEndsSQL string
	// HasCallGuard reports whether a delegate's last WatchCall has set its savepoint. MariaDB
	// refuses savepoints once the transaction has used an Aria table. The check then reads the
	// session's counters, which replaces FOUND_ROWS().
	HasCallGuard func() bool
	// ExplainsLostGuard reports whether a rollback by the server explains that a delegate's
	// CheckGuard has found no guard. statementErr is the error of the application's last statement,
	// or nil. Without such an explanation, any statement may have committed.
	ExplainsLostGuard func(statementErr error) bool
}

type contextKey struct{}

// NewContext returns a context for the begin of one branch, which then sets hooks.
func NewContext(ctx context.Context, hooks *Hooks) context.Context {
	return context.WithValue(ctx, contextKey{}, hooks)
}

// From returns the hooks of the context, or unused hooks if there are none.
func From(ctx context.Context) *Hooks {
	if hooks, ok := ctx.Value(contextKey{}).(*Hooks); ok {
		return hooks
	}
	return &Hooks{}
}
