// Package sqlresource implements the parts of participant.Resource that PostgreSQL and MariaDB
// share: the session pool, fencing, the resolver lock, and the distribution of Commit and Rollback
// across sessions. Adapters supply a [Dialect].
//
// # One process finishes the branches of a log
//
// A process may finish a log's branches only while its control session holds the log's resolver
// lock ([Right]) in the database. Each session that finishes branches first takes a worker lock. A
// process with a higher epoch takes over the resolver lock and then terminates all sessions that
// hold a worker lock. So the old process cannot run a statement once the new process has started.
package sqlresource

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gavel-tx/gavel/internal/base/fence"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// The limits of a resource.
const (
	// MaxConns is the maximum number of connections of a resource, excluding control sessions.
	MaxConns = 64
	// MaxLogs is the maximum number of logs that a resource serves. Each needs a control session.
	MaxLogs = 16

	defaultConns          = 16
	defaultConnectTimeout = 5 * time.Second
)

var (
	// ErrBatch is returned for a call with more than participant.MaxBatch branches. Nothing was
	// done.
	ErrBatch = fmt.Errorf("participant: a call must have at most %d branches",
		participant.MaxBatch)
	// ErrClosed is returned by every method after Close.
	ErrClosed = errors.New("participant: the resource is closed")
	// ErrTooManyLogs is returned for calls of more than [MaxLogs] logs. Nothing was done.
	ErrTooManyLogs = fmt.Errorf("participant: one resource finishes the branches of at most %d "+
		"logs", MaxLogs)
	// ErrNoSession is returned by [Resource.Borrow] if no open session is available.
	ErrNoSession = errors.New("participant: no open session is available")
	// ErrRightLost is returned by Dialect.Join if this process has lost the resolver lock because
	// its control session ended. Another process may hold the lock now.
	ErrRightLost = errors.New("participant: the right to finish branches was lost")
)

// Dialect holds the database-specific operations.
type Dialect[S Session] struct {
	// Name is the prefix of the adapter's errors.
	Name string
	// Connect opens a session for the pool and verifies the server.
	Connect func(ctx context.Context) (S, Server, error)
	// Take opens a control session and takes over the resolver lock from lower epochs. It returns
	// when the old worker sessions have terminated. instance distinguishes processes of the same
	// epoch: after a broken connection, this process's former session may still hold the lock. The
	// error is participant.ErrFenced, participant.ErrNotResolver or a connection error. If Take
	// returns both a Right and an error, the caller discards the control session without blocking
	// on the network.
	Take func(ctx context.Context, f txn.Fence, instance string) (*Right[S], error)
	// Join makes s a worker session of r, unless it already is. Join must take the worker lock
	// before it checks the resolver lock. A takeover after the check then finds the worker lock and
	// terminates the session. The error is [ErrRightLost] or a connection error.
	Join func(ctx context.Context, r *Right[S], s S) error
	// Reset undoes the session state that [Finishing.Each] leaves for its next call. It precedes
	// every other use of a session, except Join and Ping. It may be nil.
	Reset func(ctx context.Context, s S) error
	// Ping makes one round trip to the server.
	Ping func(ctx context.Context, s S) error
}

// Resource holds an adapter's sessions, fences and resolver locks for one database.
type Resource[S Session] struct {
	Dialect       Dialect[S]
	Past          Past
	pool          *pool[S]
	sidePools     []*pool[S]
	resolverLocks resolverLocks[S]
	conns         int
	// isPinging is set while a Ping uses the pool.
	isPinging atomic.Bool

	mu     sync.Mutex
	fences map[txn.LogID]txn.Fence
}

// New creates a resource. It does not connect.
func New[S Session](d Dialect[S], l Limits) *Resource[S] {
	conns, _ := l.Defaults()
	p := &pool[S]{dialect: d, maxSize: conns, share: share{budget: l.MaxServerConns},
		generations: map[S]int{}}
	r := &Resource[S]{Dialect: d, pool: p, conns: conns,
		resolverLocks: resolverLocks[S]{name: d.Name, instance: rand.Text()[:8], acquire: d.Take,
			discard: p.discardSession, held: map[txn.LogID]*Right[S]{},
			acquiring: map[txn.LogID]chan struct{}{}},
		fences: map[txn.LogID]txn.Fence{}}
	r.resolverLocks.takeOrBorrow = r.takeOrBorrowLock
	p.needsReserve = r.resolverLocks.holdsAny
	return r
}

// Expect sets the registered identity and the highest known position. It closes all connections,
// and new connections are checked against the new values.
func (r *Resource[S]) Expect(identity txn.Identity, position txn.Position) {
	r.Past.reset(identity, position)
	r.pool.recycleAll()
	for _, p := range r.sidePools {
		p.recycleAll()
	}
	r.resolverLocks.releaseAll()
}

// Close releases all resolver locks, closes all connections and waits until they are closed.
func (r *Resource[S]) Close() {
	r.resolverLocks.close()
	r.pool.close()
	for _, p := range r.sidePools {
		p.close()
	}
}

// Admit checks a call's fence and batch size. It keeps fences only in memory: the database fences
// across processes, and a sidecar stores fences durably. The zero fence belongs to no log and is
// always accepted.
func (r *Resource[S]) Admit(f txn.Fence, branches int) error {
	if branches > participant.MaxBatch {
		return ErrBatch
	}
	if f == (txn.Fence{}) {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	seen, known := r.fences[f.Log]
	if !known && len(r.fences) >= MaxLogs {
		return ErrTooManyLogs
	}
	remember, err := fence.Judge(seen, f, false)
	if err != nil {
		return fmt.Errorf("%s: %w", r.Dialect.Name, err)
	}
	r.fences[f.Log] = remember
	return nil
}

// Hello takes the resolver lock and returns when the sessions of older epochs have terminated.
func (r *Resource[S]) Hello(ctx context.Context, f txn.Fence) error {
	if err := r.Admit(f, 0); err != nil {
		return err
	}
	_, err := r.resolverLocks.getOrAcquire(ctx, f)
	return err
}

// Confirm implements participant.Confirmer. A newer epoch first terminates all worker sessions, so
// a ping on a worker session proves that there was no takeover. A lost resolver lock is reacquired.
func (r *Resource[S]) Confirm(ctx context.Context, f txn.Fence) error {
	if err := r.Admit(f, 0); err != nil {
		return err
	}
	return r.resolverLocks.withLock(ctx, f, func(t *Right[S]) error {
		return r.useAsWorker(ctx, t, func(s S) error { return r.Dialect.Ping(ctx, s) })
	})
}

// Release implements participant.Releaser. Any pooled session may hold the log's worker lock.
func (r *Resource[S]) Release(log txn.LogID) {
	r.resolverLocks.mu.Lock()
	have := r.resolverLocks.held[log]
	r.resolverLocks.mu.Unlock()
	if have != nil {
		r.resolverLocks.releaseLock(have)
		r.pool.recycleAll()
	}
}

// Reconnect reacquires a lost resolver lock, if this process has requested the lock before. That
// makes the log visible to other coordinators, and lets an idle coordinator detect a newer epoch.
// The only error returned is participant.ErrFenced. After other failures the next listing retries.
func (r *Resource[S]) Reconnect(ctx context.Context, f txn.Fence) error {
	r.resolverLocks.mu.Lock()
	hasAsked := r.resolverLocks.acquiring[f.Log] != nil
	r.resolverLocks.mu.Unlock()
	if !hasAsked {
		return nil
	}
	if err := r.Confirm(ctx, f); errors.Is(err, participant.ErrFenced) {
		return err
	}
	return nil
}

// Number returns the number of the log's resolver lock. It returns zero if this process does not
// hold the lock at the fence's epoch, or if the database does not support the number.
func (r *Resource[S]) Number(f txn.Fence) uint64 {
	if have := r.HeldLock(f); have != nil {
		return have.Number
	}
	return 0
}

// HeldLock returns the log's resolver lock if this process took it at the fence's epoch, or nil.
func (r *Resource[S]) HeldLock(f txn.Fence) *Right[S] { return r.resolverLocks.heldLock(f) }

// ReplaceLock is [Resource.Reconnect] for a lock whose control session has ended. After a failure,
// old stays in use, so its worker sessions can still finish branches at a full server.
func (r *Resource[S]) ReplaceLock(ctx context.Context, f txn.Fence, old *Right[S]) error {
	switch err := r.resolverLocks.replaceLock(ctx, f, old); {
	case err == nil:
		return r.Reconnect(ctx, f) // Taking the lock has terminated the worker sessions.
	case errors.Is(err, participant.ErrFenced):
		return err
	}
	return nil
}

// Holds reports whether this process holds the log's resolver lock.
func (r *Resource[S]) Holds(log txn.LogID) bool {
	r.resolverLocks.mu.Lock()
	defer r.resolverLocks.mu.Unlock()
	return r.resolverLocks.held[log] != nil
}

// Use runs query on a pooled session. query must be idempotent: if the connection breaks, it is
// retried once on a new connection. An idle connection may have been dead since the last restart of
// the database.
func (r *Resource[S]) Use(ctx context.Context, query func(S) error) error {
	return r.pool.useSession(ctx, growAtOnce, r.withReset(ctx, query))
}

// Poll is [Resource.Use] for periodic queries. It waits briefly for a busy session before it opens
// another connection.
func (r *Resource[S]) Poll(ctx context.Context, query func(S) error) error {
	return r.pool.useSession(ctx, growLate, r.withReset(ctx, query))
}

// Borrow is like [Resource.Poll], but returns [ErrNoSession] instead of opening a connection.
func (r *Resource[S]) Borrow(ctx context.Context, query func(S) error) error {
	return r.pool.useSession(ctx, growNever, r.withReset(ctx, query))
}

// withReset returns a function that calls Dialect.Reset and then query.
func (r *Resource[S]) withReset(ctx context.Context, query func(S) error) func(S) error {
	if r.Dialect.Reset == nil {
		return query
	}
	return func(s S) error {
		if err := r.Dialect.Reset(ctx, s); err != nil {
			return err
		}
		return query(s)
	}
}

func (p *pool[S]) useSession(ctx context.Context, g growth, query func(S) error) error {
	for isRetry := false; ; isRetry = true {
		s, err := p.acquire(ctx, g)
		if err != nil {
			return err
		}
		err = query(s)
		lost := s.Lost(err)
		p.release(s, lost)
		if err == nil || !lost || isRetry || ctx.Err() != nil {
			return err
		}
	}
}

// Ask checks the fence and calls [Resource.Use] with a query that fills in one finding per branch.
func (r *Resource[S]) Ask(
	ctx context.Context, f txn.Fence, b []participant.Branch,
	query func(S, []participant.Finding) error,
) ([]participant.Finding, error) {
	if err := r.Admit(f, len(b)); err != nil {
		return nil, err
	}
	findings := make([]participant.Finding, len(b))
	if len(b) == 0 {
		return findings, nil
	}
	err := r.Use(ctx, func(s S) error { return query(s, findings) })
	return heldFindings(findings, err)
}

// Vote checks the fence and calls [Resource.Use] with a query that fills in one vote per branch.
func (r *Resource[S]) Vote(
	ctx context.Context, f txn.Fence, b []participant.Branch,
	query func(S, []participant.Vote) error,
) ([]participant.Vote, error) {
	if err := r.Admit(f, len(b)); err != nil {
		return nil, err
	}
	votes := make([]participant.Vote, len(b))
	if len(b) == 0 {
		return votes, nil
	}
	err := r.Use(ctx, func(s S) error { return query(s, votes) })
	if held, ok := errors.AsType[*heldError](err); ok {
		for i := range votes {
			votes[i] = participant.Vote{Reason: held.Error()}
		}
		return votes, nil
	}
	if err != nil {
		return nil, err
	}
	return votes, nil
}

// Names returns the names of the branches.
func Names(b []participant.Branch) []txn.Name {
	names := make([]txn.Name, len(b))
	for i := range b {
		names[i] = b[i].Name
	}
	return names
}
