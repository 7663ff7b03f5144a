//go:build soak

package reads_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// TestLongStormIsSerializable has pauses that can outlast the transactions' timeout and the
// coordinator's lease.
func TestLongStormIsSerializable(t *testing.T) {
	s := &storm{bank: openBank(t), longestPause: 4 * time.Second}
	s.run(faults(), 8, 100_000)
}

func TestSchedulesPassOnEachVersion(t *testing.T) {
	for _, major := range []string{"14", "15", "16", "17", "18"} {
		t.Run(major, func(t *testing.T) {
			bin := filepath.Join(testmain.Tool(t, "postgresql-"+major), "bin")
			testproc.MustRun(t, testproc.Command([]string{"PATH=" + bin + ":" + os.Getenv("PATH")},
				os.Args[0], "-test.run=^Test(Hermitage|Serializable)"))
		})
	}
}
