package postgres

import (
	"context"
	"fmt"
	"sync"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// maxRaised limits the locks that Fences caches. A full cache is cleared.
const maxRaised = 10_000

// Fences caches the fencing tokens that this process has raised at a database: see
// [pgbranch.Raise]. The zero value is ready to use.
type Fences struct {
	mu     sync.Mutex
	raised map[string]uint64
}

// Raise is called before a branch begins on s. It sends nothing for tokens that were raised before.
func (f *Fences) Raise(ctx context.Context, s *Session, o pgbranch.BeginOptions) error {
	if o.Fence == nil {
		return nil
	}
	locks := f.unraisedTokens(o.Fence.Locks)
	if len(locks) == 0 {
		return nil
	}
	s.Watch.Begin()
	err := s.Use(func(pg *pgconn.PgConn) error {
		return pgbranch.Fence{Locks: locks, Log: o.Fence.Log}.Raise(ctx, pg, o.IdleTimeout)
	})
	s.Watch.End()
	if err == nil || o.ReadOnly && pgbranch.ReadOnlyServer(err) {
		// A standby shows stale data anyway. After its promotion the fence check fails, and the
		// next branch raises the tokens again.
		f.recordRaised(locks)
		return nil
	}
	s.Watch.Note(err)
	if advice := s.Watch.Advise(client.Review{}).Advice; advice != "" {
		err = fmt.Errorf("%w: %s", err, advice)
	}
	return wrapLockLost(err)
}

func (f *Fences) unraisedTokens(locks []txn.LockToken) (missing []txn.LockToken) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, l := range locks {
		if f.raised[l.Name] != l.Token {
			missing = append(missing, l)
		}
	}
	return missing
}

func (f *Fences) recordRaised(locks []txn.LockToken) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.raised == nil || len(f.raised) >= maxRaised {
		f.raised = map[string]uint64{}
	}
	for _, l := range locks {
		f.raised[l.Name] = l.Token
	}
}

// Explain translates the error of a branch that failed to begin, and evicts its tokens. A failover
// or restore may have lost a raised token, so the next branch raises the token again.
func (f *Fences) Explain(err error, o pgbranch.BeginOptions) error {
	if o.Fence == nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, l := range o.Fence.Locks {
		delete(f.raised, l.Name)
	}
	return wrapLockLost(err)
}

func wrapLockLost(err error) error {
	if state := pgbranch.SQLState(err); state == txn.LockLostState || state == txn.LockTakenState {
		return fmt.Errorf("%w: %w", client.ErrLockLost, err)
	}
	return err
}
