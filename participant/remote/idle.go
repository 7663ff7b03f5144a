package remote

import (
	"sync"
	"time"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

const defaultReleaseAfter = 10 * time.Second

// idleLogs closes the sessions of logs whose coordinators have stopped calling. While those
// sessions exist, the coordinators of other logs reject consistent reads and locks.
type idleLogs struct {
	// resource is nil if the served resource is not a Releaser.
	resource participant.Releaser
	after    time.Duration

	mu     sync.Mutex
	timers map[txn.LogID]*time.Timer
}

// resetTimer restarts the log's idle timer.
func (i *idleLogs) resetTimer(log txn.LogID) {
	if i.resource == nil {
		return
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if t := i.timers[log]; t != nil {
		t.Reset(i.after)
	} else if i.timers != nil && len(i.timers) < MaxLogs {
		i.timers[log] = time.AfterFunc(i.after, func() { i.releaseIfIdle(log) })
	}
}

// releaseIfIdle repeats while the log is idle, because a slow call can open a session afterwards.
func (i *idleLogs) releaseIfIdle(log txn.LogID) {
	i.mu.Lock()
	defer i.mu.Unlock()
	// The timer is active if a call has come since it fired.
	if t := i.timers[log]; t != nil && !t.Reset(i.after) {
		i.resource.Release(log)
	}
}

// close waits for a running release and stops all timers.
func (i *idleLogs) close() {
	i.mu.Lock()
	defer i.mu.Unlock()
	for _, t := range i.timers {
		t.Stop()
	}
	i.timers = nil
}
