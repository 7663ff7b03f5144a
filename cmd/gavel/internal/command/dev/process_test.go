//go:build integration || soak

package dev_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"
)

// process is what the system knows of one.
type process struct {
	pid, parent int
	ended       bool
	args        string
}

// look reads the process with this id. One that has ended may still be listed, as a zombie.
func look(pid int) (process, bool) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return process{}, false
	}
	// The name stands in parentheses, and may have some of its own.
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
	parent, err := strconv.Atoi(string(fields[1]))
	args, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	return process{pid, parent, string(fields[0]) == "Z", string(args)}, err == nil
}

// below are all processes that another one has started, and those that they have started.
func below(t *testing.T, pid int) []process {
	t.Helper()
	dirs, err := filepath.Glob("/proc/[0-9]*")
	if err != nil {
		t.Fatal(err)
	}
	var found []process
	for _, dir := range dirs {
		id, err := strconv.Atoi(filepath.Base(dir))
		if err != nil {
			t.Fatal(err)
		}
		if p, ok := look(id); ok && p.parent == pid {
			found = append(append(found, p), below(t, id)...)
		}
	}
	return found
}

// awaitEnd waits until none of the processes runs.
func awaitEnd(t *testing.T, all []process) {
	t.Helper()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	limit := time.After(hang)
	for _, p := range all {
		for runs(p) {
			select {
			case <-tick.C:
			case <-limit:
				t.Fatalf("process %d still runs: %q", p.pid, p.args)
			}
		}
	}
}

func runs(p process) bool {
	now, ok := look(p.pid)
	return ok && !now.ended && now.args == p.args
}
