package xa

import (
	"context"
	"database/sql"
	"slices"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// maxStall is the interval in which a parked branch checks its pool.
const maxStall = time.Second

// Parking tracks the connections of one pool that wait for the decision of a calling process. That
// process may need the pool again first. A detached branch is not safe from schema changes, so a
// branch gives its connection up only in these cases:
//
//	(deadlock)  each connection is parked for a transaction that waits for the pool: at once
//	(stall)     the pool is full, has had waiters, and has served none for maxStall
//
// A stall covers the cycles through other pools, row locks, and users of the pool outside gavel.
// The zero value with Stats is ready, and it is safe for concurrent use.
type Parking struct {
	Stats func() sql.DBStats

	mu      sync.Mutex
	parked  []*parkedBranch
	waiting map[txn.ID]int
}

type parkedBranch struct {
	id      txn.ID
	evicted chan struct{}
}

// AddWaiter records that the transaction requests a connection, until done is called.
func (p *Parking) AddWaiter(id txn.ID) (done func()) {
	p.update(func() { p.waiting[id]++ })
	return func() {
		p.update(func() {
			if p.waiting[id]--; p.waiting[id] == 0 {
				delete(p.waiting, id)
			}
		})
	}
}

// Park implements [Attached.Park]. earlierWaits is the pool's WaitCount before the branch requested
// its connection, because database/sql does not report its current waiters.
func (p *Parking) Park(ctx context.Context, id txn.ID, earlierWaits int64) bool {
	b := &parkedBranch{id: id, evicted: make(chan struct{})}
	p.update(func() { p.parked = append(p.parked, b) })
	defer p.update(func() {
		p.parked = slices.DeleteFunc(p.parked, func(other *parkedBranch) bool { return other == b })
	})
	for {
		before := p.Stats()
		select {
		case <-ctx.Done():
			return true
		case <-b.evicted:
			return false // (deadlock)
		case <-time.After(maxStall):
		}
		now := p.Stats()
		if now.MaxOpenConnections > 0 && now.InUse >= now.MaxOpenConnections &&
			now.WaitCount > earlierWaits && now.WaitDuration == before.WaitDuration {
			return false // (stall)
		}
	}
}

// update applies a change, and evicts the oldest branch if the pool is then deadlocked.
func (p *Parking) update(change func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.waiting == nil {
		p.waiting = map[txn.ID]int{}
	}
	change()
	canProceed := func(b *parkedBranch) bool { return p.waiting[b.id] == 0 }
	if len(p.parked) == 0 || slices.ContainsFunc(p.parked, canProceed) {
		return
	}
	if limit := p.Stats().MaxOpenConnections; limit > 0 && len(p.parked) >= limit {
		close(p.parked[0].evicted)
		p.parked = slices.Delete(p.parked, 0, 1)
	}
}
