package demo

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/txn"
)

// attemptResult is an attempt and what its client finally received.
type attemptResult struct {
	key    string
	answer answer
	// wasInDoubt says that the first answer was "unknown".
	wasInDoubt bool
}

// traffic is the clients and everything that they were told.
type traffic struct {
	banks  banks
	client decider
	wg     sync.WaitGroup

	mu struct {
		sync.Mutex
		results   []attemptResult
		committed int
		last      int
		// target ends the clients: no new transfer is begun once this many are committed.
		target int
		err    error
		// changed is closed, and replaced, with every commit.
		changed chan struct{}
	}
}

// unlimited is more than any demo does.
const unlimited = 1 << 30

func newTraffic(b banks, c decider) *traffic {
	t := &traffic{banks: b, client: c}
	t.mu.target, t.mu.changed = unlimited, make(chan struct{})
	return t
}

// start sends the clients off.
func (t *traffic) start(ctx context.Context, clients int, seed uint64) {
	for i := range clients {
		random := rand.New(rand.NewPCG(seed, uint64(i)+1))
		t.wg.Go(func() { t.runClient(ctx, random) })
	}
}

// pauseAfterRollback keeps a client from hammering a coordinator that is just starting.
const pauseAfterRollback = 10 * time.Millisecond

// runClient is one client: transfer after transfer, each until it is committed.
func (t *traffic) runClient(ctx context.Context, random *rand.Rand) {
	for {
		number, more := t.nextTransfer(ctx)
		if !more {
			return
		}
		for attempt := 1; ; attempt++ {
			h, err := t.attemptTransfer(ctx, randomTransfer(random, number, attempt))
			if err != nil {
				t.recordError(ctx, err)
				return
			}
			if t.recordResult(h); h.answer == committed {
				break
			}
			if !pause.For(ctx, pauseAfterRollback) {
				return
			}
		}
	}
}

func randomTransfer(random *rand.Rand, number, attempt int) transfer {
	return transfer{key: fmt.Sprintf("transfer-%05d.%d", number, attempt),
		amount: 1 + random.Int64N(100), toSecond: random.IntN(2) == 0,
		accountIDs: [2]int{random.IntN(accounts), random.IntN(accounts)}}
}

// attemptTransfer moves money once. A client that receives "unknown" asks until it knows: there is
// nothing else that it may do.
func (t *traffic) attemptTransfer(ctx context.Context, move transfer) (attemptResult, error) {
	h := attemptResult{key: move.key}
	var id txn.ID
	var err error
	h.answer, id, err = t.banks.runTransfer(ctx, t.client, move)
	if err != nil || h.answer != unknown {
		return h, err
	}
	h.wasInDoubt = true
	for h.answer == unknown {
		if ctx.Err() != nil {
			return h, context.Cause(ctx)
		}
		err := client.New(t.client).Await(ctx, id)
		if h.answer, _, err = classifyAnswer(err); err != nil {
			return h, err
		}
	}
	return h, nil
}

func (t *traffic) nextTransfer(ctx context.Context) (number int, more bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if ctx.Err() != nil || t.mu.err != nil || t.mu.committed >= t.mu.target {
		return 0, false
	}
	t.mu.last++
	return t.mu.last, true
}

func (t *traffic) recordResult(h attemptResult) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.results = append(t.mu.results, h)
	if h.answer == committed {
		t.mu.committed++
		close(t.mu.changed)
		t.mu.changed = make(chan struct{})
	}
}

// recordError remembers the first error of a client. That its context ended is none.
func (t *traffic) recordError(ctx context.Context, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if ctx.Err() == nil && t.mu.err == nil {
		t.mu.err = err
		close(t.mu.changed)
		t.mu.changed = make(chan struct{})
	}
}

// committedCount is how many transfers are committed, and what is closed when that changes.
func (t *traffic) committedCount() (int, <-chan struct{}, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mu.committed, t.mu.changed, t.mu.err
}

// awaitCommits returns when at least n transfers are committed.
func (t *traffic) awaitCommits(ctx context.Context, n int, progress func(int)) error {
	for {
		done, changed, err := t.committedCount()
		progress(done)
		if err != nil || done >= n {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// finish lets the clients end what they have begun, once n transfers are committed, and returns
// everything that they were told.
func (t *traffic) finish(ctx context.Context, n int, progress func(int)) ([]attemptResult, error) {
	t.mu.Lock()
	t.mu.target = n
	t.mu.Unlock()
	err := t.awaitCommits(ctx, n, progress)
	t.wg.Wait()
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mu.results, errors.Join(err, t.mu.err)
}
