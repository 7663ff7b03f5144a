package metrics

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/coordinator/health"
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

// queryBlocking finds the sessions that the overdue branches of a resource block.
func queryBlocking(
	ctx context.Context, source waitingSource, r coordinator.ResourceStatus,
) health.Blocking {
	names := sortByAge(r.OverdueBranches)
	w, err := source.Waiting(ctx, r.Name, names)
	if err != nil && !errors.Is(err, errors.ErrUnsupported) {
		return health.Blocking{Unknown: err.Error()}
	}
	b := health.Blocking{Sessions: w.Total, Unknown: w.Unknown}
	if w.Total == 0 {
		return b
	}
	for _, s := range w.Sessions {
		b.LongestWait = max(b.LongestWait, s.Since)
	}
	if b.Transaction, err = findFirstBlocker(ctx, source, r.Name, names); err != nil {
		b.Unknown = "find the blocking transaction: " + err.Error()
	}
	return b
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
	for len(names) > 1 {
		half := len(names) / 2
		switch w, err := source.Waiting(ctx, resource, names[:half]); {
		case err != nil:
			return txn.ID{}, err
		case w.Total > 0:
			names = names[:half]
		default:
			names = names[half:]
		}
	}
	return names[0].ID(), nil
}
