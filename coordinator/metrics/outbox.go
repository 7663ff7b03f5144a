package metrics

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/internal/coordinator/health"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// outboxMaxAge is how long a result is cached, so scrapes cannot overload a database.
	outboxMaxAge = 2 * time.Second
	// outboxGrace is how long a stale result is used while later queries fail.
	outboxGrace = 30 * time.Second
)

var errOldSidecar = errors.New("the sidecar does not report its outbox; upgrade it")

// outboxSource is a Source that also reads the outboxes of its resources.
type outboxSource interface {
	Backlog(ctx context.Context, resource string) ([]participant.TopicBacklog, error)
}

// outboxCache caches the backlog of each outbox. It is safe for concurrent use.
type outboxCache struct {
	// mu is held during the queries, so concurrent Health calls share their results.
	mu      sync.Mutex
	entries map[string]*outboxEntry
}

type outboxEntry struct {
	// topics was read at readAt. err is the error of the latest query, made at queriedAt.
	topics            []health.Topic
	err               error
	readAt, queriedAt time.Time
}

// addTopics adds the outbox backlog to each resource that is up and not paused.
func (c *outboxCache) addTopics(
	ctx context.Context, source outboxSource, resources []health.Resource, now time.Time,
) {
	c.mu.Lock()
	defer c.mu.Unlock()
	entries := map[string]*outboxEntry{}
	var wg sync.WaitGroup
	for i := range resources {
		r := &resources[i]
		if !r.Up || r.Mode == txn.ResourcePaused {
			continue
		}
		e := c.entries[r.Name]
		if e == nil {
			e = &outboxEntry{}
		}
		entries[r.Name] = e
		wg.Go(func() {
			if now.Sub(e.queriedAt) >= outboxMaxAge {
				e.refresh(ctx, source, *r, now)
			}
			if e.err != nil && now.Sub(e.readAt) >= outboxGrace {
				r.OutboxProblem = e.err.Error()
			} else {
				r.Topics, r.IsOutboxKnown = e.topics, true
			}
		})
	}
	wg.Wait()
	c.entries = entries
}

func (e *outboxEntry) refresh(
	ctx context.Context, s outboxSource, r health.Resource, now time.Time,
) {
	var found []participant.TopicBacklog
	e.queriedAt = now
	if found, e.err = s.Backlog(ctx, r.Name); errors.Is(e.err, errors.ErrUnsupported) {
		if e.err = nil; r.CanHaveOutbox {
			e.err = errOldSidecar
		}
	}
	if e.err != nil {
		return
	}
	e.topics, e.readAt = make([]health.Topic, len(found)), now
	for i, t := range found {
		e.topics[i] = health.Topic{Name: t.Topic, Waiting: t.Waiting, Dead: t.Dead,
			Oldest: t.Oldest, DeadFor: t.DeadFor}
	}
}
