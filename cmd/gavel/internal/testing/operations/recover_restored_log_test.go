//go:build integration || soak

package operations_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

const newTimeline = "restore_command = 'false'\n"

// writeSettings returns the path of a coordinator's settings file.
func (b *backups) writeSettings(more string) string {
	b.t.Helper()
	return writeSettings(b.t, "data: "+b.log, "resource:",
		"  bank_a: "+b.rig.Databases[0].ResourceURL(),
		"  bank_b: "+b.rig.Databases[1].ResourceURL(), more)
}

// serve starts a coordinator, and commits transactions through it.
func (b *backups) serve(settings string, names ...string) *clitest.Server {
	b.t.Helper()
	s := clitest.Start(b.t, "coordinator", "--config", settings)
	c, err := remote.Dial(s.GRPC)
	if err != nil {
		b.t.Fatal(err)
	}
	defer c.Close()
	b.commit(c, names...)
	return s
}

func (b *backups) wantCannotTell(reason string, flags ...string) {
	b.t.Helper()
	b.compare(exit.Failure, flags...).Want(b.t, exit.Failure, "cannot be ruled out", reason)
}

func TestLogRestoredWithItsServerCannotTell(t *testing.T) {
	t.Parallel()
	b := newBackups(t, rig.DatabaseConfig{})
	b.run("CREATE DATABASE logs")
	b.log = "file:" + writeFile(t, b.srv.TCPDSN("logs"))
	clitest.Run(t, "log", "init", b.log).Want(t, exit.OK)
	settings := b.writeSettings("")
	b.serve(settings, "one").Stop(t)
	b.copy("noon")
	b.serve(settings, "two").Stop(t)
	for _, recovery := range []string{"", newTimeline} {
		b.restore("noon", recovery)
		b.wantCannotTell("the log is on the server of bank_b", "--accept-no-witness")
		b.wantCannotTell("resource bank_a has seen records", "--config", settings)
	}
	clitest.Run(t, "log", "adopt", b.log, "--config", settings).Want(t, exit.OK)
	b.wantCannotTell("the log was adopted", "--config", settings)
}

func TestRestoredDirectoryCannotTell(t *testing.T) {
	t.Parallel()
	b := newBackups(t, rig.DatabaseConfig{})
	settings := b.writeSettings("witness: " + t.TempDir())
	b.serve(settings, "one").Stop(t)
	b.compare(exit.OK, "--config", settings).Want(t, exit.OK, "lacks 0 transactions")
	b.wantCannotTell("no witness")
	b.wantCannotTell("no witness", "--witness", t.TempDir())
	b.wantCannotTell("has failed", "--witness", filepath.Join(t.TempDir(), "unmounted"))
	b.copy("noon")
	noon := clitest.Copy(t, b.log)
	b.serve(settings, "two").Stop(t)
	b.restore("noon", newTimeline)
	// Overwritten files keep their inodes, as in the snapshot of a volume.
	b.copyDir(noon+"/.", b.log)
	b.wantCannotTell("has seen records that the log lacks", "--config", settings)
	b.log = noon
	b.wantCannotTell("the log is a copy", "--accept-no-witness")
}

// TestRestoreAllDatabases runs the commands of the manual. The backups are from different moments.
func TestRestoreAllDatabases(t *testing.T) {
	t.Parallel()
	b := newBackups(t, rig.DatabaseConfig{Private: true})
	a := &backups{t: t, dir: t.TempDir(), srv: b.rig.Databases[0].Server()}
	settings := b.writeSettings("witness: " + t.TempDir())
	b.serve(settings, "at-both").Stop(t)
	b.copy("noon")
	b.serve(settings, "half").Stop(t)
	a.copy("noon")
	b.serve(settings, "at-none").Stop(t)
	a.restore("noon", newTimeline)
	b.restore("noon", newTimeline)

	steps := readRestoreSteps(t, settings)
	for i, says := range [][]string{{"bank_a lacks 1 transaction", "at-none"},
		{"bank_b lacks 2 transactions", "half", "at-none"}} {
		r := clitest.Run(t, steps[i]...).Want(t, exit.Failure, says...)
		if strings.Contains(r.Out, "Cannot tell") {
			t.Errorf("the log is complete: %s", r.Out)
		}
	}
	s := b.serve(settings, "afterwards")
	clitest.Eventually(t, "the losses are acknowledged", func() bool {
		for _, step := range steps[2:] {
			clitest.Run(t, append(step, "--coordinator", s.GRPC)...).Want(t, exit.OK)
		}
		return clitest.Run(t, "status", "--http", s.HTTP).Code == exit.OK
	})
}

// readRestoreSteps returns the arguments of the commands in the manual's page.
func readRestoreSteps(t *testing.T, settings string) (steps [][]string) {
	t.Helper()
	page, err := os.ReadFile("../../../../../docs/operations/restore-all.md")
	for line := range strings.Lines(string(page)) {
		words := strings.Fields(strings.ReplaceAll(line, "/etc/gavel/coordinator.yaml", settings))
		if slices.Index(words, "gavel") == 0 {
			steps = append(steps, words[1:])
		}
	}
	if len(steps) != 4 {
		t.Fatalf("the manual has the steps %q: %v", steps, err)
	}
	return steps
}
