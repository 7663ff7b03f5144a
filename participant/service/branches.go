package service

import (
	"container/list"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// work is the in-memory state of an active branch, which has unprepared work in this process.
type work struct {
	// epoch is the log's newest known epoch when the branch began, or 0 if none was known.
	epoch txn.Epoch
	// calls is the number of the last call of Work.
	calls uint64
	// closed is set when the prepare starts. The branch then accepts no more work.
	closed bool
	// vote is set once the branch can only end without effect. It is final, because the coordinator
	// may have received it.
	vote *participant.Vote
}

// isStale reports whether the branch began before epoch now. An unknown epoch counts as epoch 1.
func (w *work) isStale(now txn.Epoch) bool { return max(w.epoch, 1) < now }

// fail sets the final vote unless it is already set, and returns the final vote.
func (w *work) fail(v participant.Vote) participant.Vote {
	if w.vote == nil {
		w.vote = &v
	}
	return *w.vote
}

// slot serializes the calls for one branch. The semaphore lock protects work.
type slot struct {
	name txn.Name
	lock chan struct{}
	work *work

	// branches.mu protects the remaining fields. users counts the calls that hold or await lock.
	users int
	// lruElement is the slot's element in branches.lru, or nil if the branch is not active.
	lruElement *list.Element
	lastUsed   time.Time
	// epoch is a copy of work.epoch.
	epoch txn.Epoch
}

// branches holds a slot for each branch that is active or in use by a call.
type branches struct {
	maxActive int

	mu     sync.Mutex
	byName map[txn.Name]*slot
	// lru holds the slots of active branches, the least recently used first.
	lru *list.List
}

func newBranches(maxActive int) *branches {
	return &branches{maxActive: maxActive, byName: map[txn.Name]*slot{}, lru: list.New()}
}

// lockBranch waits for the branch's lock, and creates its slot if necessary.
func (s *branches) lockBranch(ctx context.Context, n txn.Name) (*slot, error) {
	s.mu.Lock()
	b := s.byName[n]
	if b == nil {
		b = &slot{name: n, lock: make(chan struct{}, 1)}
		s.byName[n] = b
	}
	b.users++
	s.mu.Unlock()
	select {
	case b.lock <- struct{}{}:
		return b, nil
	case <-ctx.Done():
		s.dropReference(b)
		return nil, fmt.Errorf("another call uses the branch %s: %w", n, context.Cause(ctx))
	}
}

func (s *branches) unlockBranch(b *slot) {
	s.mu.Lock()
	if b.work == nil && b.lruElement != nil {
		s.lru.Remove(b.lruElement)
		b.lruElement = nil
	}
	s.mu.Unlock()
	<-b.lock
	s.dropReference(b)
}

func (s *branches) dropReference(b *slot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b.users--
	if b.users == 0 && b.lruElement == nil {
		delete(s.byName, b.name)
	}
}

// beginWork makes the branch active. The caller holds the branch's lock.
func (s *branches) beginWork(b *slot, epoch txn.Epoch) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lru.Len() >= s.maxActive {
		return txn.Refusef(txn.ReasonOverloaded, "",
			"%d branches already have unprepared work, which is the limit", s.maxActive)
	}
	b.work, b.epoch = &work{epoch: epoch}, epoch
	b.lruElement = s.lru.PushBack(b)
	return nil
}

// touch resets the branch's idle time.
func (s *branches) touch(b *slot, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b.lastUsed = now
	if b.lruElement != nil {
		s.lru.MoveToBack(b.lruElement)
	}
}

// isBusy reports whether a call holds or awaits the branch's lock.
func (s *branches) isBusy(n txn.Name) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.byName[n]
	return b != nil && b.users > 0
}

// maxExpired bounds the idle branches that one call rolls back.
const maxExpired = 16

// listExpired returns branches that were last used before limit and are not in use.
func (s *branches) listExpired(limit time.Time) []txn.Name {
	s.mu.Lock()
	defer s.mu.Unlock()
	var names []txn.Name
	for e := s.lru.Front(); e != nil && len(names) < maxExpired; e = e.Next() {
		b := e.Value.(*slot)
		if !b.lastUsed.Before(limit) {
			break
		}
		if b.users == 0 {
			names = append(names, b.name)
		}
	}
	return names
}

// postponeExpiry resets the idle time of the named branch, if it is active.
func (s *branches) postponeExpiry(n txn.Name, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if b := s.byName[n]; b != nil && b.lruElement != nil {
		b.lastUsed = now
		s.lru.MoveToBack(b.lruElement)
	}
}

// listStale returns the log's active branches that began in an older epoch.
func (s *branches) listStale(f txn.Fence) []txn.Name {
	s.mu.Lock()
	defer s.mu.Unlock()
	var names []txn.Name
	for e := s.lru.Front(); e != nil; e = e.Next() {
		b := e.Value.(*slot)
		if b.name.Log == f.Log && (&work{epoch: b.epoch}).isStale(f.Epoch) {
			names = append(names, b.name)
		}
	}
	return names
}
