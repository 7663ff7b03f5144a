package client

import (
	"context"
	"fmt"
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// CommitAwaiter is implemented by Deciders that support read committed across databases: see
// [GlobalIsolation].
type CommitAwaiter interface {
	// AwaitCommits returns nil when the database of a branch has applied every commit that the
	// other branches of the transaction can have seen before the call. It changes nothing durable,
	// and may be retried.
	AwaitCommits(ctx context.Context, b txn.Barrier) error
}

// IsolatedBranch is implemented by branches that call [Barrier.Await] before each statement. Read
// committed across databases is refused for branches that do not implement it.
type IsolatedBranch interface {
	Branch
	// Progress returns a number that grows when a statement ends, and reports whether a statement
	// may still return results or take locks. It may be called concurrently with all other methods,
	// and does not wait for a statement.
	Progress() (statements uint64, isBusy bool)
}

// Barrier makes a branch's statements wait until their database has applied the commits that the
// transaction has seen at other databases. Branch packages get it in [OpenOptions]; applications
// never see it. It is safe for concurrent use.
type Barrier struct {
	t     *transaction
	entry *branchEntry
	// passedAt is the other branches' total Progress when this branch last waited. It is guarded by
	// the transaction's mutex.
	passedAt uint64
}

// Await is called before a statement is sent or queued. It asks the coordinator if another branch
// or process has done work since the last call. After an error the statement must not be sent, and
// the transaction can only roll back. A nil Barrier returns nil.
func (b *Barrier) Await(ctx context.Context) error {
	if b == nil {
		return nil
	}
	progress, isNeeded := b.checkProgress()
	if !isNeeded {
		return nil
	}
	t, resource := b.t, b.entry.resource
	if err := t.awaitCommits(ctx, resource); err != nil {
		err = withResource(resource, markRetryable(explainWait(ctx, "commits at "+resource, err)))
		t.fail(err)
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	b.passedAt = max(b.passedAt, progress)
	return nil
}

// checkProgress sums the progress of the other branches and called processes, and reports whether
// this branch must wait at the barrier again.
func (b *Barrier) checkProgress() (progress uint64, isNeeded bool) {
	t := b.t
	var others []IsolatedBranch
	t.mu.Lock()
	for _, e := range t.mu.entries {
		if other, ok := e.branch.(IsolatedBranch); ok && e != b.entry {
			others = append(others, other)
		}
	}
	progress, isNeeded = t.mu.foreignWork, t.mu.pendingCalls > 0
	passedAt, hasEnded := b.passedAt, t.mu.ended
	t.mu.Unlock()
	for _, other := range others {
		statements, isBusy := other.Progress()
		progress, isNeeded = progress+statements, isNeeded || isBusy
	}
	// If the transaction has ended, the branch refuses the statement.
	return progress, (isNeeded || progress > passedAt) && !hasEnded
}

// awaitCommits waits at the barrier of the branch at resource. With an empty resource, it notifies
// the coordinator that the transaction calls other processes.
func (t *transaction) awaitCommits(ctx context.Context, resource string) error {
	coordinator, ok := t.client.decider.(CommitAwaiter)
	if !ok {
		return fmt.Errorf("%w: GlobalIsolation: the Decider of this Client does not implement "+
			"CommitAwaiter", ErrOption)
	}
	begun, err := t.registrar.wait(ctx)
	if err != nil {
		return err
	}
	b := txn.Barrier{ID: begun.ID}
	if resource != "" {
		i := slices.IndexFunc(begun.Branches, func(e txn.Enlisted) bool {
			return e.Resource == resource
		})
		if i < 0 {
			return fmt.Errorf("the coordinator did not acknowledge the branch at %s", resource)
		}
		b.Branch = begun.Branches[i].Branch
	}
	return coordinator.AwaitCommits(ctx, b)
}

// announceCalls makes the coordinator reject the votes of a called process that uses no barriers.
func (t *transaction) announceCalls(ctx context.Context) error {
	if !t.settings.global.hasBarriers() || t.callsAnnounced.Load() {
		return nil
	}
	err := t.awaitCommits(ctx, "")
	if err == nil {
		t.callsAnnounced.Store(true)
	}
	return err
}

// requireBarrier rolls back and rejects a branch that does not implement IsolatedBranch.
func requireBarrier(ctx context.Context, b Branch, resource string) error {
	if _, ok := b.(IsolatedBranch); ok {
		return nil
	}
	discardBranch(ctx, b)
	return fmt.Errorf("%w: GlobalIsolation: the branch at %s does not implement IsolatedBranch",
		ErrOption, resource)
}
