package bench

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/procfs"
)

// procOf makes a directory like /proc. Each process has its parent and the ticks of utime, stime,
// cutime and cstime.
func procOf(t *testing.T, all map[int][5]int) procfs.FS {
	t.Helper()
	dir := t.TempDir()
	for pid, p := range all {
		at := filepath.Join(dir, fmt.Sprint(pid))
		text := fmt.Sprintf("%d (postgres: a) b) S %d 1 1 0 -1 0 0 0 0 0 %d %d %d %d", pid, p[0],
			p[1], p[2], p[3], p[4])
		for range 35 {
			text += " 0"
		}
		if err := os.Mkdir(at, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(at, "stat"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	proc, err := procfs.NewFS(dir)
	if err != nil {
		t.Fatal(err)
	}
	return proc
}

// TestUsed counts servers with their children, also with those that have ended, and nobody else.
func TestUsed(t *testing.T) {
	self := os.Getpid()
	proc := procOf(t, map[int][5]int{
		self:     {1, 3, 4, 500, 500}, // has started the others, which count for themselves
		self + 1: {self, 5, 6, 0, 0},
		self + 2: {self, 1, 1, 10, 20},
		self + 3: {self + 2, 100, 200, 0, 0},
		self + 4: {self, 2, 2, 0, 0},
		self + 5: {self, 1000, 1000, 1000, 1000}, // relays
	})
	p := Processes{Coordinator: self + 1, Databases: []int{self + 2, self + 4}}
	want := Cost{CostApplication: 70, CostCoordinator: 110, CostDatabases: 3360}
	got := p.ReadCPUTime(proc)
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
	if one := got.perTransfer(Cost{CostDatabases: 360}, 1000); one[CostDatabases] != 3 ||
		one[CostApplication] != 0.07 {
		t.Errorf("%v", one)
	}
	if got := (Processes{}).ReadCPUTime(proc); len(got) != 1 {
		t.Errorf("databases on other hosts: %v", got)
	}
	if got := p.ReadCPUTime(procfs.FS{}); len(got) != 0 {
		t.Errorf("without /proc: %v", got)
	}
}
