package metrics

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/coordinator/health"
	"github.com/gavel-tx/gavel/participant"
)

type outbox struct {
	queries int
	err     error
}

func (o *outbox) Backlog(context.Context, string) ([]participant.TopicBacklog, error) {
	o.queries++
	return []participant.TopicBacklog{{Topic: "paid", Dead: 1}}, o.err
}

func TestOutboxIsUnknownWhenItsAnswerIsOld(t *testing.T) {
	var cache outboxCache
	source, start := &outbox{}, time.Unix(1e9, 0)
	for _, c := range []struct {
		at      time.Duration
		err     error
		queries int
		isKnown bool
	}{{0, nil, 1, true}, {outboxMaxAge - 1, nil, 1, true},
		{outboxMaxAge, errors.New("timeout"), 2, true},
		{outboxGrace, errors.New("timeout"), 3, false}, {time.Hour, nil, 4, true}} {
		source.err = c.err
		r := []health.Resource{{Name: "a", Up: true}, {Name: "down"}}
		cache.addTopics(t.Context(), source, r, start.Add(c.at))
		if source.queries != c.queries || (r[0].OutboxProblem == "") != c.isKnown ||
			(len(r[0].Topics) == 1) != c.isKnown {
			t.Errorf("at %v: %d queries, %+v", c.at, source.queries, r[0])
		}
	}
}

func TestOlderSidecarLeavesItsOutboxUnknown(t *testing.T) {
	r := []health.Resource{{Name: "postgres", Up: true, CanHaveOutbox: true},
		{Name: "service", Up: true}}
	for i := range r {
		new(outboxCache).addTopics(t.Context(), &outbox{err: errors.ErrUnsupported}, r[i:i+1],
			time.Unix(1e9, 0))
	}
	if r[0].IsOutboxKnown || r[0].OutboxProblem == "" || r[1].OutboxProblem != "" {
		t.Errorf("%+v", r)
	}
}

// stopped is a source whose log has failed, or is out of reach.
type stopped struct {
	source
	failure     error
	isReachable bool
}

func (s stopped) Err() error      { return s.failure }
func (s stopped) Reachable() bool { return s.isReachable }

func TestOwnerOfAStoppedLogDecidesNothing(t *testing.T) {
	for s, want := range map[stopped]bool{{isReachable: true}: true, {}: false,
		{isReachable: true, failure: errors.New("no disk")}: false} {
		m := New()
		m.Watch(s)
		if got := m.Health(); got.IsDeciding() != want {
			t.Errorf("%+v: %+v", s, got)
		}
	}
}
