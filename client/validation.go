package client

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// Isolator is implemented by Deciders that open snapshots and validate serializable transactions.
// Without it, the client opens its own snapshots and uses watchers, and has no serializable
// [Client.ReadTx]. The methods make nothing durable.
type Isolator interface {
	// OpenSnapshots returns a lease on consistent snapshots.
	OpenSnapshots(ctx context.Context, r txn.SnapshotRequest) (txn.SnapshotLease, error)
	// ReleaseSnapshots tries to end a lease. A lease also expires.
	ReleaseSnapshots(ctx context.Context, lease string)
	// ValidateBranch returns nil if the unprepared branch with this mark may send COMMIT. With an
	// empty mark, it returns nil if the resource is set up for marks.
	ValidateBranch(ctx context.Context, resource, mark string) error
}

const (
	// fallbackTimeout limits a call of an Isolator if the client can also do the work itself.
	fallbackTimeout = 2 * time.Second
	// probeInterval is how long the client remembers what the coordinator supports.
	probeInterval = 10 * time.Second
)

// markSupport caches whether the coordinator can validate at one resource. A wrong value can fail
// a transaction, but cannot break the serial order.
type markSupport struct {
	isUsable   atomic.Bool
	hasWarned  atomic.Bool
	firstProbe sync.Once
	// mu guards probedAt, and is held during a probe.
	mu       sync.Mutex
	probedAt time.Time
}

func (c *Client) markSupportAt(resource string) *markSupport {
	s, _ := c.markSupport.LoadOrStore(resource, &markSupport{})
	return s.(*markSupport)
}

// canUseMarks probes a resource, and reports whether its branch can expect to use a mark. All
// callers wait for the first probe, and one caller waits for each later probe.
func (c *Client) canUseMarks(ctx context.Context, resource string) bool {
	if _, ok := c.decider.(Isolator); !ok {
		return false
	}
	s := c.markSupportAt(resource)
	probe := func() {
		if !s.mu.TryLock() {
			return
		}
		defer s.mu.Unlock()
		if time.Since(s.probedAt) >= probeInterval {
			if c.validateBranch(ctx, resource, "") == nil {
				s.isUsable.Store(true)
				s.hasWarned.Store(false)
			}
			if ctx.Err() == nil {
				s.probedAt = time.Now()
			}
		}
	}
	s.firstProbe.Do(probe)
	probe()
	// One resource without marks makes all branches of its transactions use watchers.
	for _, other := range c.markSupport.Range {
		if !other.(*markSupport).isUsable.Load() {
			return false
		}
	}
	return true
}

// validateBranch calls the Isolator. After a failure, branches use watchers until the next probe.
// A transaction at one database therefore commits while the coordinator is down.
func (c *Client) validateBranch(ctx context.Context, resource, mark string) error {
	limit := fallbackTimeout
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/2)
	}
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := c.decider.(Isolator).ValidateBranch(limited, resource, mark)
	// A caller that is cancelled or short of time proves nothing about the coordinator.
	if err != nil && ctx.Err() == nil && limit >= fallbackTimeout/10 {
		s := c.markSupportAt(resource)
		if s.isUsable.Store(false); !s.hasWarned.Swap(true) {
			slog.WarnContext(ctx, "gavel: serializable transactions use watchers, which cause "+
				"more conflicts and need more connections", "resource", resource, "cause", err)
		}
	}
	return err
}

// chooseValidation lets the branches use marks if possible. Otherwise they use watchers.
func (t *transaction) chooseValidation(entries []*branchEntry, willPrepare bool) {
	usesMarks := !slices.ContainsFunc(entries, func(e *branchEntry) bool {
		return !t.client.markSupportAt(e.resource).isUsable.Load()
	})
	for _, e := range entries {
		var validate func(context.Context, string) error
		if usesMarks {
			validate = func(ctx context.Context, mark string) error {
				return t.client.validateBranch(ctx, e.resource, mark)
			}
		}
		e.branch.(watchedBranch).SetValidation(!willPrepare, validate)
	}
}

// findStaleRead returns a conflict if the function of a serializable transaction may have failed
// because it saw half of another transaction. A failed check leaves the function's error in place.
func (t *transaction) findStaleRead(
	ctx context.Context, entries []*branchEntry, fnErr error,
) *AbortedError {
	if !t.settings.isValidated() || t.settings.global.hasSnapshots() || len(entries) < 2 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, gracePeriod)
	defer cancel()
	t.chooseValidation(entries, false)
	voters := newVoters(entries)
	runParallel(voters, func(v *voter) { v.err = v.branch.(watchedBranch).CheckReads(ctx) })
	for _, v := range voters {
		if sqlState(v.err) == txn.SerializationFailure {
			reason := fmt.Sprintf("the function has read outdated data, and returned: %v", fnErr)
			return newBranchAbort(v.resource, reason, txn.SerializationFailure, v.err)
		}
	}
	return nil
}
