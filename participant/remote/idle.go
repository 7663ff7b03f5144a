package remote

import (
	"sync"
	"time"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

const defaultReleaseAfter = 10 * time.Second

// idleLogs ends the sessions of logs whose coordinators no longer call. A sidecar outlives them,
// and other logs would refuse consistent reads and locks for as long as the sessions last.
type idleLogs struct {
	// resource is nil if it has nothing to release.
	resource participant.Releaser
	after    time.Duration

	mu     sync.Mutex
	timers map[txn.LogID]*time.Timer
}

// postpone notes a call of a log.
func (i *idleLogs) postpone(log txn.LogID) {
	if i.resource == nil {
		return
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if t := i.timers[log]; t != nil {
		t.Reset(i.after)
	} else if i.timers != nil && len(i.timers) < MaxLogs {
		i.timers[log] = time.AfterFunc(i.after, func() { i.release(log) })
	}
}

func (i *idleLogs) release(log txn.LogID) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if t := i.timers[log]; t != nil && !t.Stop() {
		delete(i.timers, log)
		i.resource.Release(log)
	} else if t != nil {
		// A call has come since the timer fired.
		t.Reset(i.after)
	}
}

// close returns when no release is under way, and none will follow.
func (i *idleLogs) close() {
	i.mu.Lock()
	defer i.mu.Unlock()
	for _, t := range i.timers {
		t.Stop()
	}
	i.timers = nil
}
