package coordinator

import (
	"context"
	"fmt"

	"github.com/gavel-tx/gavel/coordinator/internal/isolation"
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// startIsolation starts the service for snapshots and serializable transactions. It stops with ctx.
func (c *Coordinator) startIsolation(ctx context.Context) {
	c.isolation = isolation.New(ctx, isolation.Config{Checker: c, Resource: c.registry.managerOf,
		Query: func(ctx context.Context, f func(*protocol.Machine)) error {
			_, err := queryMachine(ctx, c, func(m *protocol.Machine) any { f(m); return nil })
			return err
		}})
	c.wg.Go(c.isolation.Wait)
}

// requestCommit validates the votes of a serializable transaction, and requests the decision.
func (c *Coordinator) requestCommit(
	ctx context.Context, r txn.CommitRequest,
) (protocol.Reply, error) {
	r, posted, err := c.isolation.AdmitCommit(ctx, r)
	if err != nil {
		return protocol.Reply{}, wrapUnknown(err)
	}
	return c.requestAndNotify(ctx, protocol.Commit{Request: r}, posted)
}

// OpenSnapshots opens consistent snapshots of PostgreSQL databases, for the caller's sessions to
// import. Concurrent callers share the snapshots. Get the connections first, import at once, and
// then call [Coordinator.ReleaseSnapshots]. Nothing is durable.
//
// For errors, see [Coordinator.StartRead]. Retry after READ_EXPIRED or RESOURCE_UNAVAILABLE.
// INVALID_ARGUMENT also means that a resource cannot export snapshots.
func (c *Coordinator) OpenSnapshots(
	ctx context.Context, r txn.SnapshotRequest,
) (txn.SnapshotLease, error) {
	if err := validateResources("resources", r.Resources); err != nil {
		return txn.SnapshotLease{}, err
	}
	if err := c.checkConfigured(ctx, r.Resources); err != nil {
		return txn.SnapshotLease{}, err
	}
	lease, err := c.isolation.OpenSnapshots(ctx, r)
	return lease, wrapUnknown(err)
}

// ReleaseSnapshots ends a lease, and ignores an unknown lease. Sessions that have imported the
// snapshots keep them.
func (c *Coordinator) ReleaseSnapshots(_ context.Context, lease string) {
	c.isolation.ReleaseSnapshots(lease)
}

// ValidateBranch lets a serializable transaction at one database commit without PREPARE. mark is
// the result of gavel.insert_mark(true) after the transaction's last read. If the error is nil, the
// caller may send COMMIT, which fails with SQLSTATE 40001 after a conflict. Nothing is durable.
//
// With an empty mark, it checks only that the coordinator can validate branches at the resource.
// For errors, see [Coordinator.StartRead].
func (c *Coordinator) ValidateBranch(ctx context.Context, resource, mark string) error {
	if err := c.checkConfigured(ctx, []string{resource}); err != nil {
		return err
	}
	return wrapUnknown(c.isolation.ValidateBranch(ctx, resource, mark))
}

// wrapUnknown wraps txn.ErrUnknown around an error that is not a refusal.
func wrapUnknown(err error) error {
	if err == nil || txn.ReasonOf(err) != "" {
		return err
	}
	return fmt.Errorf("%w: %w", txn.ErrUnknown, err)
}
