package base_test

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/internal/base/subprocess"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// start starts a shell script in dir.
func start(t *testing.T, dir, script string) *subprocess.Process {
	t.Helper()
	cmd := exec.Command("/bin/sh", "-c", script)
	cmd.Dir, cmd.SysProcAttr = dir, subprocess.Group(syscall.SIGKILL)
	p, err := subprocess.Start(cmd, func() {})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	return p
}

func TestKillEndsChildrenToo(t *testing.T) {
	dir := t.TempDir()
	p := start(t, dir, "sleep 60 & echo $! >child; wait")
	var child int
	testmain.Await(t, "the child's id", func() bool {
		text, _ := os.ReadFile(filepath.Join(dir, "child"))
		child, _ = strconv.Atoi(strings.TrimSpace(string(text)))
		return child != 0
	})
	if p.Kill(); !p.Ended() || p.State().ExitCode() != -1 {
		t.Errorf("after Kill: %v", p.State())
	}
	testmain.Await(t, "the child's end", func() bool {
		text, err := os.ReadFile("/proc/" + strconv.Itoa(child) + "/stat")
		return err != nil || strings.Contains(string(text), ") Z")
	})
}

func TestStopKillsWhatDoesNotEnd(t *testing.T) {
	dir := t.TempDir()
	p := start(t, dir, "trap '' TERM; >ready; while :; do sleep 0.01; done")
	testmain.Await(t, "the trap", func() bool {
		_, err := os.Stat(filepath.Join(dir, "ready"))
		return err == nil
	})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	p.Stop(ctx, syscall.SIGTERM)
	if !p.Ended() || p.Err() == nil {
		t.Errorf("it ended: %v, %v", p.Ended(), p.Err())
	}
}

func TestProgramThatDoesNotExistIsDone(t *testing.T) {
	released := false
	p, err := subprocess.Start(exec.Command("/nope"), func() { released = true })
	if !errors.Is(err, os.ErrNotExist) || !p.Ended() || !released || p.State() != nil {
		t.Errorf("%v; done %v, released %v", err, p.Ended(), released)
	}
	p.Kill()
}
