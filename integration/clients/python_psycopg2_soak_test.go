//go:build soak

package clients

import (
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// psycopg2Command returns the command line that runs a class or a test on psycopg2. Classes whose
// names start with Test are Django's. python is the interpreter, up to the name of the module.
func (w *world) psycopg2Command(t *testing.T, dir, name string, python ...string) []string {
	if strings.HasPrefix(name, "Test") {
		return w.withDjangoEnv(t, dir, slices.Concat([]string{"CACHE=off", "DRIVER=psycopg2"},
			python, []string{"django", "test", "--settings=project.engine.settings",
				"--testrunner=project.runner.Runner", "project.engine.ordinary." + name})...)
	}
	command := w.setUpSessionTests(t, dir, "0")
	return slices.Concat(command[:slices.Index(command, "-m")-1], python,
		[]string{"unittest", "test_psycopg2." + name})
}

// TestPsycopg2UnderOtherLibraries runs ordinary transactions under gevent with psycogreen, and
// under each tracer. The traces must lack the flag that precedes the first statement.
func TestPsycopg2UnderOtherLibraries(t *testing.T) {
	t.Parallel()
	w, dir := newWorld(t), copyClient(t, t.TempDir(), pythonClient)
	python := languages.PythonEnvironment(t, root, "requirements-tracers.txt",
		"requirements-servers.txt")
	for _, name := range []string{"gevent", "datadog", "opentelemetry", "sentry"} {
		t.Run(name, func(t *testing.T) {
			traces := &pythonTraces{}
			url := w.startServer(traces.collect).URL
			for _, tests := range []string{"Implicit", "TestHiddenCursor",
				"TestOrdinary.test_held_cursor_adds_no_statement"} {
				languages.Output(t, w.psycopg2Command(t, dir, tests,
					python, "-m", "driver.under", name, url)...)
			}
			traces.mu.Lock()
			defer traces.mu.Unlock()
			got := traces.bodies.String()
			for _, table := range []string{"session_order", "project_order"} {
				if name != "gevent" && !strings.Contains(got, table) {
					t.Errorf("%d bytes of traces lack %s", len(got), table)
				}
			}
			if strings.Contains(got, "gavel.ordinary") {
				t.Error("the traces have the flag")
			}
		})
	}
}

const (
	pythonFlaggedFile   = "gavel/_postgres/flagged.py"
	psycopg2ClassFile   = "gavel/_libraries/psycopg2_connection.py"
	psycopg2CursorsFile = "gavel/_libraries/psycopg2_cursors.py"
	djangoOrdinaryFile  = "gavel/django/_ordinary.py"
	psycopg2BranchFile  = "gavel/_postgres/branch.py"
	psycopg2EndingsTest = "Implicit.test_calls_that_end_the_transaction_commit_nothing"
	psycopg2HazardTest  = "Implicit.test_hidden_commit_is_heuristic"
	psycopg2AddedTest   = "Implicit.test_commit_that_is_added_to_a_text_is_heuristic"
)

// psycopg2Mutants have the name of a Python test as their behaviour.
var psycopg2Mutants = []mutant{
	{behaviour: psycopg2HazardTest, file: pythonFlaggedFile,
		old: "if not is_same:", new: "if False:"},
	{behaviour: psycopg2HazardTest, file: pythonFlaggedFile,
		old: "else driver.has_library_transaction()", new: "else False"},
	{behaviour: psycopg2HazardTest, file: psycopg2ClassFile,
		old: "_call_joined(self, super().rollback)", new: "super().rollback()"},
	{behaviour: psycopg2HazardTest, file: psycopg2ClassFile,
		old: "claim.check_hidden_calls()", new: "pass"},
	{behaviour: psycopg2AddedTest, file: psycopg2CursorsFile,
		old: "if Lead(text).ends_transaction:", new: "if False:"},
	{behaviour: "Implicit.test_first_statement_of_any_form_has_the_flag", file: pythonFlaggedFile,
		old: "            self._send_flag()", new: "            pass"},
	{behaviour: "Implicit.test_hidden_savepoint_survives_the_join", file: psycopg2BranchFile,
		old: "self.may_lose_marker and self.driver.has_hidden_cursors", new: "False"},
	{behaviour: "Implicit.test_failure_only_postpones_the_proof", file: psycopg2BranchFile,
		old: "self._ordinary.check_hidden_calls()", new: "pass"},
	{behaviour: "Explicit.test_hidden_write_survives_a_late_snapshot", file: psycopg2BranchFile,
		old: "if opening.can_restart and self.has_cursor and", new: "if False and"},
	{behaviour: psycopg2EndingsTest, file: psycopg2ClassFile, old: "driver.seal()", new: "pass"},
	{behaviour: "Implicit.test_modes_cannot_change_before_the_first_statement",
		file: psycopg2ClassFile, old: `set_session = _join_first("set_session")`, new: "pass"},
	{behaviour: "Implicit.test_lookups_do_not_roll_back", file: psycopg2ClassFile,
		old: "if is_ordinary else", new: "if False else"},
	{behaviour: "Implicit.test_source_of_rows_can_use_another_database", file: psycopg2CursorsFile,
		old: "claim.scope.is_ordinary = False", new: "pass"},
	{behaviour: "Implicit.test_lent_handle_keeps_the_guard_on_its_connection",
		file: psycopg2ClassFile, old: "self._gavel_has_lent_handle = True", new: "pass"},
	{behaviour: "TestHiddenCursor.test_inner_block_undoes_its_write_or_fails",
		file: djangoOrdinaryFile, old: "= inner.savepoint is not None", new: "= False"},
	{behaviour: "TestHiddenCursor.test_connection_cannot_commit_a_first_write",
		file: psycopg2CursorsFile, old: "scope.adopt()", new: "pass"},
	{behaviour: "TestHiddenCursor.test_write_at_a_dormant_database_is_refused",
		file: djangoOrdinaryFile, old: "driver.suspend_autocommit()", new: "pass"},
}

func TestPsycopg2Mutants(t *testing.T) {
	t.Parallel()
	w, python := newWorld(t), languages.PythonEnvironment(t, root)
	for _, m := range psycopg2Mutants {
		t.Run(m.behaviour, func(t *testing.T) {
			dir := copyClient(t, t.TempDir(), pythonClient)
			m.write(t, dir)
			command := w.psycopg2Command(t, dir, m.behaviour, python, "-m")
			_, test, _ := strings.Cut(m.behaviour, ".")
			code, out := testproc.Run(t, testproc.Command(nil, command...))
			if code == 0 || !strings.Contains(out, ", in "+test) {
				t.Errorf("the test did not fail without %q:\n%s", m.old, out)
			}
		})
	}
}
