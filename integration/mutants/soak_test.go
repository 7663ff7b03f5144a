//go:build soak

package mutants

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
)

// TestEveryMutant has a subtest for each test of each mutant, with the name of the mutant. Tests
// that start gavel get a binary with the mutants.
func TestEveryMutant(t *testing.T) {
	edited, gavel := writeOverlay(t), filepath.Join(t.TempDir(), "gavel")
	cmd := exec.CommandContext(t.Context(), "go", "build", "-C", root, "-ldflags=-s -w", buildTags,
		"-overlay="+edited, "-o", gavel, "./cmd/gavel")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build gavel: %v\n%s", err, out)
	}
	checkKills(t, edited, listKills(t), testdb.GavelVariable+"="+gavel)
}
