//go:build integration || soak

package released

import (
	"bufio"
	"crypto/sha256"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

// TestStoredDev: gavel dev accepts a database that a release's gavel dev has served, and finds the
// log that the killed run has left. The store has only the log's path and id; TestStoredLog covers
// its format.
func TestStoredDev(t *testing.T) {
	stored{file: "dev.txt", make: makeDev, tell: continueDev,
		damage: []planted{{"{run}", "other", "logs was 1, is 2"}},
	}.check(t)
}

func makeDev(t *testing.T) string {
	dsn, run := newDevDatabase(t, "")
	state := t.TempDir()
	runAndKillDev(t, state, dsn)
	logs := findLogs(t, state)
	if len(logs) != 1 {
		t.Fatalf("gavel dev has left the logs %q, want one", logs)
	}
	info, err := txlog.Stat(vfs.OS(), logs[0])
	must(t, err)
	path := strings.NewReplacer(state+"/", "", run, "{run}").Replace(logs[0])
	return fmt.Sprintf("%s %s\n%s", path, info.ID, dumpPostgres(t, dsn))
}

func continueDev(t *testing.T, store string) string {
	log, sql, _ := strings.Cut(store, "\n")
	dsn, run := newDevDatabase(t, sql)
	path, idText, _ := strings.Cut(strings.Replace(log, "{run}", run, 1), " ")
	id, err := txn.ParseLogID(idText)
	must(t, err)
	state := t.TempDir()
	path = filepath.Join(state, path)
	must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	must(t, txlog.Init(vfs.OS(), path, id, txlog.InitOptions{SegmentSize: testdb.SegmentSize}))
	runAndKillDev(t, state, dsn)
	return fmt.Sprintf("logs = %d\n", len(findLogs(t, state)))
}

// newDevDatabase also returns the name that releases give to the directory of its runs.
func newDevDatabase(t *testing.T, sql string) (dsn, run string) {
	at, err := url.Parse(newDatabase(t, sql))
	must(t, err)
	server, _ := sharedPostgres(t)
	sum := sha256.Sum256(fmt.Appendf(nil, "  orders at 127.0.0.1:%d%s\n", server.Port(), at.Path))
	return server.TCPDSN(at.Path[1:]), fmt.Sprintf("%x", sum[:8])
}

// runAndKillDev kills the command as soon as it is ready, because an orderly stop deletes the log.
func runAndKillDev(t *testing.T, state, dsn string) {
	cmd := exec.CommandContext(t.Context(), gavel(t), "dev", "--resource=orders=env:ADMIN",
		"--grpc=127.0.0.1:0", "--http=127.0.0.1:0")
	cmd.Env, cmd.Stderr = []string{"ADMIN=" + dsn, "XDG_STATE_HOME=" + state}, t.Output()
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if strings.HasPrefix(lines.Text(), "ready in") {
			must(t, cmd.Process.Kill())
			_ = cmd.Wait() // The error is the signal.
			return
		}
	}
	t.Fatalf("gavel dev has ended before it was ready: %v", cmd.Wait())
}

// findLogs returns the directories below state that have a log.
func findLogs(t *testing.T, state string) (logs []string) {
	must(t, filepath.WalkDir(state, func(path string, _ os.DirEntry, err error) error {
		if _, err := txlog.Stat(vfs.OS(), path); err == nil {
			logs = append(logs, path)
		}
		return err
	}))
	return logs
}
