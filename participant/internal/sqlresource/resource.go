// Package sqlresource is the part of a participant.Resource that is the same for PostgreSQL and
// MariaDB: a pool of sessions, the fences of calls, the right to finish branches, and the way in
// which a call of Commit or Rollback finds its sessions. Adapters supply a [Dialect].
//
// # One process finishes the branches of a log
//
// A process holds the [Right] to finish the branches of one log by a lock in the database, as long
// as the right's control session lives. Each session that finishes branches joins the right's crew
// first. A process with a higher epoch takes the right over, and then ends all sessions of the old
// crew. So no statement of the old process can follow the first one of the new process.
package sqlresource

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/fence"
	"github.com/gavel-tx/gavel/txn"
)

// The limits of a resource.
const (
	// MaxConns bounds the connections of one resource, without those that hold rights.
	MaxConns = 64
	// MaxLogs bounds the logs whose branches one resource finishes, each with a connection.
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
	// ErrRightLost is returned by Dialect.Join if this process no longer holds the right: its
	// control session ended, and another process may hold the right now.
	ErrRightLost = errors.New("participant: the right to finish branches was lost")
)

// Dialect is what differs between databases.
type Dialect[S Session] struct {
	// Name begins the errors of the adapter.
	Name string
	// Connect opens a session for the pool, at the right server.
	Connect func(ctx context.Context) (S, error)
	// Take opens the control session of a right, and takes the right over from lower epochs. It
	// returns when the sessions of the old crew have ended. Instance tells this process from
	// another one of the same epoch: after a broken connection, a process may find that its own
	// former session still holds the lock. The error is participant.ErrFenced,
	// participant.ErrNotResolver, or of the connection. If it comes with a right, the caller
	// discards the control session, and need not wait for a broken network.
	Take func(ctx context.Context, f txn.Fence, instance string) (*Right[S], error)
	// Join makes a session a member of the right's crew, unless it is one. It must take the crew's
	// lock first and look at the right second: a takeover that it does not see comes later, finds
	// the lock, and ends the session. The error is [ErrRightLost] or of the connection.
	Join func(ctx context.Context, r *Right[S], s S) error
	// Ping makes one round trip to the server.
	Ping func(ctx context.Context, s S) error
}

// Resource is one database, behind the adapter that embeds it.
type Resource[S Session] struct {
	Dialect Dialect[S]
	Past    Past
	pool    *pool[S]
	rights  rights[S]
	conns   int

	mu     sync.Mutex
	fences map[txn.LogID]txn.Fence
}

// New makes a resource with at most conns connections, beside those that hold rights. It does not
// connect.
func New[S Session](d Dialect[S], conns int) *Resource[S] {
	p := newPool(d.Name, conns, d.Connect)
	return &Resource[S]{Dialect: d, pool: p, conns: conns,
		rights: rights[S]{name: d.Name, instance: rand.Text()[:8], take: d.Take,
			discard: p.discard, held: map[txn.LogID]*Right[S]{},
			taking: map[txn.LogID]chan struct{}{}},
		fences: map[txn.LogID]txn.Fence{}}
}

// Expect makes identity the registered one and position the highest ever seen. All connections are
// replaced, and compared with both.
func (r *Resource[S]) Expect(identity txn.Identity, position txn.Position) {
	r.Past.reset(identity, position)
	r.pool.retire()
	r.rights.dropAll()
}

// Close gives up all rights, closes all connections and waits until they have ended.
func (r *Resource[S]) Close() {
	r.rights.close()
	r.pool.close()
}

// Admit checks the fence of a call and the number of its branches. The fences are kept in memory.
// The database has the memory that processes share, and a sidecar keeps a durable one. The zero
// fence, that of a mere look, is no log's.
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

// Hello takes the right to finish branches, and returns when the sessions of older epochs have
// ended.
func (r *Resource[S]) Hello(ctx context.Context, f txn.Fence) error {
	if err := r.Admit(f, 0); err != nil {
		return err
	}
	_, err := r.rights.get(ctx, f)
	return err
}

// Confirm implements participant.Confirmer. A newer epoch ends the whole crew before it acts, so an
// answer on a session of the crew is the proof. If the right was lost, Confirm takes it again.
func (r *Resource[S]) Confirm(ctx context.Context, f txn.Fence) error {
	if err := r.Admit(f, 0); err != nil {
		return err
	}
	return r.Act(ctx, f, func(s S) error { return r.Dialect.Ping(ctx, s) })
}

// Release implements participant.Releaser. Any session of the pool may be of the log's crew.
func (r *Resource[S]) Release(log txn.LogID) {
	r.rights.mu.Lock()
	have := r.rights.held[log]
	r.rights.mu.Unlock()
	if have != nil {
		r.rights.drop(have)
		r.pool.retire()
	}
}

// Reconnect takes a right again whose sessions have ended, if this process has ever asked for it.
// Other logs then see this one, and an idle coordinator learns of a newer epoch: the only error is
// participant.ErrFenced. After any other failure the next listing tries again.
func (r *Resource[S]) Reconnect(ctx context.Context, f txn.Fence) error {
	r.rights.mu.Lock()
	hasAsked := r.rights.taking[f.Log] != nil
	r.rights.mu.Unlock()
	if !hasAsked {
		return nil
	}
	if err := r.Confirm(ctx, f); errors.Is(err, participant.ErrFenced) {
		return err
	}
	return nil
}

// Number is that of the right to finish branches of the fence's log, if this process holds it at
// the fence's epoch and the database can show it, or zero.
func (r *Resource[S]) Number(f txn.Fence) uint64 { return r.rights.number(f) }

// Holds reports whether this process has the right to finish branches of a log.
func (r *Resource[S]) Holds(log txn.LogID) bool {
	r.rights.mu.Lock()
	defer r.rights.mu.Unlock()
	return r.rights.held[log] != nil
}

// Use runs questions on one session. They change nothing, or have the same effect when they are
// asked twice: if the connection broke they are asked once more on a new one, because an idle
// connection may have been dead since the last restart of the database.
func (r *Resource[S]) Use(ctx context.Context, questions func(S) error) error {
	for again := false; ; again = true {
		s, err := r.pool.acquire(ctx)
		if err != nil {
			return err
		}
		err = questions(s)
		lost := s.Lost(err)
		r.pool.release(s)
		if err == nil || !lost || again || ctx.Err() != nil {
			return err
		}
	}
}

// Ask is [Resource.Use] for questions about branches, which complete the findings.
func (r *Resource[S]) Ask(
	ctx context.Context, f txn.Fence, b []participant.Branch,
	questions func(S, []participant.Finding) error,
) ([]participant.Finding, error) {
	if err := r.Admit(f, len(b)); err != nil {
		return nil, err
	}
	findings := make([]participant.Finding, len(b))
	if len(b) == 0 {
		return findings, nil
	}
	err := r.Use(ctx, func(s S) error { return questions(s, findings) })
	return heldFindings(findings, err)
}

// Vote is [Resource.Use] for the votes of branches.
func (r *Resource[S]) Vote(
	ctx context.Context, f txn.Fence, b []participant.Branch,
	questions func(S, []participant.Vote) error,
) ([]participant.Vote, error) {
	if err := r.Admit(f, len(b)); err != nil {
		return nil, err
	}
	votes := make([]participant.Vote, len(b))
	if len(b) == 0 {
		return votes, nil
	}
	err := r.Use(ctx, func(s S) error { return questions(s, votes) })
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

// Names are those of branches.
func Names(b []participant.Branch) []txn.Name {
	names := make([]txn.Name, len(b))
	for i := range b {
		names[i] = b[i].Name
	}
	return names
}
