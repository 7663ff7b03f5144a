// Package lockgroup lets the adapters of one coordinator find each other. Two resources may lead to
// the same database, and must then share its resolver lock. A fence cannot identify a coordinator,
// because a coordinator on a copy of the log can have the same epoch.
package lockgroup

import (
	"context"
	"sync"
	"sync/atomic"
)

// Group belongs to one coordinator. It is safe for concurrent use.
type Group struct {
	// Members has a key for each adapter that has requested a resolver lock.
	Members sync.Map
	// Acquiring counts the running requests for resolver locks.
	Acquiring atomic.Int32
}

type groupKey struct{}

// NewContext returns a context with a new Group.
func NewContext(ctx context.Context) context.Context {
	return context.WithValue(ctx, groupKey{}, new(Group))
}

// FromContext returns the Group of ctx, or an empty Group.
func FromContext(ctx context.Context) *Group {
	if g, ok := ctx.Value(groupKey{}).(*Group); ok {
		return g
	}
	return new(Group)
}
