package sqlresource

import "context"

// SidePool has sessions for work that must not delay the finishing of branches. Its first session
// is outside the server's budget, and further sessions need spare budget. An unused pool has none.
type SidePool[S Session] struct{ pool *pool[S] }

// NewSidePool returns a pool of up to size sessions, which closes with the resource. Call it before
// the resource is used.
func (r *Resource[S]) NewSidePool(size int) SidePool[S] {
	p := &pool[S]{dialect: r.Dialect, maxSize: size, generations: map[S]int{},
		share:        share{budget: r.pool.share.budget, isSide: true},
		needsReserve: func() bool { return false }}
	r.sidePools = append(r.sidePools, p)
	return SidePool[S]{p}
}

// Use is like [Resource.Use].
func (p SidePool[S]) Use(ctx context.Context, query func(S) error) error {
	return p.pool.useSession(ctx, growAtOnce, query)
}

// Acquire waits for a session. The caller must pass the session to Release.
func (p SidePool[S]) Acquire(ctx context.Context) (S, error) {
	return p.pool.acquire(ctx, growAtOnce)
}

// Release returns a session. If isLost is true, it closes the session and all idle sessions.
func (p SidePool[S]) Release(s S, isLost bool) { p.pool.release(s, isLost) }
