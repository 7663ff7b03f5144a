//go:build integration || soak

package pglog_test

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/participant/witness"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
	"github.com/gavel-tx/gavel/txlog/pglog"
	"github.com/gavel-tx/gavel/txn"
)

// subject is a log that an event happens to, with its owner and its witness.
type subject struct {
	*owner
	cfg        pglog.Config
	isLossless bool
	witness    *witness.File
}

// subjects are a log without the declaration that failovers are lossless, and one with it.
type subjects []*subject

// openSubjects returns logs with the record "before".
func openSubjects(t *testing.T, dsn, name string) (all subjects) {
	t.Helper()
	for i, column := range []string{"default", "lossless"} {
		s := &subject{isLossless: i == 1, witness: witness.In(t.TempDir())}
		s.cfg = pglog.Config{DSN: dsn, Name: name + "-" + column, AskWitnesses: s.witness.Hello}
		s.owner = take(t, initLog(t, s.cfg, s.isLossless).Store())
		all = append(all, s)
	}
	all.write(t, "before")
	return all
}

// write makes a record durable, and shows it to the witnesses.
func (all subjects) write(t *testing.T, text string) {
	t.Helper()
	for _, s := range all {
		noError(t, s.force(text))
		noError(t, s.witness.Hello(t.Context(), s.fence()))
	}
}

func (all subjects) each(t *testing.T, check func(*subject, *testing.T)) {
	for _, s := range all {
		t.Run(s.cfg.Name, func(t *testing.T) {
			s.t = t
			check(s, t)
		})
	}
}

func (s *subject) wantContinued(t *testing.T) {
	if err := s.force("after"); err != nil {
		t.Fatalf("the owner does not go on: %v", err)
	}
	take(t, dial(t, s.cfg).Store(), "before", "after")
}

// wantStopped wants the owner and a new process to stop, and returns the client of the latter.
func (s *subject) wantStopped(t *testing.T, reason string) *pglog.Client {
	t.Helper()
	wantStopped(t, s.force("refused"), reason)
	c := dial(t, s.cfg)
	_, err := c.Store().Await(t.Context(), nil)
	wantStopped(t, err, reason)
	_, err = tryTake(t, c.Store(), nil)
	wantStopped(t, err, reason)
	if !s.isLossless {
		wantStopped(t, c.SetLossless(t.Context(), true), reason)
	}
	if info, err := c.Store().Read(t.Context(), nil); err != nil || !info.Copy {
		t.Fatalf("a stopped log is read as %+v, %v", info, err)
	}
	return c
}

// wantAccepted wants a stop that an operator can end, because nothing is lost.
func (s *subject) wantAccepted(t *testing.T, reason string) {
	t.Helper()
	c := s.wantStopped(t, reason)
	// Close waits for an attempt that was sent before the failure, and whose outcome is unknown.
	_ = wantStopped(t, s.Close(), reason)
	for _, isFirst := range []bool{true, false} {
		if change, err := c.Accept(t.Context(), s.witness.Hello); err != nil ||
			isFirst != (change != "") {
			t.Fatalf("accept: %q, %v", change, err)
		}
	}
	noError(t, take(t, c.Store(), "before").force("after"))
}

// wantAdopted wants a stop that only adoption ends, because the witness has seen more.
func (s *subject) wantAdopted(t *testing.T) {
	const reason = "timeline 2 instead of 1"
	c := s.wantStopped(t, reason)
	_, err := c.Accept(t.Context(), s.witness.Hello)
	if objection := wantStopped(t, err, reason).Objection; !errors.Is(objection,
		participant.ErrRegression) {
		t.Fatalf("the objection is %v", objection)
	}
	_ = s.Close()
	awaitIdle(t, c.Site())
	// These records are not those of a coordinator, so the test takes the steps of adoption.
	aside, err := c.Site().SetAside(t.Context(), "")
	noError(t, err)
	noError(t, c.Site().Build(t.Context(), s.ID()+1,
		txlog.InitOptions{Snapshot: func(func(txlog.Record) bool) {}}))
	noError(t, take(t, c.Store()).force("adopted"))
	left := dial(t, pglog.Config{DSN: s.cfg.DSN, Name: aside.Name})
	old, err := left.Store().Read(t.Context(), nil)
	if err != nil || old.ID != s.ID() || old.Records != 1 {
		t.Errorf("%s has %+v, %v", aside.Name, old, err)
	}
}

func TestEventRestartContinues(t *testing.T) {
	t.Parallel()
	n := startPrimary(t, pghost.Config{})
	all := openSubjects(t, dsnOf(n), "restart")
	n.kill()
	noError(t, n.Restart(t.Context()))
	all.each(t, (*subject).wantContinued)
}

func TestEventFailoverOnReplicatedStorageContinues(t *testing.T) {
	t.Parallel()
	n := startPrimary(t, pghost.Config{})
	relay := relayTo(n)
	all := openSubjects(t, dsnAt(relay.Addr()), "storage")
	relay.SetTarget(startNode(t, pghost.Config{Dir: n.copyVolume()}).address())
	all.each(t, (*subject).wantContinued)
}

func TestEventPromotionContinuesOnlyIfLossless(t *testing.T) {
	t.Parallel()
	primary, standby := startPair(t, true)
	all := openSubjects(t, dsnOf(primary, standby), "promotion")
	primary.kill()
	// Meanwhile the only host that answers is a standby.
	testmain.Await(t, "an outage", func() bool { return !all[0].Reachable() })
	noError(t, standby.Promote(t.Context()))
	all.each(t, func(s *subject, t *testing.T) {
		if s.isLossless {
			s.wantContinued(t)
		} else {
			s.wantAccepted(t, "timeline 2 instead of 1")
		}
	})
}

func TestEventPromotionWithLossStops(t *testing.T) {
	t.Parallel()
	primary, standby := startPair(t, false)
	all := openSubjects(t, dsnOf(primary, standby), "loss")
	standby.cutOff(primary)
	all.write(t, "lost")
	primary.kill()
	noError(t, standby.Promote(t.Context()))
	all.each(t, (*subject).wantAdopted)
}

func TestEventPointInTimeRestoreStops(t *testing.T) {
	t.Parallel()
	n := startPrimary(t, pghost.Config{})
	backup := n.copyVolume()
	noError(t, n.Restart(t.Context()))
	relay := relayTo(n)
	all := openSubjects(t, dsnAt(relay.Addr()), "restore")
	n.exec(`SELECT pg_create_restore_point('target')`)
	all.write(t, "lost")
	n.kill()
	noError(t, os.WriteFile(filepath.Join(backup, "data", "recovery.signal"), nil, 0o666))
	noError(t, os.Chmod(filepath.Join(backup, "data", "recovery.signal"), 0o666))
	restored := startNode(t, pghost.Config{Dir: backup, Settings: map[string]string{
		"restore_command":      "cp " + n.DataDir() + "/pg_wal/%f %p",
		"recovery_target_name": "target", "recovery_target_action": "promote"}})
	restored.await(`NOT pg_is_in_recovery()`)
	relay.SetTarget(restored.address())
	all.each(t, (*subject).wantAdopted)
}

func TestEventUpgradeStops(t *testing.T) {
	t.Parallel()
	old := startPrimary(t, pghost.Config{Dir: serverDir(t)})
	relay := relayTo(old)
	all := openSubjects(t, dsnAt(relay.Addr()), "upgrade")
	dir := serverDir(t)
	empty := startNode(t, pghost.Config{Dir: dir})
	noError(t, pghost.StopAll(t.Context(), old.Server, empty.Server))
	upgrade := postgresTool(t, "pg_upgrade", "-U", "postgres", "-d", old.DataDir(), "-D",
		empty.DataDir())
	bin := filepath.Dir(upgrade.Path)
	upgrade.Args, upgrade.Dir = append(upgrade.Args, "-b", bin, "-B", bin), dir
	if data, err := os.Stat(old.DataDir()); err == nil && os.Geteuid() == 0 {
		user := data.Sys().(*syscall.Stat_t)
		upgrade.SysProcAttr = &syscall.SysProcAttr{
			Credential: &syscall.Credential{Uid: user.Uid, Gid: user.Gid}}
	}
	runTool(t, upgrade)
	// pg_upgrade has copied the superuser's password, which pghost keeps in this file.
	runTool(t, exec.Command("/bin/cp", filepath.Join(old.Dir(), "password"), dir))
	relay.SetTarget(startNode(t, pghost.Config{Dir: dir}).address())
	all.each(t, func(s *subject, t *testing.T) { s.wantAccepted(t, "at another server") })
}

func TestEventRestoreOfADumpStops(t *testing.T) {
	t.Parallel()
	for _, reason := range []string{"at another server", "restored from a dump"} {
		t.Run(reason, func(t *testing.T) {
			n := startPrimary(t, pghost.Config{})
			relay := relayTo(n)
			all := openSubjects(t, dsnAt(relay.Addr()), "dump")
			dump := filepath.Join(t.TempDir(), "dump")
			runTool(t, postgresTool(t, "pg_dump", "-Fc", "-f", dump, "-d", n.DSN("postgres")))
			if reason == "at another server" {
				n = startPrimary(t, pghost.Config{})
			}
			runTool(t, postgresTool(t, "pg_restore", "--clean", "--if-exists", "-d",
				n.DSN("postgres"), dump))
			relay.SetTarget(n.address())
			all.each(t, func(s *subject, t *testing.T) { s.wantAccepted(t, reason) })
		})
	}
}

func TestEventVolumeSnapshotIsNoticedOnlyByWitnessOrOwner(t *testing.T) {
	t.Parallel()
	n := startPrimary(t, pghost.Config{})
	relay := relayTo(n)
	running := openSubjects(t, dsnAt(relay.Addr()), "running")
	closed := openSubjects(t, dsnAt(relay.Addr()), "closed")
	snapshot := n.copyVolume()
	noError(t, n.Restart(t.Context()))
	running.write(t, "lost")
	closed.write(t, "lost")
	for _, s := range closed {
		noError(t, s.Close())
	}
	n.kill()
	relay.SetTarget(startNode(t, pghost.Config{Dir: snapshot}).address())
	running.each(t, func(s *subject, t *testing.T) {
		if err := s.force("refused"); !errors.Is(err, etcdlog.ErrSetBack) {
			t.Fatalf("the owner: %v", err)
		}
		_, err := tryTake(t, dial(t, s.cfg).Store(), nil)
		if _, isCopy := errors.AsType[*txlog.CopyError](err); !isCopy {
			t.Errorf("the next owner: %v", err)
		}
	})
	closed.each(t, func(s *subject, t *testing.T) {
		store := dial(t, s.cfg).Store()
		admit := func(f txn.Fence) error { return s.witness.Hello(t.Context(), f) }
		_, err := tryTake(t, store, admit)
		if !errors.Is(err, participant.ErrRegression) {
			t.Errorf("with the witness: %v", err)
		}
		take(t, store, "before")
	})
}

// pretendFailover makes the server look promoted to one log.
func pretendFailover(n *node, name string) {
	n.exec(`UPDATE gavel.log_head SET timeline = timeline - 1 WHERE name = '` + name + `'`)
}

func TestLosslessFailoverWaitsForWitnesses(t *testing.T) {
	n := newNode(t, shared, "postgres")
	var asked atomic.Int32
	cfg := pglog.Config{DSN: n.DSN("postgres"), Name: "silent"}
	o := take(t, initLog(t, cfg, true).Store())
	pretendFailover(n, cfg.Name)
	wantStopped(t, o.force("without witnesses"), "timeline")

	cfg.AskWitnesses = func(_ context.Context, end txn.Fence) error {
		if end != o.fence() {
			t.Errorf("the witnesses are shown %+v, not %+v", end, o.fence())
		}
		if asked.Add(1) < 3 {
			return errors.New("a witness is silent")
		}
		return nil
	}
	if take(t, dial(t, cfg).Store()); asked.Load() != 3 {
		t.Errorf("the log goes on after %d questions to the witnesses", asked.Load())
	}
}

func TestRefusedAdoptionLeavesLogAcceptable(t *testing.T) {
	n := newNode(t, shared, "postgres")
	c := initLog(t, pglog.Config{DSN: n.DSN("postgres"), Name: "working"}, false)
	// An owner that has not noticed the failover yet.
	lease, err := c.Store().KV.Grant(t.Context(), 10*patience)
	noError(t, err)
	_, err = c.Store().KV.Txn(t.Context(), etcdlog.Txn{
		Then: []etcdlog.Op{{Key: "working/alive", Value: []byte("1"), Lease: lease}}})
	noError(t, err)
	pretendFailover(n, "working")
	_, err = coordinator.AdoptIn(t.Context(), c.Site())
	if _, isLocked := errors.AsType[*txlog.LockedError](err); !isLocked {
		t.Errorf("adopt beside an owner: %v", err)
	}
	_, err = c.Accept(t.Context(), noObjection)
	noError(t, err)
	take(t, c.Store())
}
