package postgres

import (
	"context"
	"fmt"
	"sync"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// maxRaised bounds the locks that Fences remembers. Beyond it, it begins again.
const maxRaised = 10_000

// Fences remembers which tokens of locks this process has raised at a database: see
// [pgbranch.Raise]. The zero value is empty.
type Fences struct {
	mu     sync.Mutex
	raised map[string]uint64
}

// Raise is called before a branch begins on s. It sends nothing for tokens that were raised before.
func (f *Fences) Raise(ctx context.Context, s *Session, o pgbranch.BeginOptions) error {
	if o.Fence == nil {
		return nil
	}
	locks := f.missing(o.Fence.Locks)
	if len(locks) == 0 {
		return nil
	}
	s.Watch.Begin()
	err := s.Use(func(pg *pgconn.PgConn) error {
		return pgbranch.Fence{Locks: locks, Log: o.Fence.Log}.Raise(ctx, pg, o.IdleTimeout)
	})
	s.Watch.End()
	if err == nil || o.ReadOnly && pgbranch.ReadOnlyServer(err) {
		// A standby shows older data anyway. After its promotion the check fails, and the next
		// branch raises.
		f.remember(locks)
		return nil
	}
	s.Watch.Note(err)
	if advice := s.Watch.Advise(client.Review{}).Advice; advice != "" {
		err = fmt.Errorf("%w: %s", err, advice)
	}
	return lockLost(err)
}

func (f *Fences) missing(locks []txn.LockToken) (missing []txn.LockToken) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, l := range locks {
		if f.raised[l.Name] != l.Token {
			missing = append(missing, l)
		}
	}
	return missing
}

func (f *Fences) remember(locks []txn.LockToken) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.raised == nil || len(f.raised) >= maxRaised {
		f.raised = map[string]uint64{}
	}
	for _, l := range locks {
		f.raised[l.Name] = l.Token
	}
}

// Explain is called with the error of a branch that did not begin. A failover or a restore may have
// taken a raise back, so the next branch raises again.
func (f *Fences) Explain(err error, o pgbranch.BeginOptions) error {
	if o.Fence == nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, l := range o.Fence.Locks {
		delete(f.raised, l.Name)
	}
	return lockLost(err)
}

func lockLost(err error) error {
	if pgbranch.SQLState(err) == txn.LockLostState {
		return fmt.Errorf("%w: %w", client.ErrLockLost, err)
	}
	return err
}
