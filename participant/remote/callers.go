package remote

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// callerTimeout is the time without a call after which a coordinator counts as stopped.
const callerTimeout = time.Minute

// callers tracks the coordinators that have called recently, for display to operators. A running
// coordinator calls every few seconds. The resolver lock does not show that a coordinator is alive,
// because this process holds the lock and can outlive the coordinator.
type callers struct {
	now  func() time.Time
	mu   sync.Mutex
	last map[txn.LogID]caller
}

type caller struct {
	epoch txn.Epoch
	at    time.Time
}

// recordCall records an admitted call.
func (c *callers) recordCall(f txn.Fence) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.now()
	if _, known := c.last[f.Log]; !known && len(c.last) >= MaxLogs {
		for log, last := range c.last {
			if now.Sub(last.at) >= callerTimeout {
				delete(c.last, log)
			}
		}
	}
	if _, known := c.last[f.Log]; known || len(c.last) < MaxLogs {
		c.last[f.Log] = caller{f.Epoch, now}
	}
}

// list returns the recent callers, sorted by log ID.
func (c *callers) list() (all []participant.Coordinator) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for log, last := range c.last {
		if idle := c.now().Sub(last.at); idle < callerTimeout {
			all = append(all, participant.Coordinator{Log: log, Epoch: last.epoch, Idle: idle})
		}
	}
	slices.SortFunc(all, func(a, b participant.Coordinator) int {
		return cmp.Compare(a.Log, b.Log)
	})
	return all
}
