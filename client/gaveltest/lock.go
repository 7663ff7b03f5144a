package gaveltest

import (
	"context"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/txn"
)

var _ client.Locker = (*Gavel)(nil)

// AcquireLock implements client.Locker.
func (g *Gavel) AcquireLock(ctx context.Context, r txn.LockRequest) (txn.Lock, error) {
	return callCoordinator(g, func(c *coordinator.Coordinator) (txn.Lock, error) {
		return c.AcquireLock(ctx, r)
	})
}

// RenewLock implements client.Locker.
func (g *Gavel) RenewLock(ctx context.Context, r txn.LockRequest) (txn.Lock, error) {
	return callCoordinator(g, func(c *coordinator.Coordinator) (txn.Lock, error) {
		return c.RenewLock(ctx, r)
	})
}

// ReleaseLock implements client.Locker.
func (g *Gavel) ReleaseLock(ctx context.Context, r txn.LockRequest) error {
	_, err := callCoordinator(g, func(c *coordinator.Coordinator) (txn.Lock, error) {
		return txn.Lock{}, c.ReleaseLock(ctx, r)
	})
	return err
}
