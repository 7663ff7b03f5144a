//go:build integration || soak

package clients

import (
	"path/filepath"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

// TestPythonIsolationLevels runs the levels with snapshots on each library.
func TestPythonIsolationLevels(t *testing.T) {
	w, dir := newWorld(t), copyClient(t, t.TempDir(), pythonClient)
	setUpMarks(t)
	languages.Output(t, w.pythonLevelsCommand(t, dir)...)
}

func (w *world) pythonLevelsCommand(t *testing.T, dir string) []string {
	return []string{"env", pythonPath(dir) + ":" + filepath.Join(dir, "tests", "misuse"),
		"BANK_A=" + dsn(direct(), bankA), "BANK_B=" + dsn(direct(), bankB),
		"BANK_A_ADMIN=" + server.DSN(bankA),
		"GAVEL_URL=" + w.coordinators[0].Load().URL() + "," + w.coordinators[1].Load().URL(),
		languages.PythonEnvironment(t, root), "-m", "unittest", "discover", "--verbose",
		"--start-directory", filepath.Join(dir, "tests", "levels")}
}
