package sqlresource

import (
	"context"
	"errors"
	"time"

	"github.com/gavel-tx/gavel/internal/base/lockgroup"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// Two resources of one coordinator may lead to the same database. The first resource takes the
// resolver lock, and the second borrows it. The borrower's sessions hold ordinary worker locks, so
// a newer epoch terminates them too.

const (
	// lenderWait limits the wait for resources that are still taking their locks.
	lenderWait         = time.Second
	lenderPollInterval = 10 * time.Millisecond
)

// takeOrBorrowLock stores and returns a resolver lock. The caller holds the log's semaphore.
func (r *Resource[S]) takeOrBorrowLock(ctx context.Context, f txn.Fence) (*Right[S], error) {
	group := lockgroup.FromContext(ctx)
	group.Members.Store(r, nil)
	for member := range group.Members.Range {
		if other, ok := member.(*Resource[S]); ok && other.resolverLocks.isClosed() {
			group.Members.Delete(member)
		}
	}
	group.Acquiring.Add(1)
	lock, err := r.resolverLocks.acquireAndStore(ctx, f)
	group.Acquiring.Add(-1)
	if !errors.Is(err, participant.ErrNotResolver) {
		return lock, err
	}
	for waited := time.Duration(0); ; waited += lenderPollInterval {
		isLast := group.Acquiring.Load() == 0 || waited >= lenderWait
		if lock, err := r.borrowLock(ctx, f, group); lock != nil || err != nil {
			return lock, err
		}
		if isLast || !pause.For(ctx, lenderPollInterval) {
			return nil, err
		}
	}
}

// borrowLock returns nil if no member of the group holds the lock of this database.
func (r *Resource[S]) borrowLock(
	ctx context.Context, f txn.Fence, group *lockgroup.Group,
) (*Right[S], error) {
	own, _ := r.Past.Known()
	for member := range group.Members.Range {
		lender, ok := member.(*Resource[S])
		if !ok || lender == r {
			continue
		}
		held := lender.HeldLock(f)
		if identity, _ := lender.Past.Known(); held == nil || identity != own {
			continue
		}
		lock := *held
		lock.isBorrowed = true
		// A copy of a database has the same identity. Join proves that the lock is held here.
		switch err := r.useAsWorker(ctx, &lock, func(S) error { return nil }); {
		case err == nil:
			return &lock, r.resolverLocks.storeLock(&lock)
		case !errors.Is(err, ErrRightLost):
			return nil, err
		}
	}
	return nil, nil
}
