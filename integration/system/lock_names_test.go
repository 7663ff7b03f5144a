//go:build integration || soak

package system

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/txn"
)

func (n *node) write(ctx context.Context, at *rig.Database) error {
	return n.app.InTx(ctx, func(ctx context.Context) error {
		_, err := at.Tx.Exec(ctx, creditOneSQL)
		return err
	})
}

// writeLocked writes under a new grant of a lock.
func (n *node) writeLocked(t *testing.T, name string, at *rig.Database) error {
	lock, err := n.app.Lock(t.Context(), name)
	must(t, err)
	defer lock.Unlock()
	return n.write(lock.Context(), at)
}

func TestLockNameBelongsToOneLogAtATime(t *testing.T) {
	t.Parallel()
	r, a, _ := newBanks(t)
	v1, v2 := newVolume(t, r), newVolume(t, r)
	first, second := startNode(t, r, v1.mount), startNode(t, r, v2.mount)
	wantTaken := func(err error, log txn.LogID) {
		t.Helper()
		if pgbranch.SQLState(err) != txn.LockTakenState ||
			!strings.Contains(err.Error(), "log "+log.String()+" uses lock") {
			t.Fatalf("the write ended with %v, want a refusal that names log %s", err, log)
		}
	}
	holder, err := first.app.Lock(t.Context(), "report")
	must(t, err)
	defer holder.Unlock()
	must(t, first.write(holder.Context(), a))
	wantTaken(second.writeLocked(t, "report", a), v1.log)
	wantTaken(second.app.InTx(t.Context(), func(ctx context.Context) error {
		if _, err := second.app.Lock(ctx, "report"); err != nil {
			return err
		}
		_, err := a.Tx.Exec(ctx, creditOneSQL)
		return err
	}), v1.log)
	must(t, first.write(holder.Context(), a))

	must(t, second.writeLocked(t, "export", a))
	wantTaken(first.writeLocked(t, "export", a), v2.log)
	second.kill()
	awaitSessionsEnded(t, v2.log, a)
	must(t, first.writeLocked(t, "export", a))
	wantChanges(t, r, 4)
}

// TestPrunedFenceStillRefusesOldHolders: a lock for each order leaves a row for each.
func TestPrunedFenceStillRefusesOldHolders(t *testing.T) {
	t.Parallel()
	r, a, _ := newBanks(t)
	n := startNode(t, r)
	paused, err := n.app.Lock(t.Context(), "order 1")
	must(t, err)
	paused.Unlock()
	must(t, n.writeLocked(t, "order 1", a))
	must(t, n.writeLocked(t, "order 2", a))
	if deleted := rig.Value[int](t, a, "SELECT gavel.prune_fence('7 days')"); deleted != 0 {
		t.Errorf("%d new rows were deleted", deleted)
	}
	// A negative age leaves room for a server whose clock is slow.
	if deleted := rig.Value[int](t, a, "SELECT gavel.prune_fence('-1 minute')"); deleted != 2 {
		t.Errorf("%d rows were deleted, want 2", deleted)
	}
	stale := client.WithLockToken(t.Context(),
		txn.LockToken{Name: "order 1", Token: paused.Token()})
	if err := n.write(stale, a); !errors.Is(err, client.ErrLockLost) {
		t.Errorf("an old holder wrote with %v after its successor's row was deleted", err)
	}
	must(t, n.writeLocked(t, "order 1", a))
}
