//go:build integration || soak

package clients

import (
	"path/filepath"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

// TestPythonIsolationLevels runs the levels with snapshots on each library.
func TestPythonIsolationLevels(t *testing.T) {
	t.Parallel()
	w, dir := newWorld(t), copyClient(t, t.TempDir(), pythonClient)
	languages.Output(t, w.pythonLevelsCommand(t, dir)...)
}

func (w *world) pythonLevelsCommand(t *testing.T, dir string) []string {
	return w.withEnv(pythonPath(dir)+":"+filepath.Join(dir, "tests", "misuse"),
		"BANK_A_ADMIN="+w.server.DSN(bankA),
		languages.PythonEnvironment(t, root), "-m", "unittest", "discover", "--verbose",
		"--start-directory", filepath.Join(dir, "tests", "levels"))
}
