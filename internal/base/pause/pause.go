// Package pause waits for a time, or for the end of a context.
package pause

import (
	"context"
	"time"
)

// For waits for d. It returns false if ctx ended first.
func For(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// Until calls look again and again, with pauses of d, until it has seen enough. It returns an error
// of look, or the cause of the end of ctx.
func Until(ctx context.Context, d time.Duration, look func() (enough bool, err error)) error {
	for {
		if enough, err := look(); enough || err != nil {
			return err
		}
		if !For(ctx, d) {
			return context.Cause(ctx)
		}
	}
}

// With runs f and, if that takes longer than d, other at the same time. The context of other ends
// with f. It returns when both have returned.
func With(ctx context.Context, d time.Duration, other func(context.Context), f func()) {
	ctx, end := context.WithCancel(ctx)
	over := make(chan struct{})
	timer := time.AfterFunc(d, func() {
		defer close(over)
		other(ctx)
	})
	defer func() {
		end()
		if !timer.Stop() {
			<-over
		}
	}()
	f()
}
