//go:build integration || soak

package crash_test

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/integration/crash"
	"github.com/gavel-tx/gavel/internal/testutil/overlay"
)

// root is the root of the module, as seen from this package.
const root = "../.."

func goBuild(ctx context.Context, args ...string) error {
	cmd := exec.CommandContext(ctx, "go", append([]string{"build"}, args...)...)
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("go build %s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return nil
}

// volumes make small what is too large for a test: a log gets its next segment, or a snapshot, once
// in tens of thousands of transactions.
func volumes() overlay.Edits {
	return overlay.Edits{
		"txlog/format.go": {
			{"DefaultSegmentSize = 64 << 20", "DefaultSegmentSize = 128 << 10"},
		},
		"coordinator/config.go": {
			{`setDefault(&c.SnapshotEvery, 64<<20)`, `setDefault(&c.SnapshotEvery, 64<<10)`},
		},
	}
}

func TestEditsFit(t *testing.T) {
	if err := overlay.Check(root, crash.Points(), volumes()); err != nil {
		t.Error(err)
	}
}

// steps asks the teller, which has the tag that this test binary has not.
func steps(t *testing.T) []string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), shared.teller, "steps").Output()
	if err != nil {
		t.Fatalf("ask for the steps: %v", err)
	}
	all := strings.Fields(string(out))
	if len(all) == 0 {
		t.Fatal("the build with failpoints knows no steps")
	}
	return all
}
