//go:build integration || soak

package clients

import (
	"path/filepath"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

func TestSQLAlchemySessions(t *testing.T) {
	t.Parallel()
	runSessionTests(t, "4")
}

// runSessionTests runs the tests of gavel.sqlalchemy, with a number of seeds for each driver.
func runSessionTests(t *testing.T, seeds string) {
	w, dir := newWorld(t), copyClient(t, t.TempDir(), pythonClient)
	languages.Output(t, append(w.setUpSessionTests(t, dir, seeds), "discover", "--verbose",
		"--start-directory", filepath.Join(dir, "tests", "sessions"))...)
}

// setUpSessionTests creates the tables, and returns the command line of unittest.
func (w *world) setUpSessionTests(t *testing.T, dir, seeds string) []string {
	c := w.newTrial(pythonClient.libraries[0], nil, &party{size: 1}, hang)
	for _, bank := range banks {
		c.exec(bank, `CREATE TABLE IF NOT EXISTS session_order
				(id int PRIMARY KEY, code int CHECK (code >= 0) UNIQUE INITIALLY DEFERRED);
			CREATE TABLE IF NOT EXISTS session_invoice (LIKE session_order INCLUDING ALL);
			CREATE OR REPLACE FUNCTION add_order(id int) RETURNS int LANGUAGE sql AS
				'INSERT INTO session_order VALUES (id) RETURNING id';
			CREATE OR REPLACE VIEW session_added AS SELECT add_order(9) AS id;
			GRANT ALL ON session_order, session_invoice, session_added TO app`)
	}
	if err := c.failure(); err != nil {
		t.Fatal(err)
	}
	path := pythonPath(dir) + ":" + filepath.Join(dir, "tests", "misuse") + ":" +
		filepath.Join(dir, "tests", "sessions")
	return w.withEnv(path, "SEEDS="+seeds, languages.PythonEnvironment(t, root), "-m", "unittest")
}
