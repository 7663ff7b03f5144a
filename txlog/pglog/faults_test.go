//go:build integration || soak

package pglog_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/internal/testutil/proxy"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
	"github.com/gavel-tx/gavel/txlog/pglog"
)

// TestWaitingCallSeesTakeover is rule P1.
func TestWaitingCallSeesTakeover(t *testing.T) {
	n := newDatabase(t, "takeover")
	kv := initLog(t, pglog.Config{DSN: dsnOf(n)}, false).Store().KV
	_, err := kv.Txn(t.Context(), etcdlog.Txn{Then: []etcdlog.Op{{Key: "o", Value: []byte("old")}}})
	noError(t, err)
	successor := newNode(t, shared, n.database)
	successor.exec(`BEGIN; SELECT gavel.log_txn(name, system, database, timeline, '{}', '{}', '{}',
		'{o}', '{p}', '{new}', '{0}', '{}') FROM gavel.log_head`)
	var res etcdlog.Result
	var appending sync.WaitGroup
	appending.Go(func() {
		res, err = kv.Txn(t.Context(), etcdlog.Txn{
			If:   []etcdlog.Cond{{Key: "o", Value: []byte("old")}},
			Then: []etcdlog.Op{{Key: "f", Value: []byte("late")}}})
	})
	n.await(`EXISTS (SELECT ` + sessionsSQL + ` AND wait_event_type = 'Lock')`)
	successor.exec(`COMMIT`)
	if appending.Wait(); err != nil || res.OK || n.hasRecord("late") {
		t.Errorf("the old owner appends after a takeover: %+v, %v", res, err)
	}
}

// freezer carries the connections of a process that stands still from the moment at which it has
// sent all of a request but its last message, Sync. The request is the one with the word "frozen".
type freezer struct {
	target   string
	isFrozen atomic.Bool
	thaw     chan struct{}
	join     sync.WaitGroup
}

func (f *freezer) accept(l net.Listener) {
	for {
		client, err := l.Accept()
		if err != nil {
			return
		}
		server, err := net.Dial("tcp4", f.target)
		if err != nil {
			_ = client.Close()
			continue
		}
		f.join.Go(func() {
			defer client.Close()
			_, _ = io.Copy(client, server)
		})
		f.join.Go(func() {
			defer server.Close()
			f.forward(client, server)
		})
	}
}

func (f *freezer) forward(client, server net.Conn) {
	const syncSize = 5
	for buf := make([]byte, 64<<10); ; {
		n, err := client.Read(buf)
		request := buf[:n]
		if bytes.Contains(request, []byte("frozen")) && !f.isFrozen.Swap(true) {
			_, _ = server.Write(request[:n-syncSize])
			request = request[n-syncSize:]
		}
		if f.isFrozen.Load() {
			<-f.thaw
		}
		if _, writeErr := server.Write(request); err != nil || writeErr != nil {
			return
		}
	}
}

// TestStandbyEndsOwnerThatStopsInsideACall is rule P2.
func TestStandbyEndsOwnerThatStopsInsideACall(t *testing.T) {
	t.Parallel()
	n := newDatabase(t, "paused")
	checkPausedOwnerIsEnded(t, n, dsnOf(n))
}

func TestStandbyEndsPausedOwnerOfAnotherLogin(t *testing.T) {
	t.Parallel()
	n, file := newDatabase(t, "paused_login"), filepath.Join(t.TempDir(), "url")
	issueLogin(n, file, "other_login", true)
	n.exec(`GRANT pg_signal_backend, pg_read_all_stats TO other_login`)
	checkPausedOwnerIsEnded(t, n, "file:"+file)
}

func checkPausedOwnerIsEnded(t *testing.T, n *node, standbyDSN string) {
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	noError(t, err)
	f := &freezer{target: n.address(), thaw: make(chan struct{})}
	f.join.Go(func() { f.accept(l) })
	thaw := sync.OnceFunc(func() { close(f.thaw) })
	defer thaw()
	t.Cleanup(func() {
		_ = l.Close()
		f.join.Wait()
	})
	cfg := pglog.Config{DSN: dsnAt(l.Addr().String()) + "&dbname=" + n.database}
	first := take(t, initLog(t, cfg, false).Store())
	noError(t, first.force("before"))
	first.send("frozen")
	n.await(`EXISTS (SELECT ` + sessionsSQL + ` AND backend_xid IS NOT NULL
		AND wait_event = 'ClientRead')`)

	free, err := dial(t, pglog.Config{DSN: standbyDSN}).Store().Await(t.Context(), nil)
	noError(t, err)
	noError(t, take(t, free, "before").force("after"))
	thaw()
	if err := first.wait(); !errors.Is(err, txlog.ErrDeposed) || n.hasRecord("frozen") {
		t.Errorf("the old owner: %v", err)
	}
}

// TestCancelledWaitIsNoAcknowledgement is the rules P3 and P5. The frame is visible at the primary,
// and the standby that is promoted lacks it.
func TestCancelledWaitIsNoAcknowledgement(t *testing.T) {
	t.Parallel()
	primary, standby := startPair(t, true)
	relay := relayTo(primary)
	cfg := pglog.Config{DSN: dsnAt(relay.Addr()), AskWitnesses: noObjection}
	o := take(t, initLog(t, cfg, true).Store())
	noError(t, o.force("before"))
	standby.cutOff(primary)
	o.send("unreplicated")
	// An idle owner reads, and that call may be the first one to wait.
	for _, end := range []string{"pg_cancel_backend", "pg_terminate_backend"} {
		for isVisible := false; !isVisible && !o.isAnswered(); {
			pid := awaitWaiter(primary, o)
			primary.exec(`SELECT ` + end + `(` + pid + `)`)
			primary.await(`NOT EXISTS (SELECT ` + waitersSQL + ` AND pid = ` + pid + `)`)
			isVisible = primary.hasRecord("unreplicated")
		}
	}
	if awaitWaiter(primary, o); o.isAnswered() {
		t.Fatalf("a frame that the standby lacks is answered: %v", o.wait())
	}
	noError(t, standby.Promote(t.Context()))
	if standby.hasRecord("unreplicated") {
		t.Fatal("the standby has the frame")
	}
	relay.SetTarget(standby.address())
	noError(t, o.wait())
	take(t, dial(t, cfg).Store(), "before", "unreplicated")
}

// awaitWaiter returns the process id of a commit that waits for the standby, or NULL once the owner
// has an answer.
func awaitWaiter(primary *node, o *owner) (pid string) {
	testmain.Await(o.t, "a commit that waits", func() bool {
		pid = evaluate[string](primary, `coalesce((SELECT min(pid)::text `+waitersSQL+`), 'NULL')`)
		return pid != "NULL" || o.isAnswered()
	})
	return pid
}

func TestWarningBeforeCommitIsNoOutage(t *testing.T) {
	n := newDatabase(t, "warning")
	kv := initLog(t, pglog.Config{DSN: dsnOf(n)}, false).Store().KV
	n.exec(`CREATE FUNCTION warn() RETURNS trigger LANGUAGE plpgsql
			AS $$ BEGIN RAISE WARNING 'database must be vacuumed'; RETURN NEW; END $$;
		CREATE TRIGGER warn BEFORE INSERT ON gavel.log_entry FOR EACH ROW EXECUTE FUNCTION warn()`)
	_, err := kv.Txn(t.Context(), etcdlog.Txn{Then: []etcdlog.Op{{Key: "k", Value: []byte("v")}}})
	noError(t, err)
}

// TestFaultOldPrimaryConfirmsNothing is rule P4. The old primary stays the first host, and answers.
func TestFaultOldPrimaryConfirmsNothing(t *testing.T) {
	t.Parallel()
	old, standby := startPair(t, true)
	cfg := pglog.Config{DSN: dsnOf(old, standby), AskWitnesses: noObjection}
	first := take(t, initLog(t, cfg, true).Store())
	noError(t, first.force("before"))
	noError(t, standby.Promote(t.Context()))
	cfg.DSN = dsnOf(standby)
	noError(t, take(t, dial(t, cfg).Store(), "before").force("after"))
	first.Confirm(1)
	testmain.Await(t, "an answer", func() bool {
		return len(first.confirmed) > 0 || first.isAnswered()
	})
	if len(first.confirmed) > 0 {
		t.Fatal("the old primary confirms a deposed owner")
	}
	if err := first.wait(); !errors.Is(err, txlog.ErrDeposed) {
		t.Errorf("the old owner: %v", err)
	}
}

// TestFaultOlderTimelineIsRefused is rule P7. Without a synchronous standby, the old primary would
// acknowledge commits.
func TestFaultOlderTimelineIsRefused(t *testing.T) {
	t.Parallel()
	old, standby := startPair(t, false)
	relay := relayTo(old)
	c := initLog(t, pglog.Config{DSN: dsnAt(relay.Addr()), AskWitnesses: noObjection}, true)
	standby.cutOff(old)
	noError(t, standby.Promote(t.Context()))
	relay.SetTarget(standby.address())
	noError(t, take(t, c.Store()).Close())
	relay.SetTarget(old.address())
	testmain.Await(t, "a refusal", func() bool {
		_, err := c.Store().KV.Range(t.Context(), etcdlog.Range{From: "a", To: "b", Limit: 1})
		if err == nil {
			t.Fatal("the old primary is used again")
		}
		return errors.Is(err, pglog.ErrOldPrimary)
	})
}

// TestFaultStalledStandbyTakesFewConnections is rule P6.
func TestFaultStalledStandbyTakesFewConnections(t *testing.T) {
	t.Parallel()
	primary, standby := startPair(t, true)
	var said lines
	c := initLog(t, pglog.Config{DSN: dsnOf(primary),
		Logger: slog.New(slog.NewTextHandler(&said, nil))}, false)
	o := take(t, c.Store())
	if st, err := c.Status(t.Context()); err != nil || !st.WaitsForStandby || st.Standbys != 1 ||
		st.SynchronousStandbys != -1 {
		t.Errorf("without pg_read_all_stats: %+v, %v", st, err)
	}
	primary.exec(`GRANT pg_read_all_stats TO gavel`)
	if st, err := c.Status(t.Context()); err != nil || st.SynchronousStandbys != 1 {
		t.Errorf("with pg_read_all_stats: %+v, %v", st, err)
	}
	standby.cutOff(primary)
	o.send("stalled")
	impatient := c.Store()
	impatient.Patience = 200 * time.Millisecond
	for range 20 {
		if _, err := impatient.Tip(t.Context()); !errors.Is(err, etcdlog.ErrUnreachable) {
			t.Fatalf("a read without the standby: %v", err)
		}
	}
	if n := evaluate[int](primary, `count(*) `+waitersSQL); n > 2 {
		t.Fatalf("%d backends wait for the standby", n)
	}
	testmain.Await(t, "a line", func() bool { return said.count("synchronous standby") > 0 })
	const expires = `(SELECT max(expires)::text FROM gavel.log_lease)`
	for range 2 {
		primary.await(expires + ` <> '` + evaluate[string](primary, expires) + `'`)
	}
	if o.Reachable() || o.isAnswered() {
		t.Error("a renewed lease makes the log reachable")
	}
	if _, err := c.Status(t.Context()); err != nil {
		t.Errorf("the status without the standby: %v", err)
	}
	standby.follow(primary.DSN("postgres"))
	noError(t, o.wait())
	testmain.Await(t, "a reachable log", o.Reachable)
	if n := said.count("available again"); n == 0 {
		t.Error("the end of the outage has no line")
	}
}

// TestFaultLostReplyAppendsOnce loses the reply of an append. A silent connection is left to the
// watchdog, which reaches the server by its second address.
func TestFaultLostReplyAppendsOnce(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"reset", "silent"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newDatabase(t, "reply_"+name)
			relay := relayTo(n)
			defer relay.Resume(proxy.ToClient)
			cfg := pglog.Config{DSN: dsnAt(relay.Addr(), n.address()) +
				"&connect_timeout=5&dbname=" + n.database}
			var attempts atomic.Int32
			o := take(t, tap(initLog(t, cfg, false).Store(),
				func(ctx context.Context, kv etcdlog.KV, x etcdlog.Txn) (etcdlog.Result, error) {
					if bytes.Contains(x.Then[0].Value, []byte("once")) && attempts.Add(1) == 1 {
						// Both sessions prepare their statements, so the append is sent next.
						for range 2 {
							_, _ = kv.Txn(ctx, etcdlog.Txn{})
						}
						relay.Silence(proxy.ToClient)
					}
					return kv.Txn(ctx, x)
				}))
			o.send("once")
			testmain.Await(t, "the frame", func() bool { return n.hasRecord("once") })
			if name == "reset" {
				relay.Cut()
				relay.Resume(proxy.ToClient)
			}
			if err := o.wait(); err != nil || attempts.Load() < 2 {
				t.Fatalf("after %d attempts: %v", attempts.Load(), err)
			}
			take(t, dial(t, pglog.Config{DSN: dsnOf(n)}).Store(), "once")
		})
	}
}

func TestFaultPausedPrimaryIsLeft(t *testing.T) {
	t.Parallel()
	paused, standby := startPair(t, true)
	cfg := pglog.Config{DSN: dsnOf(paused, standby) + " connect_timeout=5",
		AskWitnesses: noObjection}
	o := take(t, initLog(t, cfg, true).Store())
	noError(t, o.force("before"))
	conn := paused.connection()
	noError(t, syscall.Kill(paused.PID(), syscall.SIGSTOP))
	rows, _ := conn.Query(t.Context(), `SELECT pid FROM pg_stat_activity`)
	pids, err := pgx.CollectRows(rows, pgx.RowTo[int])
	noError(t, err)
	signal := func(s syscall.Signal) {
		for _, pid := range append(pids, paused.PID()) {
			_ = syscall.Kill(pid, s) // it may have ended
		}
	}
	signal(syscall.SIGSTOP)
	defer signal(syscall.SIGCONT)
	o.send("during")
	noError(t, standby.Promote(t.Context()))
	noError(t, o.wait())
	signal(syscall.SIGCONT)
	noError(t, o.force("after"))
	take(t, dial(t, pglog.Config{DSN: dsnOf(standby)}).Store(), "before", "during", "after")
}

// TestFaultOwnerGetsANewLeaseAfterAnOutage: a lease runs out while its server is down.
func TestFaultOwnerGetsANewLeaseAfterAnOutage(t *testing.T) {
	t.Parallel()
	n := startPrimary(t, pghost.Config{})
	c := initLog(t, pglog.Config{DSN: dsnOf(n)}, false)
	o := take(t, c.Store())
	n.kill()
	lapsed := time.Now().Add(3 * time.Second)
	testmain.Await(t, "the end of the lease", func() bool { return time.Now().After(lapsed) })
	noError(t, n.Restart(t.Context()))
	testmain.Await(t, "a working owner", func() bool {
		tip, err := c.Store().Tip(t.Context())
		return err == nil && tip.Working && tip.Epoch == o.Epoch()
	})
	noError(t, o.force("after"))
}

// TestFaultConfirmedCommitIsReleased: the standby has a commit, and the primary has disregarded its
// reply. Here that is because the standby becomes synchronous only afterwards.
func TestFaultConfirmedCommitIsReleased(t *testing.T) {
	t.Parallel()
	primary := startPrimary(t, pghost.Config{Name: "primary", Settings: map[string]string{
		"synchronous_standby_names": "*", "autovacuum": "off", "wal_sender_timeout": "0"}})
	startNode(t, pghost.Config{Name: "standby", StandbyOf: primary.Server,
		Settings: map[string]string{"wal_receiver_status_interval": "30min",
			"wal_receiver_timeout": "0"}})
	kv := initLog(t, pglog.Config{DSN: dsnOf(primary)}, false).Store().KV
	// The periodic record of this process would make the standby reply.
	noError(t, syscall.Kill(evaluate[int](primary,
		`pid FROM pg_stat_activity WHERE backend_type = 'background writer'`), syscall.SIGSTOP))
	setStandbys := func(names, state string) {
		noError(t, primary.Configure(t.Context(),
			map[string]string{"synchronous_standby_names": names}))
		primary.await(`EXISTS (SELECT FROM pg_stat_replication WHERE sync_state = '` + state + `')`)
	}
	setStandbys("another", "async")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var err error
	var appending sync.WaitGroup
	appending.Go(func() {
		_, err = kv.Txn(ctx, etcdlog.Txn{Then: []etcdlog.Op{{Key: "f", Value: []byte("frame")}}})
	})
	primary.await(`EXISTS (SELECT ` + waitersSQL + `) AND EXISTS (SELECT FROM pg_stat_replication
		WHERE replay_lsn = pg_current_wal_flush_lsn())`)
	setStandbys("*", "sync")
	if appending.Wait(); err != nil {
		t.Errorf("a commit that the standby has still waits: %v", err)
	}
}
