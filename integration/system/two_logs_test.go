//go:build integration || soak

package system

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

func wantOtherLog(t *testing.T, err error, log txn.LogID) {
	t.Helper()
	if txn.ReasonOf(err) != txn.ReasonOtherLog || !strings.Contains(err.Error(), log.String()) {
		t.Fatalf("the read ended with %v, want a refusal that names log %s", err, log)
	}
}

func (n *node) awaitOthers(t *testing.T, logs ...txn.LogID) {
	t.Helper()
	n.awaitResources(t, "the other logs are known", func(r coordinator.ResourceStatus) bool {
		return slices.Equal(r.OtherLogs, logs)
	})
}

func TestReadsAreRefusedWhileAnotherLogWorks(t *testing.T) {
	t.Parallel()
	r, _, _ := newBanksOnOneServer(t)
	v1, v2 := newVolume(t, r), newVolume(t, r)
	first := startNode(t, r, v1.mount)
	must(t, first.checkTotal(t))

	second := startNode(t, r, v2.mount)
	wantOtherLog(t, first.checkTotal(t), v2.log)
	wantOtherLog(t, second.checkTotal(t, client.Strict), v1.log)
	must(t, first.transfer(t.Context()))
	must(t, second.transfer(t.Context()))
	must(t, first.checkTotal(t, client.ReadCommitted))
	first.awaitOthers(t, v2.log)
	if text := first.Output.String(); !strings.Contains(text, "at a ("+v2.log.String()) {
		t.Errorf("the server log does not name the other log:\n%s", text)
	}

	second.kill()
	first.awaitOthers(t)
	must(t, first.checkTotal(t))
}

func TestLogAtOneOfTheDatabasesDoesNotStopReads(t *testing.T) {
	t.Parallel()
	r := newRig(t, rig.DatabaseConfig{}, rig.DatabaseConfig{}, rig.DatabaseConfig{})
	b, c, v2 := r.Databases[1], r.Databases[2], newVolume(t, r)
	first := startNode(t, r, func(cfg *coordinator.Config) { cfg.Resources = cfg.Resources[:2] })
	second := startNode(t, r, v2.mount,
		func(cfg *coordinator.Config) { cfg.Resources = cfg.Resources[1:] })
	second.prepareByHand(t, c, b)
	must(t, first.checkTotal(t))

	// Without a session, nothing shows where its other branch is.
	second.kill()
	awaitSessionsEnded(t, v2.log, b)
	wantOtherLog(t, first.checkTotal(t), v2.log)
}

// TestLogThatComesAndGoesExpiresARead: no look at the sessions can see this log.
func TestLogThatComesAndGoesExpiresARead(t *testing.T) {
	t.Parallel()
	r, a, b := newBanksOnOneServer(t)
	v2 := newVolume(t, r)
	first := startNode(t, r)
	token, err := first.StartRead(t.Context(), txn.ReadStart{Resources: []string{"a", "b"}})
	must(t, err)
	see := func(at *rig.Database) txn.Snapshot {
		s, err := pgbranch.See(t.Context(), connect(t, at.AppURL()).PgConn())
		must(t, err)
		s.Snapshot.Resource = at.Name
		return s.Snapshot
	}
	before := see(a)
	second := startNode(t, r, v2.mount)
	must(t, second.transfer(t.Context()))
	second.kill()
	awaitSessionsEnded(t, v2.log, a, b)
	_, err = first.CheckRead(t.Context(), txn.ReadCheck{Token: token,
		Snapshots: []txn.Snapshot{before, see(b)}})
	if txn.ReasonOf(err) != txn.ReasonReadExpired {
		t.Fatalf("snapshots with half a transfer were answered with %v", err)
	}
}

func TestLogsBehindSidecarsSeeEachOther(t *testing.T) {
	t.Parallel()
	r, a, b := newBanksOnOneServer(t)
	atA, atB := serveSidecar(t, a), serveSidecar(t, b)
	v2 := newVolume(t, r)
	first := startNode(t, r, atA, atB)
	second := startNode(t, r, v2.mount, atA, atB)
	first.awaitOthers(t, v2.log)
	testmain.Await(t, "a read is refused", func() bool {
		return txn.ReasonOf(first.checkTotal(t)) == txn.ReasonOtherLog
	})

	second.kill()
	first.awaitOthers(t)
	testmain.Await(t, "a read succeeds", func() bool { return first.checkTotal(t) == nil })
}

// TestNoReadIsWrongBetweenTwoLogs: one log reads all the time. Both transfer, and the second is
// killed in the middle of its work, and starts again.
func TestNoReadIsWrongBetweenTwoLogs(t *testing.T) {
	t.Parallel()
	r, _, _ := newBanksOnOneServer(t)
	v2 := newVolume(t, r)
	first := startNode(t, r)
	ctx, stop := context.WithCancel(t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()
	var read, refused atomic.Int64
	for range 2 {
		load.Go(func() {
			for ctx.Err() == nil {
				switch err := first.checkTotal(t); {
				case err == nil:
					read.Add(1)
				case txn.ReasonOf(err) == txn.ReasonOtherLog:
					refused.Add(1)
				}
			}
		})
	}
	transfers := func(ctx context.Context, n *node, done *atomic.Int64) {
		for ctx.Err() == nil {
			if n.transfer(ctx) == nil {
				done.Add(1)
			}
		}
	}
	load.Go(func() { transfers(ctx, first, new(atomic.Int64)) })
	advance := func(what string, counter *atomic.Int64) {
		from := counter.Load()
		testmain.Await(t, what, func() bool { return counter.Load() >= from+20 })
	}
	for range 5 {
		var moved atomic.Int64
		var working sync.WaitGroup
		second := startNode(t, r, v2.mount)
		life, end := context.WithCancel(ctx)
		working.Go(func() { transfers(life, second, &moved) })
		advance("transfers of the second log", &moved)
		advance("refused reads", &refused)
		second.kill()
		end()
		working.Wait()

		second = startNode(t, r, v2.mount)
		must(t, second.Settle(ctx))
		second.kill()
		advance("reads", &read)
	}
}
