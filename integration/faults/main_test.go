//go:build integration || soak

package faults_test

import (
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/apphost"
	"github.com/gavel-tx/gavel/internal/testutil/overlay"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

const root = "../.."

// buildPrograms returns a directory with gavel and the workload, which report their steps.
var buildPrograms func() (dir string, err error)

func TestMain(m *testing.M) {
	apphost.RunIfChild(setUpReplica)
	testmain.Run(m, testmain.Setup(isolateNetwork), rig.Share(),
		testmain.Setup(func(s *testmain.Shared) error {
			dir, err := s.TempDir()
			buildPrograms = sync.OnceValues(func() (string, error) { return dir, buildEdited(dir) })
			return err
		}))
}

func buildEdited(dir string) error {
	edits, err := overlay.Write(root, dir, pointEdits(), sizeEdits())
	if err != nil {
		return err
	}
	return runCommand("go", "build", "-C", root, "-overlay", edits, "-ldflags=-s -w", "-o", dir+"/",
		"./cmd/gavel", "./integration/faults/workload/run")
}

func runCommand(line ...string) error {
	if out, err := exec.Command(line[0], line[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", strings.Join(line, " "), err, out)
	}
	return nil
}

// sizeEdits make the log start segments and write snapshots within a test.
func sizeEdits() overlay.Edits {
	return overlay.Edits{
		"txlog/format.go": {{"DefaultSegmentSize = 64 << 20", "DefaultSegmentSize = 128 << 10"}},
		"coordinator/config.go": {
			{`setDefault(&c.SnapshotEvery, 64<<20)`, `setDefault(&c.SnapshotEvery, 64<<10)`}},
	}
}

func TestEditsFit(t *testing.T) { rig.Must(t, overlay.Check(root, pointEdits(), sizeEdits())) }
