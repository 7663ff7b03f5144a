// Package rowwatch lets the SDK watch the insert of a branch's row at MySQL and MariaDB.
//
// The insert can deadlock with a backup's lock, so it must be cancellable. The XA PREPARE that
// follows it within the same call of package xabranch must not be cancelled.
package rowwatch

import "context"

// Func calls insert once, with ctx or a child of ctx, and returns its error.
type Func func(ctx context.Context, insert func(context.Context) error) error

type contextKey struct{}

// NewContext returns a context for a branch's Prepare.
func NewContext(ctx context.Context, watch Func) context.Context {
	return context.WithValue(ctx, contextKey{}, watch)
}

// Run calls insert through the context's Func, or directly if there is none.
func Run(ctx context.Context, insert func(context.Context) error) error {
	if watch, ok := ctx.Value(contextKey{}).(Func); ok {
		return watch(ctx, insert)
	}
	return insert(ctx)
}
