package sqlresource

import "context"

// Ping implements participant.Pinger. It prefers an open session, because a login can be slow at a
// working server. All open sessions may be busy or dead, so otherwise it calls dial, which must
// open and close a connection outside the pool.
func (r *Resource[S]) Ping(ctx context.Context, dial func() error) error {
	if r.isPinging.CompareAndSwap(false, true) {
		err := r.pool.useSession(ctx, growNever, func(s S) error { return r.Dialect.Ping(ctx, s) })
		r.isPinging.Store(false)
		if err == nil || ctx.Err() != nil {
			return err
		}
	}
	return dial()
}
