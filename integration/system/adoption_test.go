//go:build integration || soak

package system

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/base/adoption"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/witness"
	"github.com/gavel-tx/gavel/txn"
)

// adoptCopy adopts a snapshot of the volume.
func (v volume) adoptCopy(t *testing.T) volume {
	t.Helper()
	copied := v.snapshot()
	adopted, err := coordinator.Adopt(copied.Mem, logDir)
	must(t, err)
	return volume{copied.Mem, adopted.New}
}

// dieInPhaseTwo leaves a transfer committed at a, and prepared at b.
func (n *node) dieInPhaseTwo(t *testing.T, a, b *rig.Database) txn.ID {
	t.Helper()
	begun := n.prepareByHand(t, a, b)
	n.kill()
	_, err := connect(t, a.AppURL()).Exec(t.Context(), debitOneSQL)
	must(t, err)
	awaitSessionsEnded(t, begun.ID.Log(), a, b)
	return begun.ID
}

func (n *node) orderCommit(t *testing.T, id txn.ID) {
	t.Helper()
	order := txn.ResolveRequest{ID: id, Commit: true, DryRun: true}
	plan, err := n.Resolve(t.Context(), order)
	must(t, err)
	order.DryRun, order.ETag, order.Reason = false, plan.ETag, "the other branch is committed"
	_, err = n.Resolve(t.Context(), order)
	must(t, err)
}

func TestUndecidedBranchOfAdoptedLogRefusesReads(t *testing.T) {
	t.Parallel()
	r, a, b := newBanksOnOneServer(t)
	v := newVolume(t, r)
	original := startNode(t, r, v.mount)
	adopted := v.adoptCopy(t)
	id := original.dieInPhaseTwo(t, a, b)

	n := startNode(t, r, adopted.mount)
	wantOtherLog(t, n.checkTotal(t), v.log)
	wantOtherLog(t, n.checkTotal(t, client.Strict), v.log)

	// The coordinator has such a session while it finishes another branch of the old log.
	session := connect(t, b.AppURL())
	_, err := session.Exec(t.Context(), fmt.Sprintf("SET application_name = 'gavel/%s/1/x'", v.log))
	must(t, err)
	wantOtherLog(t, n.checkTotal(t), v.log)
	must(t, session.Close(t.Context()))

	n.orderCommit(t, id)
	testmain.Await(t, "a read succeeds", func() bool { return n.checkTotal(t) == nil })
}

func TestRunningOriginalOfAdoptedLogRefusesReads(t *testing.T) {
	t.Parallel()
	r, _, _ := newBanksOnOneServer(t)
	v := newVolume(t, r)
	original := startNode(t, r, v.mount)
	n := startNode(t, r, v.adoptCopy(t).mount)
	wantOtherLog(t, n.checkTotal(t), v.log)
	n.awaitOthers(t, v.log)

	original.kill()
	n.awaitOthers(t)
	must(t, n.checkTotal(t))
}

func TestAdoptionFencesTheOriginalDirectory(t *testing.T) {
	t.Parallel()
	r, _, _ := newBanksOnOneServer(t)
	v, file := newVolume(t, r), witness.In(t.TempDir())
	withWitness := func(cfg *coordinator.Config) { cfg.Witness = file }
	startNode(t, r, v.mount, withWitness).kill()
	startNode(t, r, v.adoptCopy(t).mount, withWitness).kill()

	original, err := coordinator.Open(t.Context(),
		coordinator.Config{Dir: logDir, FS: v.Mem, Witness: file})
	if err == nil {
		t.Fatalf("the original has an owner after the adoption; Close: %v", original.Close())
	}
	if !errors.Is(err, adoption.ErrReplaced) || !strings.Contains(err.Error(), "gavel log stat") {
		t.Errorf("the error does not explain the adoption: %v", err)
	}
}

func TestHolderFromBeforeAdoptionHasLostItsLock(t *testing.T) {
	t.Parallel()
	r, a, _ := newBanksOnOneServer(t)
	v := newVolume(t, r)
	original := startNode(t, r, v.mount)
	adopted := v.adoptCopy(t)
	holder, err := original.app.Lock(t.Context(), "report")
	must(t, err)
	holder.Unlock()
	original.kill()

	n := startNode(t, r, adopted.mount)
	must(t, n.writeLocked(t, "report", a))
	stale := client.WithLockToken(client.WithLockLog(t.Context(), v.log),
		txn.LockToken{Name: "report", Token: holder.Token()})
	err = n.write(stale, a)
	if !errors.Is(err, client.ErrLockLost) || pgbranch.SQLState(err) != txn.LockTakenState {
		t.Errorf("the old holder's write ended with %v, want ErrLockLost and LOCKO", err)
	}
	wantChanges(t, r, 1)
}

// The session that finishes a branch of the old log must not keep that log's lock names in use.
func TestLockNameIsFreeAfterAdoptedBranchesHaveEnded(t *testing.T) {
	t.Parallel()
	r, a, b := newBanksOnOneServer(t)
	v := newVolume(t, r)
	original := startNode(t, r, v.mount)
	adopted := v.adoptCopy(t)
	must(t, original.writeLocked(t, "report", b))
	id := original.dieInPhaseTwo(t, a, b)

	n := startNode(t, r, adopted.mount)
	n.orderCommit(t, id)
	testmain.Await(t, "the new log can use the lock", func() bool {
		return n.writeLocked(t, "report", b) == nil
	})
}
