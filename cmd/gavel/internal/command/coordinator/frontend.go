package coordinator

import (
	"cmp"
	"context"
	"iter"
	"net/http"
	"sync/atomic"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/serve"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/node"
	"github.com/gavel-tx/gavel/participant/witness"
	"github.com/gavel-tx/gavel/txn"
)

// frontend is the coordinator that clients of this process meet. While another process owns the
// log, it refuses every request.
type frontend struct {
	active atomic.Pointer[node.Owner]
	// ownerAddr is the address of the owner of the log, if that is another process.
	ownerAddr atomic.Pointer[string]
	// openErr says why the log of this process cannot be opened, if it only serves to say so.
	openErr *exit.Error
	added   addedResources
	// witnesses are those of a shared log, and nil for a directory.
	witnesses *witness.Group
	// logChecks looks at the log of the coordinator.
	logChecks func(context.Context, *node.Owner) []serve.Check
}

var _ node.Backend = (*frontend)(nil)

// describeOwner returns the address of the owner elsewhere, for messages.
func (f *frontend) describeOwner() string {
	if addr := f.ownerAddr.Load(); addr != nil {
		return cmp.Or(*addr, "not known yet")
	}
	return "not known yet"
}

func (f *frontend) unavailableError() error {
	if f.openErr != nil {
		return txn.Refusef(txn.ReasonFailed, "", "the coordinator cannot start: %s",
			f.openErr.What)
	}
	return txn.Refusef(txn.ReasonStandby, "", "this coordinator is a standby; the owner of the "+
		"log is %s", f.describeOwner())
}

func (f *frontend) isOwner() bool { return f.active.Load() != nil }

// disconnectAtStandby makes a standby close the connection after its refusal. A TCP load balancer
// leads only new connections to the owner.
func (f *frontend) disconnectAtStandby(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !f.isOwner() {
			w.Header().Set("Connection", "close")
		}
		next.ServeHTTP(w, r)
	})
}

// callActive asks the coordinator of this process, if it owns the log.
func callActive[T any](f *frontend, call func(*node.Owner) (T, error)) (T, error) {
	if c := f.active.Load(); c != nil {
		return call(c)
	}
	var none T
	return none, f.unavailableError()
}

// Begin implements server.Coordinator.
func (f *frontend) Begin(ctx context.Context, r txn.BeginRequest) (txn.Begun, error) {
	return callActive(f, func(c *node.Owner) (txn.Begun, error) {
		return c.Begin(ctx, r)
	})
}

// Commit implements server.Coordinator.
func (f *frontend) Commit(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
	return callActive(f, func(c *node.Owner) (txn.Result, error) {
		return c.Commit(ctx, r)
	})
}

// Rollback implements server.Coordinator.
func (f *frontend) Rollback(ctx context.Context, id txn.ID, reason string) (txn.Result, error) {
	return callActive(f, func(c *node.Owner) (txn.Result, error) {
		return c.Rollback(ctx, id, reason)
	})
}

// Unused lets a server end transactions that were begun ahead.
func (f *frontend) Unused(ctx context.Context, id txn.ID) (txn.Result, error) {
	return callActive(f, func(c *node.Owner) (txn.Result, error) {
		return c.Unused(ctx, id)
	})
}

// Outcome implements server.Coordinator.
func (f *frontend) Outcome(ctx context.Context, id txn.ID) (txn.Result, error) {
	return callActive(f, func(c *node.Owner) (txn.Result, error) {
		return c.Outcome(ctx, id)
	})
}

// AwaitDeadlock lets a server find deadlocks.
func (f *frontend) AwaitDeadlock(ctx context.Context, w txn.LockWait) (*txn.Deadlock, error) {
	return callActive(f, func(c *node.Owner) (*txn.Deadlock, error) {
		return c.AwaitDeadlock(ctx, w)
	})
}

// AwaitCommits lets a server answer barriers.
func (f *frontend) AwaitCommits(ctx context.Context, b txn.Barrier) error {
	_, err := callActive(f, func(c *node.Owner) (struct{}, error) {
		return struct{}{}, c.AwaitCommits(ctx, b)
	})
	return err
}

// ReportFailures lets a server count the failures of clients.
func (f *frontend) ReportFailures(ctx context.Context, r txn.FailureReport) error {
	_, err := callActive(f, func(c *node.Owner) (struct{}, error) {
		return struct{}{}, c.ReportFailures(ctx, r)
	})
	return err
}

// TrackClient lets a server detect dead clients.
func (f *frontend) TrackClient(client string) (func(isBroken bool), error) {
	return callActive(f, func(c *node.Owner) (func(bool), error) { return c.TrackClient(client) })
}

// StartRead lets a server begin reads of several databases.
func (f *frontend) StartRead(ctx context.Context, r txn.ReadStart) (string, error) {
	return callActive(f, func(c *node.Owner) (string, error) {
		return c.StartRead(ctx, r)
	})
}

// CheckRead lets a server compare the snapshots of a read.
func (f *frontend) CheckRead(ctx context.Context, r txn.ReadCheck) ([]string, error) {
	return callActive(f, func(c *node.Owner) ([]string, error) {
		return c.CheckRead(ctx, r)
	})
}

// StartHold lets a server delay commits for a restore point.
func (f *frontend) StartHold(ctx context.Context, databases []txn.Snapshot) (string, error) {
	return callActive(f, func(c *node.Owner) (string, error) { return c.StartHold(ctx, databases) })
}

// ConfirmHold lets a server confirm a restore point.
func (f *frontend) ConfirmHold(ctx context.Context, token string) (txn.LogID, error) {
	return callActive(f, func(c *node.Owner) (txn.LogID, error) {
		return c.ConfirmHold(ctx, token)
	})
}

// OpenSnapshots lets a server export snapshots.
func (f *frontend) OpenSnapshots(
	ctx context.Context, r txn.SnapshotRequest,
) (txn.SnapshotLease, error) {
	return callActive(f, func(c *node.Owner) (txn.SnapshotLease, error) {
		return c.OpenSnapshots(ctx, r)
	})
}

// ReleaseSnapshots lets a server end a lease. A standby has no leases.
func (f *frontend) ReleaseSnapshots(ctx context.Context, lease string) {
	if c := f.active.Load(); c != nil {
		c.ReleaseSnapshots(ctx, lease)
	}
}

// ValidateBranch lets a server validate serializable transactions at one database.
func (f *frontend) ValidateBranch(ctx context.Context, resource, mark string) error {
	_, err := callActive(f, func(c *node.Owner) (struct{}, error) {
		return struct{}{}, c.ValidateBranch(ctx, resource, mark)
	})
	return err
}

// Details tells a server what operators want to know about a transaction.
func (f *frontend) Details(ctx context.Context, id txn.ID) (txn.Details, error) {
	return callActive(f, func(c *node.Owner) (txn.Details, error) {
		return c.Details(ctx, id)
	})
}

// Watch lets a server follow transactions.
func (f *frontend) Watch(
	ctx context.Context, r txn.ListRequest, token string,
) iter.Seq2[txn.Events, error] {
	if c := f.active.Load(); c != nil {
		return c.Watch(ctx, r, token)
	}
	return func(yield func(txn.Events, error) bool) { yield(txn.Events{}, f.unavailableError()) }
}

// List implements server.Coordinator.
func (f *frontend) List(ctx context.Context, r txn.ListRequest) ([]txn.Result, error) {
	return callActive(f, func(c *node.Owner) ([]txn.Result, error) {
		return c.List(ctx, r)
	})
}

// Forget implements server.Operated.
func (f *frontend) Forget(ctx context.Context, r txn.ForgetRequest) (txn.Result, error) {
	return callActive(f, func(c *node.Owner) (txn.Result, error) {
		return c.Forget(ctx, r)
	})
}

// Retry implements server.Operated.
func (f *frontend) Retry(ctx context.Context, id txn.ID) (txn.Result, error) {
	return callActive(f, func(c *node.Owner) (txn.Result, error) {
		return c.Retry(ctx, id)
	})
}

// Resolve implements server.Operated.
func (f *frontend) Resolve(ctx context.Context, r txn.ResolveRequest) (txn.Resolution, error) {
	return callActive(f, func(c *node.Owner) (txn.Resolution, error) {
		return c.Resolve(ctx, r)
	})
}

// AuditEntries implements server.Audited.
func (f *frontend) AuditEntries(ctx context.Context, r txn.AuditRequest) ([]txn.AuditEntry, error) {
	return callActive(f, func(c *node.Owner) ([]txn.AuditEntry, error) {
		return c.AuditEntries(ctx, r)
	})
}

// Notices tells a server what else waits for an operator: first the faults of the log.
func (f *frontend) Notices(ctx context.Context) ([]string, error) {
	return callActive(f, func(c *node.Owner) (all []string, err error) {
		for _, check := range f.logChecks(ctx, c) {
			if !check.OK {
				all = append(all, check.Name+": "+check.Detail)
			}
		}
		others, err := c.Notices(ctx)
		return append(all, others...), err
	})
}

// Epoch is that of the coordinator, or 0 at a standby.
func (f *frontend) Epoch() txn.Epoch {
	if c := f.active.Load(); c != nil {
		return c.Epoch()
	}
	return 0
}

// Prepared tells the console what is prepared at each resource.
func (f *frontend) Prepared(ctx context.Context, limit int) ([]coordinator.Prepared, error) {
	return callActive(f, func(c *node.Owner) ([]coordinator.Prepared, error) {
		return c.Prepared(ctx, limit)
	})
}

// AcquireLock implements server.Locker.
func (f *frontend) AcquireLock(ctx context.Context, r txn.LockRequest) (txn.Lock, error) {
	return callActive(f, func(c *node.Owner) (txn.Lock, error) {
		return c.AcquireLock(ctx, r)
	})
}

// RenewLock implements server.Locker.
func (f *frontend) RenewLock(ctx context.Context, r txn.LockRequest) (txn.Lock, error) {
	return callActive(f, func(c *node.Owner) (txn.Lock, error) {
		return c.RenewLock(ctx, r)
	})
}

// ReleaseLock implements server.Locker.
func (f *frontend) ReleaseLock(ctx context.Context, r txn.LockRequest) error {
	_, err := callActive(f, func(c *node.Owner) (none struct{}, err error) {
		return none, c.ReleaseLock(ctx, r)
	})
	return err
}

// Locks implements server.Locker.
func (f *frontend) Locks(
	ctx context.Context, prefix, after string, limit int,
) ([]txn.Lock, error) {
	return callActive(f, func(c *node.Owner) ([]txn.Lock, error) {
		return c.Locks(ctx, prefix, after, limit)
	})
}

// LockQueues implements console.Locks.
func (f *frontend) LockQueues(
	ctx context.Context, r txn.LockQueueRequest,
) ([]txn.LockQueue, error) {
	return callActive(f, func(c *node.Owner) ([]txn.LockQueue, error) {
		return c.LockQueues(ctx, r)
	})
}

// CountLocks implements console.Locks.
func (f *frontend) CountLocks(ctx context.Context) (held, waiting int, err error) {
	if c := f.active.Load(); c != nil {
		return c.CountLocks(ctx)
	}
	return 0, 0, f.unavailableError()
}
