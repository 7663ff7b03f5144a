package mysql

import (
	"context"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/internal/base/pause"
)

// lockCacheIdle is slightly more than the 100 ms that InnoDB requires.
const lockCacheIdle = 110 * time.Millisecond

// lockCache paces the queries of information_schema.innodb_trx and the lock tables. InnoDB answers
// them from a cache, which it refreshes only if no session has read it for 100 ms. More frequent
// queries get the same answer indefinitely (MariaDB 10.11).
type lockCache struct {
	mu       sync.Mutex
	lastRead time.Time
}

// awaitRefresh waits until the next query refreshes the cache, unless another resource or program
// reads it at the same server. It returns false if ctx ends first.
func (c *lockCache) awaitRefresh(ctx context.Context) bool {
	c.mu.Lock()
	wait := lockCacheIdle - time.Since(c.lastRead)
	c.mu.Unlock()
	return wait <= 0 || pause.For(ctx, wait)
}

// markRead records the end of a query.
func (c *lockCache) markRead() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastRead = time.Now()
}
