//go:build integration || soak

package clients

import (
	"net/http"
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

var djangoMutants = []mutant{
	{behaviour: "true-outcome", library: "django", file: "gavel/_libraries/django.py",
		old: "needs_rollback = not is_commit", new: "needs_rollback = True",
		says: `signalled "rollback", want "commit"`},
	{behaviour: "unjoined-work", library: "django-registered",
		file: "gavel/_libraries/django.py",
		old:  "and not is_exempt", new: "and False", says: "the balances changed"},
	{behaviour: "inner-transaction", library: "django-registered",
		file: "gavel/django/_atomic.py",
		old:  "separate=separate", new: "separate=True", says: "the balances changed"},
	{behaviour: "test-mode", library: "django", file: "gavel/_libraries/django.py",
		old: "= self._is_enclosed, True", new: "= False, True", says: "the test"},
	{behaviour: "atomic-requests", library: "django-registered",
		file: "gavel/django/_middleware.py",
		old:  "middleware._wrap_view(view)", new: "view", says: "the balances changed"},
	{behaviour: "callee", library: "django", file: "gavel/django/_middleware.py",
		old: "if part is None:", new: "if True:", says: "the balances changed"},
}

// developerDSN returns the address of a database for a role that can create tables and databases.
func developerDSN(t *testing.T, d *rig.Database) string {
	t.Helper()
	if err := d.Exec(t.Context(), `DO $$BEGIN
		IF to_regrole('developer') IS NULL THEN
			CREATE ROLE developer LOGIN CREATEDB PASSWORD 'secret' IN ROLE app;
		END IF; END$$; GRANT CREATE ON SCHEMA public TO developer`); err != nil {
		t.Fatal(err)
	}
	return "postgres://developer:secret@" + d.Addr() + "/" + d.Database
}

// forbiddenURL returns a setting of GAVEL_URL that makes the test fail if it is used.
func (w *world) forbiddenURL() string {
	return "GAVEL_URL=" + w.startServer(func(out http.ResponseWriter, r *http.Request) {
		w.t.Errorf("the test mode has called the coordinator: %s", r.URL.Path)
		http.NotFound(out, r)
	}).URL
}

// runDjango runs a command of env with the settings of the client's Django project.
func (w *world) runDjango(t *testing.T, command ...string) string {
	t.Helper()
	dir := copyClient(t, t.TempDir(), pythonClient)
	return languages.Output(t, w.withDjangoEnv(t, dir, command...)...)
}

func (w *world) withDjangoEnv(t *testing.T, dir string, command ...string) []string {
	return append([]string{"env", pythonPath(dir),
		"BANK_A=" + developerDSN(t, w.Databases[0]),
		"BANK_B=" + developerDSN(t, w.Databases[1]),
		"GAVEL_URL=" + w.URL(),
	}, command...)
}

// TestDjangoProject tests a project with a router, a query cache and Django REST framework.
func TestDjangoProject(t *testing.T) {
	t.Parallel()
	w, python := newWorld(t), languages.PythonEnvironment(t, root)
	t.Run("coordinator", func(t *testing.T) {
		w.runDjango(t, python, "-m", "django", "test", "project.live",
			"--settings=project.settings", "--testrunner=project.runner.Runner")
	})
	t.Run("test-mode", func(t *testing.T) {
		w.runDjango(t, w.forbiddenURL(), python, "-m", "django", "test", "project.tests",
			"--settings=project.settings", "--noinput", "--parallel=2")
	})
}

// TestDjangoEngine tests that project on gavel's ENGINE, and compares seeded programs with Django's
// own backend.
func TestDjangoEngine(t *testing.T) {
	t.Parallel()
	newWorld(t).runDjangoEngine(t, "DRIVER=psycopg", "PROGRAMS=30")
}

func (w *world) runDjangoEngine(t *testing.T, driver, programs string) {
	t.Helper()
	test := []string{driver, programs, languages.PythonEnvironment(t, root),
		"-m", "django", "test", "--settings=project.engine.settings"}
	live := slices.Concat(test, []string{"--testrunner=project.runner.Runner",
		"project.engine.live", "project.engine.differential"})
	w.runDjango(t, live...)
	// A query cache keeps transactions from being ordinary.
	live = append(live, "project.engine.ordinary")
	w.runDjango(t, slices.Insert(live, 0, "CACHE=off")...)
	w.runDjango(t, slices.Concat([]string{w.forbiddenURL()}, test,
		[]string{"--noinput", "--parallel=2", "project.engine.tests"})...)
}
