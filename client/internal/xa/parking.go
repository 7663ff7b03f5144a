package xa

import (
	"context"
	"database/sql"
	"slices"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// A parked branch waits for the decision of a calling process, which may need the pool again first.
// A detached branch is not safe from schema changes, so a branch gives its connection up only in
// these cases:
//
//	(deadlock)  each connection is parked for a transaction that waits for the pool: at once
//	(stall)     the pool has served no waiter for maxStall, and either the branch's transaction
//	            waits for the pool, or each connection is parked
//
// A stall covers the cycles through other pools, row locks, and users of the pool outside gavel. A
// pool that only fills up behind a schema change detaches nothing.
const maxStall = time.Second

// Pool is a *sql.DB.
type Pool interface{ Stats() sql.DBStats }

// parkings has only the pools with parked branches or waiters. It is global, because any number of
// clients and database objects can share a pool.
var parkings = struct {
	sync.Mutex
	byPool map[Pool]*parking
}{byPool: map[Pool]*parking{}}

type parking struct {
	parked  []*parkedBranch
	waiting map[txn.ID]int
}

type parkedBranch struct {
	id      txn.ID
	evicted chan struct{}
}

// AddWaiter records that the transaction requests a connection, until done is called.
func AddWaiter(pool Pool, id txn.ID) (done func()) {
	updateParking(pool, func(p *parking) { p.waiting[id]++ })
	return func() {
		updateParking(pool, func(p *parking) {
			if p.waiting[id]--; p.waiting[id] == 0 {
				delete(p.waiting, id)
			}
		})
	}
}

// Park implements [Attached.Park]. earlierWaits is the pool's WaitCount before the branch requested
// its connection, because database/sql does not report its current waiters.
func Park(ctx context.Context, pool Pool, id txn.ID, earlierWaits int64) bool {
	b := &parkedBranch{id: id, evicted: make(chan struct{})}
	updateParking(pool, func(p *parking) { p.parked = append(p.parked, b) })
	for {
		before := pool.Stats()
		select {
		case <-ctx.Done():
			updateParking(pool, func(p *parking) { p.evict(b) })
			return true
		case <-b.evicted:
			return false
		case <-time.After(maxStall):
		}
		updateParking(pool, func(p *parking) {
			now := pool.Stats()
			isStalled := now.InUse >= now.MaxOpenConnections && now.WaitCount > earlierWaits &&
				now.WaitDuration == before.WaitDuration
			if isStalled && (p.waiting[id] > 0 || p.holdsAll(now)) {
				p.evict(b) // (stall)
			}
		})
	}
}

// updateParking applies a change, and evicts the oldest branch if the pool is then deadlocked.
func updateParking(pool Pool, change func(*parking)) {
	parkings.Lock()
	defer parkings.Unlock()
	p := parkings.byPool[pool]
	if p == nil {
		p = &parking{waiting: map[txn.ID]int{}}
		parkings.byPool[pool] = p
	}
	change(p)
	canProceed := func(b *parkedBranch) bool { return p.waiting[b.id] == 0 }
	if len(p.parked) > 0 && !slices.ContainsFunc(p.parked, canProceed) && p.holdsAll(pool.Stats()) {
		p.evict(p.parked[0]) // (deadlock)
	}
	if len(p.parked)+len(p.waiting) == 0 {
		delete(parkings.byPool, pool)
	}
}

func (p *parking) holdsAll(s sql.DBStats) bool {
	return s.MaxOpenConnections > 0 && len(p.parked) >= s.MaxOpenConnections
}

func (p *parking) evict(b *parkedBranch) {
	if i := slices.Index(p.parked, b); i >= 0 {
		close(b.evicted)
		p.parked = slices.Delete(p.parked, i, i+1)
	}
}
