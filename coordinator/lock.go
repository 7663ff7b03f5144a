package coordinator

import (
	"context"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// AcquireLock waits for a named lock, in the order of the calls, for as long as r says. The grant
// is durable when it returns nil. A session or transaction that calls again keeps its place in the
// queue, or gets the lock that it holds. A *txn.Refusal says why there is no lock: LOCK_HELD
// names its holder. After any other error the caller may have the lock: call again, or ReleaseLock.
func (c *Coordinator) AcquireLock(ctx context.Context, r txn.LockRequest) (txn.Lock, error) {
	if !c.Reachable() {
		return txn.Lock{}, txn.Refusef(txn.ReasonLogUnreachable, "", "the log does not answer")
	}
	return c.requestLock(ctx, protocol.LockAcquire, r)
}

// RenewLock starts the lease of a session's lock again, from the moment of the call. LOCK_LOST says
// that the session does not hold it any longer.
func (c *Coordinator) RenewLock(ctx context.Context, r txn.LockRequest) (txn.Lock, error) {
	return c.requestLock(ctx, protocol.LockRenew, r)
}

// ReleaseLock gives a session's lock to the next in the queue. Without r.Token it ends what the
// session has or waits for, for callers that do not know whether they have the lock. The release is
// durable when it returns nil, and changes nothing if the session does not hold the lock.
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

// Locks returns up to limit locks that are held, by name, of those whose names begin with prefix
// and follow after. Where clients are separated, each sees the locks of those whose transactions it
// may read.
func (c *Coordinator) Locks(
	ctx context.Context, prefix, after string, limit int,
) ([]txn.Lock, error) {
	caller := CallerOf(ctx)
	return queryMachine(ctx, c, func(m *protocol.Machine) []txn.Lock {
		return m.Locks(prefix, after, limit, func(principal string) bool {
			return caller.can(principal, ActRead)
		})
	})
}

// LockQueues returns locks that are held, by name, with the callers that wait for them. Where
// clients are separated, each sees the holders and waiters of those whose transactions it may read.
func (c *Coordinator) LockQueues(
	ctx context.Context, r txn.LockQueueRequest,
) ([]txn.LockQueue, error) {
	if r.Limit < 1 || r.Limit > txn.MaxListLimit {
		return nil, txn.Refusef(txn.ReasonInvalid, "limit", "must be between 1 and %d (got %d)",
			txn.MaxListLimit, r.Limit)
	}
	caller := CallerOf(ctx)
	canRead := func(principal string) bool { return caller.can(principal, ActRead) }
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
