//go:build soak

package clients

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/postgres/pgserver"
	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// pythonAtDelegate returns a command line that runs a module of tests/delegate.
func (w *world) pythonAtDelegate(t *testing.T, dir, module string, args ...string) []string {
	path := pythonPath(dir) + ":" + filepath.Join(dir, "tests", "misuse")
	line := []string{"unittest", "--verbose", "delegate." + module}
	var requirements []string
	switch module {
	case "with_gevent":
		requirements = []string{"requirements-servers.txt"}
		line = append([]string{"gevent.monkey", "--module"}, line...)
	case "jobs":
		line = []string{"delegate.jobs"}
		fallthrough
	case "with_jobs":
		requirements = []string{"requirements-jobs.txt"}
		rig.Must(t, w.Database(bankA).Exec(t.Context(), "GRANT CREATE ON SCHEMA public TO app"))
	}
	python := languages.PythonEnvironment(t, root, requirements...)
	return w.withEnv(slices.Concat([]string{path, python, "-m"}, line, args)...)
}

// pythonDelegateMutants have a row of the contract or a module as their behaviour. In a module, the
// test that fails is says.
func pythonDelegateMutants() []mutant {
	const marker, branch, commit = "_postgres/marker", "_postgres/branch", "_core/commit"
	const drivers = "test_drivers"
	m := func(behaviour, file, old, new, says string) mutant {
		return mutant{behaviour: behaviour, library: "psycopg", file: "gavel/" + file + ".py",
			old: old, new: new, says: says}
	}
	return []mutant{
		m("delegate-notifies", commit, "if self.scope.id else []", "if False else []", "55000"),
		m("delegate-trigger", marker, "statements.run_triggers(needs_tag=needs_tag)", "[]",
			"the grant precedes"),
		m("delegate-foreign-table", marker, `state == "foreign"`, "False", "foreign table has"),
		m("delegate-read-only", branch, "sql.SEAL_READ_ONLY", "sql.SEAL_READER",
			"foreign table has"),
		m("delegate-read-only", branch, " and not self.statements.enlistment.should_delegate", "",
			"55000"),
		m("delegate-other-server", marker, "str(timeline))", `"0")`, "the balances changed"),
		m("delegate-reader", commit, "elif await branch.is_reader():", "elif False:",
			"a reader has asked"),
		m("delegate-still-prepared", commit, "all([await other", "any([await other",
			"an isolated reader"),
		m("delegate-lost-connection-after-commit", marker,
			"is_statement_error(error):\n            return False",
			"is_statement_error(error):\n            return True", "the balances changed"),
		m(drivers, marker, `== ["aborted"]`, "is not None", "test_error_after_commit"),
		m(drivers, marker, `== ["aborted"]`, "is None", "test_error_of_commit"),
		m(drivers, marker, " or not self._is_from_database(error):", ":", "test_interrupted"),
		m(drivers, commit, "run_in_thread(bind_context(self._service.commit),", "(",
			"test_interrupted"),
		m(drivers, branch, "if self.scope.has_failed():\n                raise self.scope.error()",
			"pass", "test_cancellation_before"),
		m(drivers, branch, "= grant, True", "= grant, False", "test_cancellation_does_not"),
		m(drivers, "_postgres/plans", "is_safe = self._is_known_intact()", "is_safe = True",
			"test_lost_plans"),
		m("with_jobs", branch, " and not self.has_only_readers", "", "test_task_that_waits"),
	}
}

// TestPythonAtDelegate runs the drivers, gevent and Procrastinate at a delegate without slots.
func TestPythonAtDelegate(t *testing.T) {
	t.Parallel()
	w := newDelegateWorld(t, bankA)
	for _, module := range []string{"test_drivers", "with_gevent", "with_jobs"} {
		t.Run(module, func(t *testing.T) {
			dir := copyClient(t, t.TempDir(), pythonClient)
			t.Log(languages.Output(t, w.pythonAtDelegate(t, dir, module)...))
		})
	}
	for _, m := range pythonDelegateMutants() {
		t.Run("mutant/"+m.behaviour+"/"+m.says, func(t *testing.T) {
			if strings.HasPrefix(m.behaviour, "delegate-") {
				// A foreign server would keep the later rows from having readers.
				if m.behaviour == "delegate-foreign-table" || m.behaviour == "delegate-read-only" {
					newDelegateWorld(t, bankA).killMutant(t, pythonClient, m)
				} else {
					w.killMutant(t, pythonClient, m)
				}
				return
			}
			dir := copyClient(t, t.TempDir(), pythonClient)
			m.write(t, dir)
			line := w.pythonAtDelegate(t, dir, m.behaviour, "-k", m.says)
			out, err := testproc.Command(nil, line...).CombinedOutput()
			if err == nil || !strings.Contains(string(out), "FAILED (") {
				t.Errorf("the test ended with %v, want a failure:\n%s", err, out)
			}
		})
	}
}

// TestPythonDelegateAwaitsStandby: each driver must notice the warning of a cancelled wait.
func TestPythonDelegateAwaitsStandby(t *testing.T) {
	t.Parallel()
	w := newDelegateWorld(t, bankA+"+standby")
	for library, m := range map[string]mutant{
		"psycopg":  {file: "psycopg/driver.py", old: "raise NotReplicatedError(", new: "("},
		"asyncpg":  {file: "asyncpg.py", old: "raise NotReplicatedError(", new: "("},
		"psycopg2": {file: "psycopg2.py", old: "warnings := _drop_logs(notices):", new: "False:"},
	} {
		t.Run(library, func(t *testing.T) {
			i := slices.IndexFunc(pythonClient.libraries, hasName(library))
			m.file = "gavel/_libraries/" + m.file
			run := func(d *drivers) error {
				l := pythonClient.libraries[i]
				return w.newTrial(l, d.get(t, l), &party{size: 1}, hang).
					try(delegateRow("cancelled-wait", "", delegateCancelledWait))
			}
			rig.Must(t, run(&drivers{t: t, language: pythonClient}))
			err := run(&drivers{t: t, language: pythonClient, edit: m.write})
			if err == nil || !strings.Contains(err.Error(), "the standby lacks") {
				t.Errorf("the mutant has failed with %v", err)
			}
		})
	}
}

func hasName(name string) func(*library) bool {
	return func(l *library) bool { return l.name == name }
}

// TestEarlyWorkers logs how often a job arrives before the other database shows its data. The
// variable JOBS sets the number of jobs. A task that waits must always find the data.
func TestEarlyWorkers(t *testing.T) {
	run := func(t *testing.T, w *world, flags ...string) {
		dir := copyClient(t, t.TempDir(), pythonClient)
		args := append([]string{cmp.Or(os.Getenv("JOBS"), "20")}, flags...)
		out := languages.Output(t, w.pythonAtDelegate(t, dir, "jobs", args...)...)
		if t.Log(out); !strings.Contains(out, "in a task that waits: 0\n") {
			t.Error("a task that waits has missed the data")
		}
	}
	t.Run("delegate", func(t *testing.T) { run(t, newDelegateWorld(t, bankA)) })
	t.Run("prepared", func(t *testing.T) {
		w := newDelegateWorld(t, bankA+"+slots")
		rig.Must(t, w.Database(bankA).Exec(t.Context(), pgserver.UndoChoiceSQL))
		rig.Must(t, w.failOver())
		run(t, w, "--outbox")
	})
}
