package main

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

// playFiles is how many files the program may have open, as ulimit -n sets it.
const playFiles = "GAVEL_TEST_FILES"

func limitFiles(text string) {
	n, err := strconv.ParseUint(text, 10, 32)
	if err != nil {
		return
	}
	limit := syscall.Rlimit{Cur: n, Max: n}
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		panic(err)
	}
}

// TestIdleConnectionsDoNotStopTheLog: a coordinator with 400 files has 500 idle clients at each of
// its addresses, and its log still goes on to further segments.
func TestIdleConnectionsDoNotStopTheLog(t *testing.T) {
	const files = 400
	dir := filepath.Join(t.TempDir(), "log")
	small := txlog.InitOptions{SegmentSize: txlog.MinSegmentSize}
	if err := txlog.Init(vfs.OS(), dir, txn.LogID(7), small); err != nil {
		t.Fatal(err)
	}
	cmd := gavel(t, "coordinator", "--data", dir)
	cmd.Env = append(cmd.Env, fmt.Sprintf("%s=%d", playFiles, files))
	p := testproc.Serve(t, cmd)
	client, err := remote.Dial(p.GRPC)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	commit(t, client, "first")
	for range 500 {
		for _, address := range []string{p.GRPC, p.HTTP} {
			conn, err := net.Dial("tcp", address)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
		}
	}
	// Linux tells what a process has open.
	open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", cmd.Process.Pid))
	if err == nil && len(open) > files-20 {
		t.Errorf("%d of %d files are open, and the log needs some", len(open), files)
	}
	// The log has two segments, and makes the fourth when it enters the third.
	for i := range 2 * txlog.MinSegmentSize / 512 {
		commit(t, client, fmt.Sprint(i))
	}
	clitest.Eventually(t, "the log makes another segment", func() bool {
		segments, err := filepath.Glob(filepath.Join(dir, "log-*.seg"))
		return err == nil && len(segments) == 4
	})
	p.Terminate(t, syscall.SIGTERM)
}

// commit commits a transaction without branches, which the log keeps because of its key.
func commit(t *testing.T, c *remote.Client, key string) {
	t.Helper()
	begun, err := c.Begin(t.Context(), txn.BeginRequest{Key: key})
	if err != nil {
		t.Fatal(err)
	}
	if r, err := c.Commit(t.Context(), txn.CommitRequest{ID: begun.ID}); err != nil ||
		r.Outcome != txn.OutcomeCommitted {
		t.Fatalf("%+v, %v", r, err)
	}
}
