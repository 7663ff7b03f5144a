package deadlock

import (
	"context"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// pollEvery is the interval at which a wait polls its resource for lock holders.
	pollEvery   = 500 * time.Millisecond
	pollTimeout = 3 * time.Second
	// pollGrace is how long a poll may continue after the wait that started it has ended.
	pollGrace = 100 * time.Millisecond
	// maxPolledWaits limits the waits of one poll. The rest of the batch is for possible holders.
	maxPolledWaits = participant.MaxBatch / 2
	// The pause after a poll is pollPauseFactor times the poll's duration, up to maxPollPause.
	pollPauseFactor = 10
	maxPollPause    = 2 * time.Second
)

// poller serializes and rate-limits the polls of one resource.
type poller struct {
	// waits counts the waits at the resource. Graph.mu guards it.
	waits int
	// semaphore is held by the one wait that polls on behalf of all waits.
	semaphore chan struct{}
	// nextPoll is the earliest time of the next poll. The semaphore guards it.
	nextPoll time.Time
}

func newPoller() *poller { return &poller{semaphore: make(chan struct{}, 1)} }

// pollBlockers queries the resource of w for the lock holders of all its waits, unless another wait
// has just done so. It skips the query if no transaction waits at another resource, because the
// database detects local cycles itself. A wait with Ending is always polled, because it can be in
// a local cycle with a backup's lock, which MySQL and MariaDB do not detect.
func (g *Graph) pollBlockers(ctx context.Context, w *wait) {
	p := g.pollerFor(w)
	if p == nil {
		return
	}
	select {
	case p.semaphore <- struct{}{}:
		defer func() { <-p.semaphore }()
	case <-ctx.Done():
		return
	}
	begun := time.Now()
	waits, branches := g.selectWaits(w)
	if begun.Before(p.nextPoll) || len(waits) == 0 {
		return
	}
	// Other waits need the response too, so the poll outlives ctx. The grace period is short,
	// because the statement that waited cannot continue until the poll returns.
	pollCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), pollTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(pollGrace, cancel) })()
	requests := make([]txn.LockWait, len(waits))
	for i, w := range waits {
		requests[i] = w.toRequest()
	}
	answers, err := w.Overseer.Blockers(pollCtx, requests, branches)
	p.nextPoll = time.Now().Add(min(pollPauseFactor*time.Since(begun), maxPollPause))
	if err == nil {
		g.recordBlockers(waits, answers, begun)
	}
}

// pollerFor returns the poller of w's resource, or nil if w needs no poll.
func (g *Graph) pollerFor(w *wait) *poller {
	g.mu.Lock()
	defer g.mu.Unlock()
	if p := g.pollers[w.Resource]; p.waits < g.size || w.Ending {
		return p
	}
	return nil
}

// selectWaits returns the waits to poll for, starting with w, and the branches of all waiting
// transactions at w's resource. The branches of the polled waits come first, because a database may
// identify their sessions by them. Both results are nil if w was polled recently.
func (g *Graph) selectWaits(w *wait) (waits []*wait, branches []txn.Name) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.hasWait(w) || time.Since(w.polledAt) < pollEvery/2 {
		return nil, nil
	}
	add := func(w *wait, resource string) {
		for _, b := range w.Branches {
			if b.Resource == resource && len(branches) < participant.MaxBatch {
				branches = append(branches, b.Name)
			}
		}
	}
	waits = []*wait{w}
	add(w, w.Resource)
	var elsewhere []*wait
	for _, all := range g.waits {
		for _, other := range all {
			switch {
			case other == w:
			case other.Overseer != nil && other.Resource == w.Resource &&
				len(waits) < maxPolledWaits:
				waits = append(waits, other)
				add(other, w.Resource)
			case other.Resource != w.Resource:
				elsewhere = append(elsewhere, other)
			}
		}
	}
	for _, other := range elsewhere {
		add(other, w.Resource)
	}
	return waits, branches
}

// toRequest returns the wait as it is sent to its resource.
func (w *wait) toRequest() txn.LockWait {
	q := txn.LockWait{ID: w.ID, Resource: w.Resource, Ending: w.Ending}
	for _, s := range w.Sessions {
		if s.Resource == w.Resource {
			q.Sessions = []txn.LockSession{s}
		}
	}
	return q
}

func (g *Graph) recordBlockers(waits []*wait, answers []txn.LockWait, at time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for i, w := range waits[:min(len(waits), len(answers))] {
		var holders []txn.ID
		for _, h := range answers[i].Holders {
			holders = append(holders, h.ID)
			w.needsSearch = w.needsSearch || !slices.Contains(w.verifiedHolders, h.ID)
		}
		w.verifiedHolders, w.polledAt = holders, at
		if w.Lock == "" {
			w.Lock = answers[i].Lock
		}
	}
}
