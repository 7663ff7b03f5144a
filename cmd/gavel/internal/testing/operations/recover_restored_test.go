//go:build integration || soak

package operations_test

import (
	"context"
	"encoding/json"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// backups is a server whose directory is copied, lost and restored. Its log is archived.
type backups struct {
	t   *testing.T
	dir string
	srv *pghost.Server
	log string
	// serverA has bank_a.
	serverA *pghost.Server
}

func newBackups(t *testing.T) *backups {
	t.Helper()
	dir, err := os.MkdirTemp("/tmp", "restored-test-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	b := &backups{t: t, dir: dir, log: clitest.Log(t), serverA: srv}
	// The server may run as another user.
	for _, d := range []string{dir, b.archive()} {
		if err := os.MkdirAll(d, 0o777); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(d, 0o777); err != nil {
			t.Fatal(err)
		}
	}
	b.srv, err = pghost.Start(t.Context(), pghost.Config{Name: "restored", Dir: dir + "/pg",
		Settings: map[string]string{"archive_mode": "on",
			"archive_command": "cp %p " + b.archive() + "/%f"}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if said, err := os.ReadFile(b.srv.LogFile()); err == nil && t.Failed() {
			t.Logf("%s", said[max(0, len(said)-8000):])
		}
		b.srv.Stop(context.Background())
	})
	b.run("CREATE DATABASE bank_b")
	testdb.Exec(t, b.srv, "bank_b", "CREATE TABLE done (key text)")
	admin(t, "bank_a", "TRUNCATE done")
	return b
}

func (b *backups) archive() string { return filepath.Join(b.dir, "archive") }

func (b *backups) run(sql string) {
	b.t.Helper()
	if err := b.srv.Exec(b.t.Context(), "postgres", sql); err != nil {
		b.t.Fatal(err)
	}
}

// copy is a backup of the stopped server, which goes on afterwards.
func (b *backups) copy(name string) {
	b.t.Helper()
	b.srv.Kill()
	b.copyDir(b.srv.DataDir(), filepath.Join(b.dir, name))
	b.restart()
}

// switchLog has everything archived that was written so far.
func (b *backups) switchLog() {
	b.t.Helper()
	b.run("SELECT pg_switch_wal()")
	clitest.Eventually(b.t, "the log is archived", func() bool {
		waiting, err := filepath.Glob(b.srv.DataDir() + "/pg_wal/archive_status/*.ready")
		return err == nil && len(waiting) == 0
	})
}

func (b *backups) copyDir(from, to string) {
	b.t.Helper()
	if out, err := exec.Command("cp", "-a", from, to).CombinedOutput(); err != nil {
		b.t.Fatalf("copy %s: %v: %s", from, err, out)
	}
}

func (b *backups) restart() {
	b.t.Helper()
	if err := b.srv.Restart(b.t.Context()); err != nil {
		b.t.Fatal(err)
	}
}

// restore puts a copy into the place of the server's data. With a restore_command it begins a new
// timeline.
func (b *backups) restore(name, settings string) {
	b.t.Helper()
	b.srv.Kill()
	data := b.srv.DataDir()
	if err := os.RemoveAll(data); err != nil {
		b.t.Fatal(err)
	}
	b.copyDir(filepath.Join(b.dir, name), data)
	// A kill may cut its archiver off within a file that another restore needs.
	files := map[string]string{"postgresql.auto.conf": "archive_mode = off\n" + settings}
	if settings != "" {
		files["recovery.signal"] = ""
	}
	for file, text := range files {
		if err := os.WriteFile(filepath.Join(data, file), []byte(text), 0o644); err != nil {
			b.t.Fatal(err)
		}
	}
	b.restart()
	clitest.Eventually(b.t, "the end of the recovery", func() bool {
		const ended = "SELECT 1 / (NOT pg_is_in_recovery())::int"
		return b.srv.Exec(b.t.Context(), "postgres", ended) == nil
	})
}

// transfer commits transactions at both databases, by a coordinator that lives as long.
func (b *backups) transfer(names ...string) {
	b.t.Helper()
	var resources []coordinator.Resource
	for _, name := range databases {
		r, err := postgres.New(postgres.Config{Name: name, DSN: b.dsn(name)})
		if err != nil {
			b.t.Fatal(err)
		}
		defer r.Close()
		resources = append(resources, coordinator.Resource{Name: name, Manager: r})
	}
	co, err := coordinator.Open(b.t.Context(), coordinator.Config{Dir: b.log, Resources: resources,
		SegmentSize: clitest.SegmentSize, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		b.t.Fatal(err)
	}
	defer co.Close()
	b.commit(co, names...)
}

func (b *backups) dsn(name string) string {
	if name == "bank_b" {
		return b.srv.TCPDSN(name)
	}
	return b.serverA.TCPDSN(name)
}

func (b *backups) commit(by client.Decider, names ...string) {
	b.t.Helper()
	var dbs []*pgxtx.DB
	for _, name := range databases {
		pool, err := pgxpool.New(b.t.Context(), b.dsn(name))
		if err != nil {
			b.t.Fatal(err)
		}
		defer pool.Close()
		dbs = append(dbs, pgxtx.New(name, pool))
	}
	for _, name := range names {
		err := client.New(by).InTx(b.t.Context(), func(ctx context.Context) error {
			for _, db := range dbs {
				if _, err := db.Exec(ctx, "INSERT INTO done VALUES ($1)", name); err != nil {
					return err
				}
			}
			return nil
		}, client.Name(name))
		if err != nil {
			b.t.Fatal(err)
		}
	}
}

// lost is the answer of --restored.
type lost struct {
	Missing []struct {
		Label  string   `json:"label"`
		Time   string   `json:"committed_at"`
		Others []string `json:"other_resources"`
	} `json:"missing"`
	LeftOut int      `json:"left_out"`
	There   int      `json:"there"`
	Unknown int      `json:"unknown"`
	Because []string `json:"unknown_because"`
}

func (l lost) labels() (all []string) {
	for _, m := range l.Missing {
		all = append(all, m.Label)
	}
	return all
}

func (b *backups) compare(code exit.Code, more ...string) clitest.Result {
	b.t.Helper()
	b.t.Setenv("BANK_B", b.srv.TCPDSN("bank_b"))
	return clitest.Run(b.t, append([]string{"recover", "--log", b.log, "--resource",
		"bank_b=env:BANK_B", "--restored", "bank_b"}, more...)...).Want(b.t, code)
}

func (b *backups) missing(code exit.Code, more ...string) (l lost) {
	b.t.Helper()
	r := b.compare(code, append(more, "-o", "json")...)
	if err := json.Unmarshal([]byte(r.Out), &l); err != nil {
		b.t.Fatalf("%v: %s", err, r.Out)
	}
	return l
}

// TestRestoredDatabase: the transactions after a backup are listed, also when other ones have their
// numbers by now; those before it are not.
func TestRestoredDatabase(t *testing.T) {
	b := newBackups(t)
	b.copy("base")
	b.transfer("one", "two")
	b.run("SELECT pg_create_restore_point('noon'); CREATE TABLE flushed ()")
	b.copy("noon")
	if l := b.missing(exit.OK, "--accept-no-witness"); l.There != 2 || len(l.Missing) != 0 {
		t.Errorf("before a restore: %+v", l)
	}
	clitest.Run(t, "recover", "--log", b.log, "--resource", "b=env:BANK_B", "--restored", "b").
		Want(t, exit.Usage, "The log has: bank_a, bank_b")
	b.transfer("three", "four")
	b.run("SELECT pg_logical_emit_message(false, 'gap', repeat('x', 1 << 20))")
	b.transfer("five")
	b.switchLog()
	want := []string{"three", "four", "five"}
	for _, c := range []struct{ what, copy, settings string }{
		{"a copy on a new timeline", "noon", "restore_command = 'false'\n"},
		{"a point in time", "base", "restore_command = 'cp " + b.archive() + "/%f %p'\n" +
			"recovery_target_name = 'noon'\nrecovery_target_action = 'promote'\n"},
	} {
		b.restore(c.copy, c.settings)
		for range 20 {
			b.run("SELECT pg_current_xact_id()")
		}
		l := b.missing(exit.Failure)
		if !slices.Equal(l.labels(), want) || l.There != 2 || l.Unknown != 0 {
			t.Errorf("%s: %+v", c.what, l)
		}
		for _, m := range l.Missing {
			if m.Time == "" || !slices.Equal(m.Others, []string{"bank_a"}) {
				t.Errorf("%s: %+v", c.what, m)
			}
		}
	}
	l := b.missing(exit.Failure, "--limit", "1")
	if !slices.Equal(l.labels(), want[:1]) || l.LeftOut != 2 {
		t.Errorf("with a limit: %+v", l)
	}
	b.compare(exit.Failure, "--limit", "1").Want(t, exit.Failure, "bank_b lacks 3 transactions",
		"three", "bank_a", "2 more are missing", "The log has its records since")

	// Without a new timeline, the server hands out its numbers again, and nothing tells since when.
	// Only what lies beyond its position is proven to be missing.
	b.restore("noon", "")
	l = b.missing(exit.Failure)
	if got := l.labels(); !slices.Contains(got, "five") || slices.Contains(got, "two") ||
		l.There != 0 || l.Unknown != 5-len(got) || len(l.Because) != 1 {
		t.Errorf("on the same timeline: %+v", l)
	}
}

// TestRestoreBesideACoordinator does what docs/operations/backup.md says. The other databases go
// on.
func TestRestoreBesideACoordinator(t *testing.T) {
	b := newBackups(t)
	b.transfer("one")
	b.copy("noon")
	t.Setenv("BANK_A", b.dsn("bank_a"))
	t.Setenv("BANK_B", b.dsn("bank_b"))
	s := clitest.Start(t, "coordinator", "--data", b.log, "--resource", "bank_a=env:BANK_A",
		"--resource", "bank_b=env:BANK_B")
	c, err := remote.Dial(s.GRPC)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	b.commit(c, "two")
	clitest.Run(t, "resource", "pause", "bank_b", "--coordinator", s.GRPC).Want(t, exit.OK)
	b.restore("noon", "restore_command = 'false'\n")
	if l := b.missing(exit.Failure); !slices.Equal(l.labels(), []string{"two"}) || l.There != 1 {
		t.Errorf("%+v", l)
	}
	clitest.Run(t, "resource", "resume", "bank_b", "--coordinator", s.GRPC).Want(t, exit.OK)
	b.commit(c, "three")
	if l := b.missing(exit.Failure); !slices.Equal(l.labels(), []string{"two"}) || l.There != 2 {
		t.Errorf("after it was resumed: %+v", l)
	}
}
