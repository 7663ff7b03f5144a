package sqlresource

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// Right is a held resolver lock: the exclusive permission to finish one log's branches in a
// database. The lock lasts as long as its control session.
type Right[S Session] struct {
	Log     txn.LogID
	Epoch   txn.Epoch
	Control S
	// Mark is a private token by which worker sessions verify that the lock is still held.
	Mark string
	// Number, if not zero, lets sessions that prepare branches verify that the lock is held.
	Number uint64
	// isBorrowed means that Control belongs to another resource.
	isBorrowed bool
}

// resolverLocks tracks the resolver locks that this process holds.
type resolverLocks[S Session] struct {
	name, instance string
	acquire        func(context.Context, txn.Fence, string) (*Right[S], error)
	discard        func(S)
	takeOrBorrow   func(context.Context, txn.Fence) (*Right[S], error)

	mu     sync.Mutex
	closed bool
	held   map[txn.LogID]*Right[S]
	// acquiring serializes lock acquisition per log. Otherwise two callers in this process could
	// terminate each other's sessions.
	acquiring map[txn.LogID]chan struct{}
}

// getOrAcquire returns the log's resolver lock, and acquires it unless it is held at the fence's
// epoch. It returns the error of Dialect.Take, or participant.ErrFenced if this process holds the
// lock at a higher epoch. That happens if an older call passed Admit before the epoch changed.
func (r *resolverLocks[S]) getOrAcquire(ctx context.Context, f txn.Fence) (*Right[S], error) {
	turn, err := r.lockLog(ctx, f.Log)
	if err != nil {
		return nil, err
	}
	defer func() { <-turn }()
	r.mu.Lock()
	have, closed := r.held[f.Log], r.closed
	r.mu.Unlock()
	switch {
	case closed:
		return nil, ErrClosed
	case have != nil && have.Epoch > f.Epoch:
		return nil, fmt.Errorf("%s: epoch %d after %d: %w", r.name, f.Epoch, have.Epoch,
			participant.ErrFenced)
	case have != nil && have.Epoch == f.Epoch && !have.Control.Lost(nil):
		return have, nil
	case have != nil:
		r.releaseLock(have)
	}
	return r.takeOrBorrow(ctx, f)
}

// replaceLock acquires the lock again, unless old was released or replaced in the meantime.
func (r *resolverLocks[S]) replaceLock(ctx context.Context, f txn.Fence, old *Right[S]) error {
	turn, err := r.lockLog(ctx, f.Log)
	if err != nil {
		return err
	}
	defer func() { <-turn }()
	if r.heldLock(f) != old {
		return nil
	}
	if _, err = r.takeOrBorrow(ctx, f); err == nil {
		r.closeControl(old)
	}
	return err
}

// acquireAndStore takes the lock on a new control session. The caller holds the log's semaphore.
func (r *resolverLocks[S]) acquireAndStore(ctx context.Context, f txn.Fence) (*Right[S], error) {
	fresh, err := r.acquire(ctx, f, r.instance)
	if err != nil {
		if fresh != nil {
			r.closeControl(fresh)
		}
		return nil, err
	}
	return fresh, r.storeLock(fresh)
}

// heldLock returns the lock if it is held at the fence's epoch, or nil.
func (r *resolverLocks[S]) heldLock(f txn.Fence) *Right[S] {
	r.mu.Lock()
	defer r.mu.Unlock()
	have := r.held[f.Log]
	if have == nil || have.Epoch != f.Epoch || have.Control.Lost(nil) {
		return nil
	}
	return have
}

func (r *resolverLocks[S]) holdsAny() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.held) > 0
}

func (r *resolverLocks[S]) isClosed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.closed
}

// storeLock stores a newly acquired lock, unless the resource was closed in the meantime.
func (r *resolverLocks[S]) storeLock(fresh *Right[S]) error {
	r.mu.Lock()
	closed := r.closed
	if !closed {
		r.held[fresh.Log] = fresh
	}
	r.mu.Unlock()
	if closed {
		r.closeControl(fresh)
		return ErrClosed
	}
	return nil
}

// lockLog takes the log's semaphore in r.acquiring. Receive from the channel to release it.
func (r *resolverLocks[S]) lockLog(ctx context.Context, log txn.LogID) (chan struct{}, error) {
	r.mu.Lock()
	turn, ok := r.acquiring[log]
	if !ok && len(r.acquiring) >= MaxLogs {
		r.mu.Unlock()
		return nil, ErrTooManyLogs
	}
	if !ok {
		turn = make(chan struct{}, 1)
		r.acquiring[log] = turn
	}
	r.mu.Unlock()
	select {
	case turn <- struct{}{}:
		return turn, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("%s: wait for the right to finish branches: %w", r.name,
			context.Cause(ctx))
	}
}

// releaseLock releases a resolver lock by closing its control session.
func (r *resolverLocks[S]) releaseLock(lost *Right[S]) {
	r.mu.Lock()
	if r.held[lost.Log] == lost {
		delete(r.held, lost.Log)
	}
	r.mu.Unlock()
	r.closeControl(lost)
}

func (r *resolverLocks[S]) closeControl(lock *Right[S]) {
	if !lock.isBorrowed {
		r.discard(lock.Control)
	}
}

func (r *resolverLocks[S]) releaseAll() {
	r.mu.Lock()
	all := r.held
	r.held = map[txn.LogID]*Right[S]{}
	r.mu.Unlock()
	for _, have := range all {
		r.closeControl(have)
	}
}

// close releases all locks and prevents new acquisitions.
func (r *resolverLocks[S]) close() {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.releaseAll()
}

// withLock runs act under the log's resolver lock. If the lock was lost with its control session,
// withLock reacquires it and retries once.
func (r *resolverLocks[S]) withLock(
	ctx context.Context, f txn.Fence, act func(*Right[S]) error,
) error {
	for isRetry := false; ; isRetry = true {
		t, err := r.getOrAcquire(ctx, f)
		if err != nil {
			return err
		}
		if err = act(t); !errors.Is(err, ErrRightLost) {
			return err
		}
		r.releaseLock(t)
		if isRetry {
			return fmt.Errorf("%w: %w", err, participant.ErrNotResolver)
		}
	}
}
