//go:build integration || soak

package clients

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
)

// TestPythonIsolationLevels runs the levels with snapshots on each library.
func TestPythonIsolationLevels(t *testing.T) {
	w, dir := newWorld(t), copyClient(t, t.TempDir(), pythonClient)
	for _, bank := range banks {
		_, err := w.admin[bank].Exec(t.Context(), strings.Join(pgbranch.WatchSchema("app"), ";"))
		if err != nil {
			t.Fatal(err)
		}
	}
	languages.Output(t, "env", pythonPath(dir)+":"+filepath.Join(dir, "tests", "misuse"),
		"BANK_A="+dsn(direct(), bankA), "BANK_B="+dsn(direct(), bankB),
		"BANK_A_ADMIN="+server.DSN(bankA),
		"GAVEL_URL="+w.coordinators[0].Load().URL()+","+w.coordinators[1].Load().URL(),
		languages.PythonEnvironment(t, root), "-m", "unittest", "discover", "--verbose",
		"--start-directory", filepath.Join(dir, "tests", "levels"))
}
