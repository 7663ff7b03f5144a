//go:build soak

package slowdisk_test

import (
	"fmt"
	"log"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/benchmarks/internal/slowdisk"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// TestMain also runs as the process with the filter, which cannot be removed.
func TestMain(m *testing.M) {
	if len(os.Args) == 3 && os.Args[1] == "count" {
		printSyncCounts(os.Args[2])
		return
	}
	testmain.Run(m)
}

// printSyncCounts runs children that call fsync, fdatasync and neither.
func printSyncCounts(path string) {
	disk, err := slowdisk.Start(time.Millisecond)
	if err != nil {
		log.Fatal(err)
	}
	for _, child := range []*exec.Cmd{exec.Command("sync", path),
		exec.Command("sync", "--data", path, path), exec.Command("ls", path)} {
		if err := child.Run(); err != nil {
			log.Fatal(err)
		}
		fmt.Println(disk.TakeSyncs()[child.Process.Pid].Count)
	}
}

func TestSyncsOfChildrenAreCounted(t *testing.T) {
	out, err := exec.CommandContext(t.Context(), os.Args[0], "count", t.TempDir()).CombinedOutput()
	if want := "1\n2\n0\n"; err != nil || string(out) != want {
		t.Errorf("got %q and %v, want %q", out, err, want)
	}
}
