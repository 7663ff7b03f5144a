package isolation

import (
	"context"
	"crypto/rand"
	"slices"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/participant"
)

// minLease is how long exporters stay open although other callers wait for their connections.
const minLease = time.Second

// exportSet has consistent snapshots. Its slices have one element for each resource.
type exportSet struct {
	// resources is sorted.
	resources []string
	exporters []participant.Exporter
	exports   []participant.Export

	// leases.mu guards these fields. end makes the set's goroutine close the exporters.
	openedAt time.Time
	holders  int
	end      context.CancelFunc
}

// exportFor returns the same export for all names of one database. A commit at only that database
// can lie between two exports.
func (set *exportSet) exportFor(resource string) participant.Export {
	database := set.exports[slices.Index(set.resources, resource)].Snapshot.Identity
	return set.exports[slices.IndexFunc(set.exports, func(e participant.Export) bool {
		return e.Snapshot.Identity == database
	})]
}

func (set *exportSet) closeExporters() {
	for _, e := range set.exporters {
		e.Close()
	}
}

// lease is one caller's claim on a set. It exists before the set, so the caller can give up.
type lease struct {
	id      string
	timeout time.Duration
	// leases.mu guards set and timer, which are nil while the caller waits.
	set   *exportSet
	timer *time.Timer
}

// leases tracks the leases that have not ended. The zero value is ready.
type leases struct {
	mu   sync.Mutex
	byID map[string]*lease
}

func (ls *leases) create(timeout time.Duration) *lease {
	l := &lease{id: rand.Text(), timeout: timeout}
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.byID == nil {
		ls.byID = map[string]*lease{}
	}
	ls.byID[l.id] = l
	return l
}

// grant gives a set to the callers that still wait. The set closes when their leases have ended.
func (ls *leases) grant(t *tasks, set *exportSet, callers []*lease) {
	ctx, end := context.WithCancel(t.ctx)
	ls.mu.Lock()
	defer ls.mu.Unlock()
	set.openedAt, set.end = time.Now(), end
	for _, l := range callers {
		if ls.byID[l.id] != nil {
			l.set, l.timer = set, time.AfterFunc(l.timeout, func() { ls.release(l.id) })
			set.holders++
		}
	}
	if set.holders == 0 {
		end()
	}
	// The caller is a task, so the service has not finished waiting for its tasks.
	t.wg.Go(func() {
		<-ctx.Done()
		set.closeExporters()
		for _, l := range callers {
			ls.release(l.id)
		}
	})
}

// isAwaited reports whether any of these callers still waits.
func (ls *leases) isAwaited(callers []*lease) bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return slices.ContainsFunc(callers, func(l *lease) bool { return ls.byID[l.id] != nil })
}

func (ls *leases) release(id string) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	l := ls.byID[id]
	if delete(ls.byID, id); l == nil || l.set == nil {
		return
	}
	l.timer.Stop()
	if l.set.holders--; l.set.holders == 0 {
		l.set.end()
	}
}

// revokeOldest ends the oldest set that uses a resource, if that set is older than minLease.
func (ls *leases) revokeOldest(resource string) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	oldest := &exportSet{openedAt: time.Now().Add(-minLease), end: func() {}}
	for _, l := range ls.byID {
		if set := l.set; set != nil && set.openedAt.Before(oldest.openedAt) &&
			slices.Contains(set.resources, resource) {
			oldest = set
		}
	}
	oldest.end()
}
