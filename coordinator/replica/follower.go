package replica

import (
	"context"
	"time"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/node"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// A follower reads the owner from the log every slowPoll while heartbeats arrive, and every
	// fastPoll otherwise.
	slowPoll = time.Second
	fastPoll = 50 * time.Millisecond
	// electionTimeout is how long a follower leaves a vacant log to the candidates. It is doubled
	// for an unreachable replica, and after an outage, when the owner needs a new lease.
	electionTimeout = time.Second
)

// awaitCandidacy implements node.Loop.AwaitCandidacy.
func (s *standby) awaitCandidacy(ctx context.Context) (context.Context, func()) {
	if s.isFollower.Load() {
		s.follow(ctx, func(isOverdue bool) bool { return isOverdue || !s.isFollower.Load() })
		s.isFollower.Store(false)
	}
	ctx, withdraw := context.WithCancel(ctx)
	return ctx, startTask(ctx, func(ctx context.Context) {
		defer withdraw()
		for pause.For(ctx, fastPoll) && !s.isFollower.Load() {
			continue
		}
	})
}

// followFor implements node.Loop.Pause.
func (s *standby) followFor(ctx context.Context, d time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	s.follow(ctx, func(bool) bool { return false })
	// A claim ends the pause early. This delay bounds the rate of attempts that fail.
	pause.For(ctx, maxPause)
}

// follow forwards calls to each owner in turn, with one connection to the log's server. It returns
// when ctx ends, when this replica should claim the log, or when isDone returns true. isOverdue
// means that the candidates have not taken a vacant log in time.
func (s *standby) follow(ctx context.Context, isDone func(isOverdue bool) bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	leave := func() {}
	defer func() { leave() }()
	var joined txn.Epoch
	timeout := node.Jitter(electionTimeout)
	for deadline := time.Now().Add(timeout); ctx.Err() == nil; s.awaitNextPoll(ctx) {
		address, epoch, err := s.store.Owner(ctx)
		switch {
		case err != nil: // The log's client reports outages.
			pause.For(ctx, node.Jitter(slowPoll))
			deadline = time.Now().Add(2 * timeout)
		case epoch != 0:
			deadline = time.Time{}
		case deadline.IsZero() && s.isUnreachable.Load():
			deadline = time.Now().Add(2 * timeout)
		case deadline.IsZero():
			deadline = time.Now().Add(timeout)
		}
		if isDone(!deadline.IsZero() && time.Now().After(deadline)) {
			return
		}
		if epoch != 0 && epoch != joined {
			leave()
			joined, leave = epoch, startTask(ctx, func(ctx context.Context) {
				if s.joinOwner(ctx, address) {
					cancel()
				}
			})
		}
	}
}

func (s *standby) awaitNextPoll(ctx context.Context) {
	start, wasFollower := time.Now(), s.isFollower.Load()
	for pause.For(ctx, fastPoll) && time.Since(start) < slowPoll {
		at := s.lastHeartbeat.Load()
		if at == nil || time.Since(*at) > 2*heartbeatInterval ||
			s.isFollower.Load() != wasFollower {
			return
		}
	}
}
