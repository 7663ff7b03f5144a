package coordinator

import (
	"context"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/coordinator/core"
	"github.com/gavel-tx/gavel/txn"
)

// AcquireLock acquires a named lock. Callers wait in FIFO order, up to the limit in r. The grant is
// durable when the error is nil. A session or transaction that retries keeps its position in the
// queue, or receives the lock that it already holds.
//
// A *txn.Refusal means that the lock was not granted; LOCK_HELD names the holder. After any other
// error the caller may hold the lock: retry, or call ReleaseLock.
func (c *Coordinator) AcquireLock(ctx context.Context, r txn.LockRequest) (txn.Lock, error) {
	if !c.Reachable() {
		return txn.Lock{}, txn.Refusef(txn.ReasonLogUnreachable, "", "the log does not answer")
	}
	if err := core.RefuseIfMissing(c.log); err != nil {
		return txn.Lock{}, err
	}
	return c.requestLock(ctx, protocol.LockAcquire, r)
}

// RenewLock restarts the lease of a session's lock from the time of the call. LOCK_LOST means that
// the session no longer holds the lock.
func (c *Coordinator) RenewLock(ctx context.Context, r txn.LockRequest) (txn.Lock, error) {
	return c.requestLock(ctx, protocol.LockRenew, r)
}

// ReleaseLock releases a session's lock to the next waiter. A caller that does not know whether it
// holds the lock omits r.Token, which also cancels the session's wait. The release is durable when
// the error is nil. Releasing a lock that the session does not hold has no effect.
func (c *Coordinator) ReleaseLock(ctx context.Context, r txn.LockRequest) error {
	_, err := c.requestLock(ctx, protocol.LockRelease, r)
	return err
}

func (c *Coordinator) requestLock(
	ctx context.Context, act protocol.LockAct, r txn.LockRequest,
) (txn.Lock, error) {
	rep, err := c.request(ctx, protocol.LockCall{Act: act, Request: r,
		Principal: CallerOf(ctx).Name})
	c.observeAnyRefusal(err)
	if err != nil || rep.Lock == nil {
		return txn.Lock{}, err
	}
	return *rep.Lock, nil
}

// Locks returns up to limit held locks, ordered by name. It selects names that start with prefix
// and sort later than after. A [Caller] sees only locks of clients whose transactions it may read.
func (c *Coordinator) Locks(
	ctx context.Context, prefix, after string, limit int,
) ([]txn.Lock, error) {
	caller := CallerOf(ctx)
	return queryMachine(ctx, c, func(m *protocol.Machine) []txn.Lock {
		return m.Locks(prefix, after, limit, func(principal string) bool {
			return caller.isAllowed(principal, ActRead)
		})
	})
}

// LockQueues returns held locks with their waiters, ordered by name. A [Caller] sees only the
// holders and waiters of clients whose transactions it may read.
func (c *Coordinator) LockQueues(
	ctx context.Context, r txn.LockQueueRequest,
) ([]txn.LockQueue, error) {
	if r.Limit < 1 || r.Limit > txn.MaxListLimit {
		return nil, txn.Refusef(txn.ReasonInvalid, "limit", "must be between 1 and %d (got %d)",
			txn.MaxListLimit, r.Limit)
	}
	caller := CallerOf(ctx)
	canRead := func(principal string) bool { return caller.isAllowed(principal, ActRead) }
	return queryMachine(ctx, c, func(m *protocol.Machine) []txn.LockQueue {
		return m.LockQueues(r, canRead)
	})
}

// CountLocks returns how many named locks are held, and how many calls wait for one.
func (c *Coordinator) CountLocks(ctx context.Context) (held, waiting int, err error) {
	n, err := queryMachine(ctx, c, func(m *protocol.Machine) [2]int {
		held, waiting := m.CountLocks()
		return [2]int{held, waiting}
	})
	return n[0], n[1], err
}
