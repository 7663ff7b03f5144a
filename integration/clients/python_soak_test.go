//go:build soak

package clients

import (
	"path/filepath"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

// TestPythonSeams renames each private name of a library in turn.
func TestPythonSeams(t *testing.T) {
	t.Parallel()
	dir := copyClient(t, t.TempDir(), pythonClient)
	newWorld(t).runProgram(t, pythonPath(dir)+":"+filepath.Join(dir, "tests", "misuse"),
		languages.PythonEnvironment(t, root), "-m", "unittest", "--verbose", "renamed_names")
}

// TestPlainPsycopg2: commit() of a plain connection cannot be intercepted, so a late one makes the
// next transaction roll back. That row is missing here, and TestPythonMisuse has its outcome.
func TestPlainPsycopg2(t *testing.T) {
	t.Parallel()
	w, d := newWorld(t), &drivers{t: t, language: pythonClient}
	for _, name := range []string{"commits", "block-fails", "statement-fails", "error-ignored",
		"prepare-fails", "join-refuses", "read-only-resource", "isolation", "isolation-by-sql",
		"lock-table", "opening-in-text", "statement-lists", "late-statement", "stray-commit",
		"stray-rollback", "unproven-rollback", "nested-block", "deadlock", "deadlock-of-tables",
		"lost-session", "pgbouncer", "lock-token", "publish", "reader-ends-last",
		"barrier-bypassed"} {
		t.Run(name, func(t *testing.T) {
			b, _ := findBehaviour(name)
			c := w.newTrial(plainPsycopg2, d.get(t, plainPsycopg2), &party{size: 1}, hang)
			if err := c.try(b); err != nil {
				t.Fatal(err)
			}
		})
	}
}
