package branches

import (
	"context"
	"errors"
	"fmt"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/poolgate"
)

// Pool describes a connection pool to [Take].
type Pool[C any] struct {
	// Key is a comparable value that identifies the pool.
	Key      any
	Resource string
	Get      func(ctx context.Context) (C, error)
	// Load returns the number of connections in use or being opened, and the pool's limit (0 means
	// no limit). Setting is the name of the option that sets the limit.
	Load    func() (used, limit int)
	Setting string
}

// Take acquires a connection for a branch of ctx's transaction. If the wait times out on a busy
// pool, the error advises raising the pool's limit.
func Take[C any](ctx context.Context, p Pool[C]) (C, error) {
	waitCtx, done := client.Connecting(ctx)
	defer done()
	before, size := p.Load()
	c, err := poolgate.Take(waitCtx, poolgate.Pool{Key: p.Key, Resource: p.Resource, Size: size},
		p.Get)
	if err == nil || waitCtx.Err() == nil {
		return c, err
	}
	cause := context.Cause(waitCtx)
	// Both contexts may have the same deadline, and either may expire first.
	if ctx.Err() == nil ||
		errors.Is(err, waitCtx.Err()) && errors.Is(cause, context.DeadlineExceeded) {
		err = cause // The cause names the timeout that expired.
	}
	// Other transactions may have timed out too, and released their connections.
	used, limit := p.Load()
	if limit > 0 && 2*max(before, used) >= limit && errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("%w: a pool needs a connection for each transaction that uses it at a "+
			"time, and this one has at most %d; raise %s, or run fewer transactions at once",
			err, limit, p.Setting)
	}
	return c, err
}
