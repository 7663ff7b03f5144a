package isolation

import (
	"context"
	"sync"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// maxWaiting limits the calls that wait in one batcher.
const maxWaiting = 10_000

// batcher combines concurrent calls that have the same key. The batches of one key run one after
// the other. The zero value is ready.
type batcher[In, Out any] struct {
	mu sync.Mutex
	// newest has the last unfinished batch of each key.
	newest  map[string]*batch[In, Out]
	waiting int
}

type batch[In, Out any] struct {
	inputs   []In
	isSealed bool
	// done is closed when output and err are set.
	done   chan struct{}
	output Out
	err    error
}

// add adds a call to a batch. Only the first call's run is used. The batch accepts further calls
// until run calls seal, so work that follows seal is newer than every call.
func (q *batcher[In, Out]) add(
	t *tasks, key string, in In, run func(seal func() []In) (Out, error),
) *batch[In, Out] {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.waiting >= maxWaiting {
		return newFailedBatch[In, Out](txn.Refusef(txn.ReasonOverloaded, "",
			"%d calls wait for databases, and that is the limit", q.waiting))
	}
	b := q.newest[key]
	if b == nil || b.isSealed || len(b.inputs) == participant.MaxBatch {
		previous, next := b, &batch[In, Out]{done: make(chan struct{})}
		if !t.start(func() { q.runBatch(key, previous, next, run) }) {
			return newFailedBatch[In, Out](errStopped)
		}
		if q.newest == nil {
			q.newest = map[string]*batch[In, Out]{}
		}
		b, q.newest[key] = next, next
	}
	b.inputs = append(b.inputs, in)
	q.waiting++
	return b
}

func (q *batcher[In, Out]) runBatch(
	key string, previous, b *batch[In, Out], run func(seal func() []In) (Out, error),
) {
	if previous != nil {
		<-previous.done
	}
	b.output, b.err = run(func() []In {
		q.mu.Lock()
		defer q.mu.Unlock()
		b.isSealed = true
		return b.inputs
	})
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.waiting -= len(b.inputs); q.newest[key] == b {
		delete(q.newest, key)
	}
	close(b.done)
}

func newFailedBatch[In, Out any](err error) *batch[In, Out] {
	b := &batch[In, Out]{done: make(chan struct{}), err: err}
	close(b.done)
	return b
}

func (b *batch[In, Out]) awaitOutput(ctx context.Context) (output Out, err error) {
	select {
	case <-b.done:
		return b.output, b.err
	case <-ctx.Done():
		return output, context.Cause(ctx)
	}
}
