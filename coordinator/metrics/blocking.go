package metrics

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/health"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// blockingMaxAge is how long a result is cached, so scrapes cannot overload a database.
	blockingMaxAge = 2 * time.Second
	// blockingTimeout limits the queries for lock waits. It leaves time to read the outboxes.
	blockingTimeout = healthTimeout / 2
)

// waitingSource is a Source that also lists the sessions that prepared branches block.
type waitingSource interface {
	Waiting(ctx context.Context, resource string, names []txn.Name) (txn.Waiting, error)
}

// blockingCache caches the blocked sessions of each resource. It is safe for concurrent use.
type blockingCache struct {
	// mu is held during the queries, so concurrent Health calls share their results.
	mu      sync.Mutex
	entries map[string]*blockingEntry
}

type blockingEntry struct {
	blocking  health.Blocking
	queriedAt time.Time
}

// addBlocking sets facts[i].Blocking for the resource status[i]. It queries only resources with
// overdue branches, so a healthy deployment sends no query.
func (c *blockingCache) addBlocking(
	ctx context.Context, source waitingSource, status []coordinator.ResourceStatus,
	facts []health.Resource,
) {
	c.mu.Lock()
	defer c.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, blockingTimeout)
	defer cancel()
	entries := map[string]*blockingEntry{}
	var wg sync.WaitGroup
	for i, r := range status {
		if !r.Up || r.Mode == txn.ResourcePaused || len(r.OverdueBranches) == 0 {
			continue
		}
		e := cmp.Or(c.entries[r.Name], &blockingEntry{})
		entries[r.Name] = e
		wg.Go(func() {
			if time.Since(e.queriedAt) >= blockingMaxAge {
				e.blocking, e.queriedAt = queryBlocking(ctx, source, r), time.Now()
			}
			facts[i].Blocking = e.blocking
		})
	}
	wg.Wait()
	c.entries = entries
}

// queryBlocking queries the overdue branches in batches that a sidecar accepts, oldest first. It
// stops at the first batch that blocks a session, because two batches can block the same session.
func queryBlocking(
	ctx context.Context, source waitingSource, r coordinator.ResourceStatus,
) health.Blocking {
	for names := range slices.Chunk(sortByAge(r.OverdueBranches), txn.MaxBranches) {
		w, err := source.Waiting(ctx, r.Name, names)
		switch {
		case errors.Is(err, errors.ErrUnsupported):
			return health.Blocking{}
		case err != nil:
			return health.Blocking{Unknown: err.Error()}
		case w.Total == 0 && w.Unknown == "":
			continue
		}
		b := health.Blocking{Sessions: w.Total, Unknown: w.Unknown}
		for _, s := range w.Sessions {
			b.LongestWait = max(b.LongestWait, s.Since)
		}
		if b.Transaction, err = findFirstBlocker(ctx, source, r.Name, names); err != nil {
			b.Unknown = "find the blocking transaction: " + err.Error()
		}
		return b
	}
	return health.Blocking{}
}

// sortByAge returns the names of the branches, oldest first.
func sortByAge(branches []participant.Listed) (names []txn.Name) {
	oldestFirst := func(a, b participant.Listed) int { return cmp.Compare(b.Age, a.Age) }
	for _, b := range slices.SortedStableFunc(slices.Values(branches), oldestFirst) {
		names = append(names, b.Name)
	}
	return names
}

// findFirstBlocker bisects branches that together block a session. It returns the transaction of
// the first blocking branch. A single branch needs no query.
func findFirstBlocker(
	ctx context.Context, source waitingSource, resource string, names []txn.Name,
) (txn.ID, error) {
	var failure error
	first := sort.Search(len(names)-1, func(i int) bool {
		w, err := source.Waiting(ctx, resource, names[:i+1])
		failure = cmp.Or(failure, err)
		return w.Total > 0
	})
	if failure != nil {
		return txn.ID{}, failure
	}
	return names[first].ID(), nil
}
