//go:build integration || soak

package operations_test

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// backups is a server whose directory is copied, lost and restored. Its log is archived.
type backups struct {
	t   *testing.T
	dir string
	srv *pghost.Server
	log string
	rig *rig.Rig
}

// newBackups puts bank_b on that server. A new log keeps init's trial commit out of the counts.
func newBackups(t *testing.T, bankA rig.DatabaseConfig) *backups {
	t.Helper()
	b, bankB := newArchive(t)
	b.log = clitest.Log(t)
	b.rig = rig.New(t, rig.Config{Schema: []string{doneSchema},
		Databases: []rig.DatabaseConfig{bankA, bankB}})
	b.srv = b.rig.Databases[1].Server()
	return b
}

// newArchive returns backups without a server, and the configuration of a server that uses them.
func newArchive(t *testing.T) (*backups, rig.DatabaseConfig) {
	t.Helper()
	dir, err := os.MkdirTemp("", "restored-test-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	b := &backups{t: t, dir: dir}
	// The server may run as another user.
	for _, d := range []string{dir, b.archive()} {
		if err := os.MkdirAll(d, 0o777); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(d, 0o777); err != nil {
			t.Fatal(err)
		}
	}
	return b, rig.DatabaseConfig{Settings: map[string]string{"archive_mode": "on",
		"archive_command": "cp %p " + b.archive() + "/%f"}}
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
	co, err := b.rig.OpenEmbedded(b.t.Context(), func(c *coordinator.Config) { c.Dir = b.log })
	rig.Must(b.t, err)
	defer co.Close()
	b.commit(co, names...)
}

func (b *backups) commit(by client.Decider, names ...string) {
	b.t.Helper()
	for _, d := range b.rig.Databases {
		d.Pool.Reset() // The server may have restarted.
	}
	for _, name := range names {
		err := client.New(by).InTx(b.t.Context(), func(ctx context.Context) error {
			for _, d := range b.rig.Databases {
				if _, err := d.Tx.Exec(ctx, insertDone(name)); err != nil {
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
		Label    string                   `json:"label"`
		Time     string                   `json:"committed_at"`
		Others   []string                 `json:"other_resources"`
		Branches []struct{ Query string } `json:"other_branches"`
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
	resource := "bank_b=" + b.rig.Databases[1].ResourceURL()
	return clitest.Run(b.t, append([]string{"recover", "--data", b.log, "--resource",
		resource, "--restored", "bank_b"}, more...)...).Want(b.t, code)
}

func (b *backups) missing(code exit.Code, more ...string) (l lost) {
	b.t.Helper()
	r := b.compare(code, append(more, "-o", "json")...)
	if err := json.Unmarshal([]byte(r.Out), &l); err != nil {
		b.t.Fatalf("%v: %s", err, r.Out)
	}
	return l
}

// wantRow checks that a printed query finds exactly the row of one transfer at bank_a.
func (b *backups) wantRow(query, name string) {
	b.t.Helper()
	conn, err := b.rig.Databases[0].Admin.Acquire(b.t.Context())
	rig.Must(b.t, err)
	defer conn.Release()
	results, err := conn.Conn().PgConn().Exec(b.t.Context(), query).ReadAll()
	rig.Must(b.t, err)
	if rows := results[2].Rows; len(rows) != 1 || !strings.Contains(string(rows[0][1]), name) {
		b.t.Errorf("the query for %s finds %s", name, rows)
	}
}

// TestRestoredDatabase: the transactions after a backup are listed, also when other ones have their
// numbers by now; those before it are not.
func TestRestoredDatabase(t *testing.T) {
	t.Parallel()
	b := newBackups(t, rig.DatabaseConfig{})
	b.copy("base")
	b.transfer("one", "two")
	b.run("SELECT pg_create_restore_point('noon'); CREATE TABLE flushed ()")
	b.copy("noon")
	if l := b.missing(exit.OK, "--accept-no-witness"); l.There != 2 || len(l.Missing) != 0 {
		t.Errorf("before a restore: %+v", l)
	}
	clitest.Run(t, "recover", "--data", b.log, "--resource", "b="+b.rig.Databases[1].ResourceURL(),
		"--restored", "b").Want(t, exit.Usage, "The log has: bank_a, bank_b")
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
			b.wantRow(m.Branches[0].Query, m.Label)
		}
	}
	l := b.missing(exit.Failure, "--limit", "1")
	if !slices.Equal(l.labels(), want[:1]) || l.LeftOut != 2 {
		t.Errorf("with a limit: %+v", l)
	}
	b.compare(exit.Failure, "--limit", "1").Want(t, exit.Failure, "bank_b lacks 3 transactions",
		"three", "bank_a (xmin ", "2 more are missing", "The log has its records since",
		l.Missing[0].Branches[0].Query)

	// Without a new timeline, the server hands out its numbers again, and nothing tells since when.
	// Only what lies beyond its position is proven to be missing.
	b.restore("noon", "")
	l = b.missing(exit.Failure)
	if got := l.labels(); !slices.Contains(got, "five") || slices.Contains(got, "two") ||
		l.There != 0 || l.Unknown != 5-len(got) || len(l.Because) != 1 {
		t.Errorf("on the same timeline: %+v", l)
	}
}

// TestRestoreBesideACoordinator follows operations/restore-database.md. The other databases go
// on.
func TestRestoreBesideACoordinator(t *testing.T) {
	t.Parallel()
	b := newBackups(t, rig.DatabaseConfig{})
	b.transfer("one")
	b.copy("noon")
	s := clitest.Start(t, withResources(b.rig, "coordinator", "--data", b.log)...)
	c := dialServer(t, s)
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
