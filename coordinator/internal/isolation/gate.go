package isolation

import (
	"context"
	"slices"
	"sync"

	"github.com/gavel-tx/gavel/txn"
)

// gate is a fair reader-writer lock on sets of databases. Commits share it, and the snapshots of a
// serializable reader need it exclusively. The zero value is ready.
type gate struct {
	mu sync.Mutex
	// shared and exclusive have the passes that are inside or waiting.
	shared, exclusive map[*pass]bool
}

type pass struct {
	databases []txn.Identity
	left      chan struct{}
}

// enter waits for all earlier callers that conflict with this call. Unless there is an error, the
// caller must call leave once.
func (g *gate) enter(
	ctx context.Context, databases []txn.Identity, isExclusive bool,
) (leave func(), err error) {
	p := &pass{databases, make(chan struct{})}
	g.mu.Lock()
	if g.shared == nil {
		g.shared, g.exclusive = map[*pass]bool{}, map[*pass]bool{}
	}
	group, earlier := g.shared, p.findOverlapping(g.exclusive)
	if isExclusive {
		group, earlier = g.exclusive, append(earlier, p.findOverlapping(g.shared)...)
	}
	group[p] = true
	g.mu.Unlock()
	leave = func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(group, p)
		close(p.left)
	}
	for _, other := range earlier {
		select {
		case <-other.left:
		case <-ctx.Done():
			leave()
			return nil, context.Cause(ctx)
		}
	}
	return leave, nil
}

func (p *pass) findOverlapping(group map[*pass]bool) (found []*pass) {
	isOwn := func(database txn.Identity) bool { return slices.Contains(p.databases, database) }
	for other := range group {
		if slices.ContainsFunc(other.databases, isOwn) {
			found = append(found, other)
		}
	}
	return found
}
