package participant

import "context"

type quickCheckKey struct{}

// WithQuickCheck marks a call of Describe as one of the coordinator's frequent checks. The adapter
// should still log in and check the server's settings, but may skip checks that write or are
// expensive. The caller uses only the error and the failed checks.
func WithQuickCheck(ctx context.Context) context.Context {
	return context.WithValue(ctx, quickCheckKey{}, true)
}

// IsQuickCheck reports whether ctx comes from [WithQuickCheck].
func IsQuickCheck(ctx context.Context) bool { return ctx.Value(quickCheckKey{}) != nil }
