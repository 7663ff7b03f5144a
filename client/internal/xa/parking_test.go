package xa

import (
	"context"
	"database/sql"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

type fullPool struct {
	limit, waits int
	start        time.Time
	isMoving     bool
}

func (p *fullPool) Stats() sql.DBStats {
	s := sql.DBStats{MaxOpenConnections: p.limit, InUse: p.limit, WaitCount: int64(p.waits)}
	if p.isMoving {
		s.WaitDuration = time.Since(p.start)
	}
	return s
}

func TestParkedBranchesYieldOnlyToABlockedPool(t *testing.T) {
	a, b, c := txn.NewID(1, 1), txn.NewID(1, 2), txn.NewID(1, 3)
	for name, test := range map[string]struct {
		limit         int
		waiters       []txn.ID
		isMoving      bool
		atOnce, later int32
	}{
		"deadlock":  {limit: 2, waiters: []txn.ID{a, b}, isMoving: true, atOnce: 1, later: 1},
		"stall":     {limit: 2, waiters: []txn.ID{c}, later: 1},
		"own wait":  {limit: 3, waiters: []txn.ID{a}, later: 1},
		"migration": {limit: 3, waiters: []txn.ID{c}},
		"queue":     {limit: 2, waiters: []txn.ID{a, c}, isMoving: true},
		"no waiter": {limit: 2},
		"no limit":  {waiters: []txn.ID{a, b}},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := &fullPool{limit: test.limit, start: time.Now(), isMoving: test.isMoving}
			if test.limit > 0 {
				p.waits = len(test.waiters)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			var yielded atomic.Int32
			var wg sync.WaitGroup
			for _, id := range []txn.ID{a, b} {
				wg.Go(func() {
					if !Park(ctx, p, id, 0) {
						yielded.Add(1)
					}
				})
			}
			for _, id := range test.waiters {
				defer AddWaiter(p, id)()
			}
			synctest.Wait()
			atOnce := yielded.Load()
			if wg.Wait(); atOnce != test.atOnce || yielded.Load() != test.later {
				t.Errorf("%s: %d yielded at once, and %d in all", name, atOnce, yielded.Load())
			}
		})
	}
}
