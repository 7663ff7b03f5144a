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

func TestParkedBranchesYieldOnlyToABlockedPool(t *testing.T) {
	a, b, c := txn.NewID(1, 1), txn.NewID(1, 2), txn.NewID(1, 3)
	for name, test := range map[string]struct {
		limit         int
		waiters       []txn.ID
		isMoving      bool
		atOnce, later int32
	}{
		"deadlock":  {limit: 2, waiters: []txn.ID{a, b}, isMoving: true, atOnce: 1, later: 1},
		"stall":     {limit: 2, waiters: []txn.ID{c}, later: 2},
		"queue":     {limit: 2, waiters: []txn.ID{a, c}, isMoving: true},
		"no waiter": {limit: 2},
		"no limit":  {waiters: []txn.ID{a, b}},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			p := Parking{Stats: func() sql.DBStats {
				s := sql.DBStats{MaxOpenConnections: test.limit, InUse: 2,
					WaitCount: int64(len(test.waiters))}
				if test.isMoving {
					s.WaitDuration = time.Since(start)
				}
				return s
			}}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			var yielded atomic.Int32
			var wg sync.WaitGroup
			for _, id := range []txn.ID{a, b} {
				wg.Go(func() {
					if !p.Park(ctx, id, 0) {
						yielded.Add(1)
					}
				})
			}
			for _, id := range test.waiters {
				defer p.AddWaiter(id)()
			}
			synctest.Wait()
			atOnce := yielded.Load()
			if wg.Wait(); atOnce != test.atOnce || yielded.Load() != test.later {
				t.Errorf("%s: %d yielded at once, and %d in all", name, atOnce, yielded.Load())
			}
		})
	}
}
