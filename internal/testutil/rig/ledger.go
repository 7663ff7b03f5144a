package rig

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/txn"
)

// Answer is the result that a client received for a transfer.
type Answer string

// The answers. NoAnswer means that the client is still waiting, or was killed.
const (
	NoAnswer   Answer = ""
	Committed  Answer = "committed"
	RolledBack Answer = "rolled back"
	InDoubt    Answer = "in doubt"
	Heuristic  Answer = "heuristic"
	// Failed is any other error. Like RolledBack, it promises that nothing has committed.
	Failed Answer = "failed"
)

// AnswerOf classifies the result of InTx.
func AnswerOf(err error) Answer {
	if err == nil {
		return Committed
	}
	if _, ok := errors.AsType[*client.AbortedError](err); ok {
		return RolledBack
	}
	if _, ok := errors.AsType[*client.HeuristicError](err); ok {
		return Heuristic
	}
	if errors.Is(err, client.ErrInDoubt) {
		return InDoubt
	}
	return Failed
}

// Event is a client's report about transfer N. A client sends one with NoAnswer before it requests
// the commit, and one with the answer.
type Event struct {
	N      int64
	ID     txn.ID `json:",omitzero"`
	Answer Answer
	Error  string
	// At is by [Now].
	At time.Duration
}

// NewAnswerEvent returns the event for a result of InTx.
func NewAnswerEvent(n int64, err error) Event {
	e := Event{N: n, Answer: AnswerOf(err), At: Now()}
	if err != nil {
		e.ID, e.Error = client.IDOf(err), err.Error()
	}
	return e
}

// Ledger collects the events of one round of transfers. It is safe for concurrent use.
type Ledger struct {
	mu sync.Mutex
	// first is the lowest number of the round, and last the highest number in use.
	first, last int64
	transfers   map[int64]Transfer
	commits     int
}

// StartRound forgets all transfers, and ignores later events with numbers below first.
func (l *Ledger) StartRound(first int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.first, l.last, l.transfers, l.commits = first, first, nil, 0
}

// First returns the lowest number of the round.
func (l *Ledger) First() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.first
}

// NextNumber returns an unused number for a transfer.
func (l *Ledger) NextNumber() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last++
	return l.last
}

// Record adds an event.
func (l *Ledger) Record(e Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if e.N < l.first {
		return
	}
	t := l.transfers[e.N]
	t.N, t.Answer, t.Error = e.N, e.Answer, e.Error
	if !e.ID.IsZero() {
		t.ID = e.ID
	}
	if e.Answer == NoAnswer {
		t.Requested = e.At
	} else {
		t.Answered = e.At
	}
	if e.Answer == Committed {
		l.commits++
	}
	if l.transfers == nil {
		l.transfers = map[int64]Transfer{}
	}
	l.transfers[e.N], l.last = t, max(l.last, e.N)
}

// Commits returns the number of acknowledged commits in the round.
func (l *Ledger) Commits() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.commits
}

// AwaitCommits waits for further commits.
func (l *Ledger) AwaitCommits(ctx context.Context, more int) error {
	before := l.Commits()
	return retry(ctx, "commits", func(context.Context) error {
		if got := l.Commits() - before; got < more {
			return fmt.Errorf("%d of %d transfers have committed; last error: %s", got, more,
				l.findLastError())
		}
		return nil
	})
}

func (l *Ledger) findLastError() string {
	for _, t := range slices.Backward(l.Transfers()) {
		if t.Error != "" {
			return t.Error
		}
	}
	return "none"
}

// Transfers returns the transfers of the round, ordered by number.
func (l *Ledger) Transfers() (all []Transfer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, n := range slices.Sorted(maps.Keys(l.transfers)) {
		all = append(all, l.transfers[n])
	}
	return all
}
