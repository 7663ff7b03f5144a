//go:build integration || soak

package edges

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant/remote"
	"github.com/gavel-tx/gavel/txn"
)

func twoBanks(t *testing.T) (a, b *bank, both []*bank) {
	a, b = newBank(t, server, "a"), newBank(t, server, "b")
	return a, b, []*bank{a, b}
}

func wantOtherLog(t *testing.T, err error, log txn.LogID) {
	t.Helper()
	if txn.ReasonOf(err) != txn.ReasonOtherLog || !strings.Contains(err.Error(), log.String()) {
		t.Fatalf("the read ended with %v, want a refusal that names log %s", err, log)
	}
}

func (n *node) awaitOthers(t *testing.T, logs ...txn.LogID) {
	t.Helper()
	n.await(t, "the other logs are known", func(r coordinator.ResourceStatus) bool {
		return slices.Equal(r.OtherLogs, logs)
	})
}

func TestReadsAreRefusedWhileAnotherLogWorks(t *testing.T) {
	a, b, both := twoBanks(t)
	v1, v2 := newVolume(t), newVolume(t)
	first := start(t, v1, both)
	must(t, first.audit(t, a, b))

	second := start(t, v2, both)
	wantOtherLog(t, first.audit(t, a, b), v2.log)
	wantOtherLog(t, second.audit(t, a, b, client.Strict), v1.log)
	must(t, first.transfer(t.Context(), a, b))
	must(t, second.transfer(t.Context(), a, b))
	must(t, first.audit(t, a, b, client.ReadCommitted))
	first.awaitOthers(t, v2.log)
	if text := first.lines.String(); !strings.Contains(text, "at a ("+v2.log.String()) {
		t.Errorf("the server log does not name the other log:\n%s", text)
	}

	second.kill()
	first.awaitOthers(t)
	must(t, first.audit(t, a, b))
}

func TestLogAtOneOfTheDatabasesDoesNotStopReads(t *testing.T) {
	a, b, both := twoBanks(t)
	c := newBank(t, server, "c")
	first, v2 := start(t, newVolume(t), both), newVolume(t)
	second := start(t, v2, []*bank{c, b})
	second.prepareByHand(t, c, b)
	must(t, first.audit(t, a, b))

	// Without a session, nothing shows where its other branch is.
	second.kill()
	b.awaitGone(t, v2.log)
	wantOtherLog(t, first.audit(t, a, b), v2.log)
}

// TestLogThatComesAndGoesExpiresARead: no look at the sessions can see this log.
func TestLogThatComesAndGoesExpiresARead(t *testing.T) {
	a, b, both := twoBanks(t)
	first, v2 := start(t, newVolume(t), both), newVolume(t)
	token, err := first.StartRead(t.Context(), txn.ReadStart{Resources: []string{"a", "b"}})
	must(t, err)
	see := func(at *bank) txn.Snapshot {
		s, err := pgbranch.See(t.Context(), at.conn(t).PgConn())
		must(t, err)
		s.Snapshot.Resource = at.name
		return s.Snapshot
	}
	before := see(a)
	second := start(t, v2, both)
	must(t, second.transfer(t.Context(), a, b))
	second.kill()
	a.awaitGone(t, v2.log)
	b.awaitGone(t, v2.log)
	_, err = first.CheckRead(t.Context(), txn.ReadCheck{Token: token,
		Snapshots: []txn.Snapshot{before, see(b)}})
	if txn.ReasonOf(err) != txn.ReasonReadExpired {
		t.Fatalf("snapshots with half a transfer were answered with %v", err)
	}
}

// sidecar serves a bank, and returns an edit by which a coordinator uses it.
func sidecar(t *testing.T, b *bank, opts ...grpc.ServerOption) func(*coordinator.Config) {
	r, err := postgres.New(postgres.Config{Name: b.name, DSN: b.dsn})
	must(t, err)
	s, err := remote.NewServer(remote.Config{Name: b.name, Resource: r, ReleaseAfter: time.Second,
		FenceFile: filepath.Join(t.TempDir(), "fences")})
	must(t, err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	g := grpc.NewServer(opts...)
	s.Register(g)
	var serving sync.WaitGroup
	serving.Go(func() { _ = g.Serve(listener) })
	t.Cleanup(func() {
		g.Stop()
		serving.Wait()
		must(t, errors.Join(s.Close(), r.Close()))
	})
	return func(cfg *coordinator.Config) {
		c, err := remote.Dial(listener.Addr().String(), remote.WithResource(b.name))
		must(t, err)
		t.Cleanup(func() { _ = c.Close() })
		for i := range cfg.Resources {
			if cfg.Resources[i].Name == b.name {
				cfg.Resources[i].Manager = c
			}
		}
	}
}

func TestLogsBehindSidecarsSeeEachOther(t *testing.T) {
	a, b, both := twoBanks(t)
	atA, atB := sidecar(t, a), sidecar(t, b)
	first, v2 := start(t, newVolume(t), both, atA, atB), newVolume(t)
	second := start(t, v2, both, atA, atB)
	first.awaitOthers(t, v2.log)
	testmain.Await(t, "a read is refused", func() bool {
		return txn.ReasonOf(first.audit(t, a, b)) == txn.ReasonOtherLog
	})

	second.kill()
	first.awaitOthers(t)
	testmain.Await(t, "a read succeeds", func() bool { return first.audit(t, a, b) == nil })
}

// TestNoReadIsWrongBetweenTwoLogs: one log reads all the time. Both transfer, and the second is
// killed in the middle of its work, and starts again.
func TestNoReadIsWrongBetweenTwoLogs(t *testing.T) {
	a, b, both := twoBanks(t)
	first, v2 := start(t, newVolume(t), both), newVolume(t)
	ctx, stop := context.WithCancel(t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()
	var read, refused atomic.Int64
	for range 2 {
		load.Go(func() {
			for ctx.Err() == nil {
				switch err := first.audit(t, a, b); {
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
			if n.transfer(ctx, a, b) == nil {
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
		second := start(t, v2, both)
		life, end := context.WithCancel(ctx)
		working.Go(func() { transfers(life, second, &moved) })
		advance("transfers of the second log", &moved)
		advance("refused reads", &refused)
		second.kill()
		end()
		working.Wait()

		second = start(t, v2, both)
		must(t, second.Settle(ctx))
		second.kill()
		advance("reads", &read)
	}
}
