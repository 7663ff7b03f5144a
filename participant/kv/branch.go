package kv

import (
	"container/list"
	"errors"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// ErrBranchLost is returned by Apply if the store no longer has the branch's earlier work. Either
// the store restarted, the branch expired or finished, or a newer coordinator epoch began. The
// branch will not be prepared.
var ErrBranchLost = errors.New("kv: earlier work of the branch is lost")

// maxVotes bounds the remembered votes of branches that ended without being prepared.
const maxVotes = 10_000

// branch is the work of one branch before it is prepared.
type branch struct {
	name txn.Name
	// epoch is the log's newest known epoch when the branch began, or 0 if none was known.
	epoch txn.Epoch

	mu sync.Mutex
	// sequence and lastResult belong to the latest Apply call.
	sequence   uint64
	lastResult []Entry
	// reads has the versions of the committed values that were read.
	reads  map[string]uint64
	writes map[string]write
	bytes  int
	// reserveMemory sets the branch's memory usage, and fails if the store's limit is exceeded.
	reserveMemory func(bytes int) error
	// closed is set by a prepare or rollback. The read and write sets are then immutable.
	closed bool
	// vote is set once the branch has ended without being prepared.
	vote *participant.Vote
}

// closeWithVote closes the branch and returns its final vote. An earlier vote takes precedence over
// v even if it is not durable yet, because the coordinator may have received it.
func (b *branch) closeWithVote(v participant.Vote) participant.Vote {
	b.closed = true
	if b.vote == nil {
		b.vote = &v
	}
	return *b.vote
}

// branches holds the unprepared branches, and the votes of branches that ended unprepared.
type branches struct {
	cfg Config

	mu    sync.Mutex
	byKey map[txn.Name]*list.Element
	// lru holds *lruEntry values, the least recently used first.
	lru *list.List
	// bytes is the total memory that the branches have reserved.
	bytes int
	// votes has at most maxVotes entries. order lists its keys, the oldest first.
	votes map[txn.Name]participant.Vote
	order []txn.Name
}

type lruEntry struct {
	branch *branch
	at     time.Time
	bytes  int
}

func newBranches(cfg Config) *branches {
	return &branches{
		cfg: cfg, byKey: map[txn.Name]*list.Element{}, lru: list.New(),
		votes: map[txn.Name]participant.Vote{},
	}
}

// find returns the active branch, or its final vote if it has ended. Both are nil if unknown.
func (s *branches) find(n txn.Name) (*branch, *participant.Vote) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if v, ok := s.votes[n]; ok {
		return nil, &v
	}
	e := s.byKey[n]
	if e == nil {
		return nil, nil
	}
	return e.Value.(*lruEntry).branch, nil
}

// getOrCreate returns the branch for an Apply call. Only the first call may create the branch. If a
// later call finds no branch, the earlier work was lost.
func (s *branches) getOrCreate(n txn.Name, epoch txn.Epoch, first bool) (*branch, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, hasEnded := s.votes[n]; hasEnded {
		return nil, ErrBranchLost
	}
	if e := s.byKey[n]; e != nil {
		e.Value.(*lruEntry).at = s.cfg.Now()
		s.lru.MoveToBack(e)
		return e.Value.(*lruEntry).branch, nil
	}
	if !first {
		return nil, ErrBranchLost
	}
	s.expireIdleLocked()
	if len(s.byKey) >= s.cfg.MaxBranches {
		return nil, txn.Refusef(txn.ReasonOverloaded, "",
			"%d branches already have unprepared work, which is the limit", s.cfg.MaxBranches)
	}
	b := &branch{name: n, epoch: epoch, reads: map[string]uint64{}, writes: map[string]write{}}
	b.reserveMemory = func(bytes int) error { return s.reserveMemory(b, bytes) }
	s.byKey[n] = s.lru.PushBack(&lruEntry{branch: b, at: s.cfg.Now()})
	return b, nil
}

// reserveMemory sets the memory usage of a branch. A branch that was dropped in the meantime is not
// counted, because it becomes garbage when the current call returns.
func (s *branches) reserveMemory(b *branch, bytes int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.byKey[b.name]
	if e == nil || e.Value.(*lruEntry).branch != b {
		return nil
	}
	u := e.Value.(*lruEntry)
	grows, limit := bytes-u.bytes, s.cfg.MaxWorkingBytes
	if s.bytes+grows > limit {
		s.expireIdleLocked()
	}
	if s.bytes+grows > limit {
		return txn.Refusef(txn.ReasonOverloaded, "", "unprepared branches hold %d bytes of work, "+
			"and %d more would exceed the limit of %d; commit or roll back some of them, then "+
			"run this one again", s.bytes, grows, limit)
	}
	s.bytes, u.bytes = s.bytes+grows, bytes
	return nil
}

// expireIdleLocked drops branches that have been idle for longer than Config.IdleAfter.
func (s *branches) expireIdleLocked() {
	limit := s.cfg.Now().Add(-s.cfg.IdleAfter)
	for e := s.lru.Front(); e != nil && e.Value.(*lruEntry).at.Before(limit); e = s.lru.Front() {
		s.removeLocked(e)
	}
}

func (s *branches) removeLocked(e *list.Element) {
	s.bytes -= e.Value.(*lruEntry).bytes
	delete(s.byKey, e.Value.(*lruEntry).branch.name)
	s.lru.Remove(e)
}

// drop removes a branch from memory once the file holds its state.
func (s *branches) drop(n txn.Name) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e := s.byKey[n]; e != nil {
		s.removeLocked(e)
	}
}

func (s *branches) replaceWithVote(n txn.Name, v participant.Vote) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e := s.byKey[n]; e != nil {
		s.removeLocked(e)
	}
	if _, ok := s.votes[n]; ok {
		return
	}
	s.votes[n] = v
	s.order = append(s.order, n)
	if len(s.order) > maxVotes {
		delete(s.votes, s.order[0])
		s.order = s.order[1:]
	}
}

// dropOlder removes the log's branches that began in an older epoch, because their coordinator will
// never request a vote. That includes a branch of the new epoch whose client arrived before the
// coordinator's first call. Such a branch votes Unknown and its transaction aborts, which can
// happen only just after a restart.
func (s *branches) dropOlder(f txn.Fence) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.byKey {
		if b := e.Value.(*lruEntry).branch; b.name.Log == f.Log && b.isStale(f.Epoch) {
			s.removeLocked(e)
		}
	}
}

// isStale reports whether the branch began before epoch now. An unknown epoch counts as epoch 1.
func (b *branch) isStale(now txn.Epoch) bool { return max(b.epoch, 1) < now }
