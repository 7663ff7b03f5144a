package branches

import (
	"context"
	"errors"
	"fmt"

	"github.com/gavel-tx/gavel/client"
)

// Pool is a pool of connections as [Take] sees it.
type Pool[C any] struct {
	Get func(ctx context.Context) (C, error)
	// Load returns how many connections are in use or being made, and how many there may be, or 0
	// for any number. Setting is the name of that limit.
	Load    func() (used, most int)
	Setting string
}

// Take gets a connection for a branch of ctx's transaction. If it takes too long because other
// transactions have all of them, the error says so.
func Take[C any](ctx context.Context, p Pool[C]) (C, error) {
	waiting, done := client.Connecting(ctx)
	defer done()
	before, _ := p.Load()
	c, err := p.Get(waiting)
	if err == nil || waiting.Err() == nil {
		return c, err
	}
	late := context.Cause(waiting)
	// Both contexts may have the same limit, and either one ends first.
	if ctx.Err() == nil ||
		errors.Is(err, waiting.Err()) && errors.Is(late, context.DeadlineExceeded) {
		err = late // It says whose time has passed.
	}
	// Other transactions may have given up at the same moment.
	used, most := p.Load()
	if most > 0 && 2*max(before, used) >= most && errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("%w: a pool needs a connection for each transaction that uses it at a "+
			"time, and this one has at most %d; raise %s, or run fewer transactions at once",
			err, most, p.Setting)
	}
	return c, err
}
