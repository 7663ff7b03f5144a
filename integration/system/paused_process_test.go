//go:build integration || soak

package system

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// copyBlocks copies a log as a snapshot of its volume does: the file that tells a copy from its
// original keeps its inode.
func copyBlocks(t *testing.T, dir string) string {
	copied := filepath.Join(t.TempDir(), "log")
	must(t, os.CopyFS(copied, os.DirFS(dir)))
	must(t, os.Remove(filepath.Join(copied, "meta")))
	must(t, os.Link(filepath.Join(dir, "meta"), filepath.Join(copied, "meta")))
	return copied
}

// TestPausedProcessAndItsSnapshot stops a coordinator, starts a copy of its volume, and lets the
// original go on with twelve more clients. An idle original has no call that shows it the copy.
func TestPausedProcessAndItsSnapshot(t *testing.T) {
	t.Parallel()
	decided := client.Ack(txn.AckDecided)
	parallel, classic := []client.Option{decided}, []client.Option{decided,
		client.Plan(txn.PlanClassic)}
	delegate := []client.Option{decided, client.Delegate("a")}
	for name, c := range map[string]struct {
		plans  [][]client.Option
		isIdle bool
	}{
		"parallel":        {[][]client.Option{parallel}, true},
		"classic":         {[][]client.Option{classic}, true},
		"delegate":        {[][]client.Option{delegate}, true},
		"among transfers": {[][]client.Option{parallel, classic, delegate, nil}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			pauseAndCopy(t, c.plans, c.isIdle)
		})
	}
}

func pauseAndCopy(t *testing.T, plans [][]client.Option, isIdle bool) {
	r, _, _ := newBanks(t)
	original := startCoordinator(t, r, "--sweep", "1h")
	app := client.New(dialCoordinator(t, original), client.AskFor(2*time.Second))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var loads []*rig.Load
	if isIdle {
		must(t, r.Transfer(ctx, app, client.AskFor(testmain.Timeout)))
	} else {
		loads = append(loads, r.StartLoad(ctx, app, len(plans), plans...))
		must(t, r.Ledger.AwaitCommits(ctx, 20))
	}

	pauseProcess(t, original)
	r.Log = copyBlocks(t, r.Log)
	startCoordinator(t, r, "--sweep", "50ms", "--grace", "50ms")
	loads = append(loads, r.StartLoad(ctx, app, 12, plans...))
	must(t, syscall.Kill(original.PID(), syscall.SIGCONT))
	testmain.Await(t, "the original has ended", original.Current().Ended)
	cancel()
	for _, load := range loads {
		load.Stop()
	}
	awaitLedgerUnlocked(t, r)
	_, err := original.TakeAlarms() // It has reported that it is deposed.
	must(t, err)
	must(t, r.Audit(t.Context(), dialCoordinator(t, r.Coordinators[1])))
}

// pauseProcess sends SIGSTOP, and returns when every thread has stopped.
func pauseProcess(t *testing.T, p *rig.Process) {
	must(t, syscall.Kill(p.PID(), syscall.SIGSTOP))
	testmain.Await(t, "the process has stopped", func() bool {
		threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", p.PID()))
		must(t, err)
		for _, file := range threads {
			if text, _ := os.ReadFile(file); !bytes.Contains(text, []byte(") T ")) {
				return false
			}
		}
		return true
	})
}
