//go:build soak

package clients

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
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

func TestPythonServers(t *testing.T) {
	t.Parallel()
	dir := copyClient(t, t.TempDir(), pythonClient)
	newWorld(t).runProgram(t, pythonPath(dir)+":"+filepath.Join(dir, "tests", "misuse"),
		languages.PythonEnvironment(t, root, "requirements-servers.txt"), "-m", "unittest",
		"discover", "--verbose", "--start-directory", filepath.Join(dir, "tests", "servers"))
}

// ordinaryMutants have the name of a Python test as their behaviour. TestOrdinary is Django's.
var ordinaryMutants = []mutant{
	{behaviour: "Ordinary.test_early_end_commits_nothing",
		file: "gavel/_postgres/ordinary.py",
		old:  "not lead.text or lead.ends_transaction", new: "not lead.text"},
	{behaviour: "TestOrdinary.test_early_end_commits_nothing",
		file: "gavel/_postgres/ordinary.py",
		old:  `and ";" not in text `, new: ""},
	{behaviour: "Ordinary.test_plain_psycopg2_has_its_guard_from_begin",
		file: "gavel/_libraries/sqlalchemy/session_ordinary.py",
		old:  "driver.needs_guard_from_begin()", new: "False"},
	{behaviour: "TestOrdinary.test_kept_handle_cannot_commit",
		file: "gavel/django/_ordinary.py",
		old:  "self._driver.needs_guard_from_begin()", new: "False"},
	{behaviour: "Ordinary.test_kept_handle_cannot_commit",
		file: "gavel/_libraries/psycopg/driver.py",
		old:  "connection._gavel_has_lent_pgconn = True", new: "pass"},
	{behaviour: "Ordinary.test_handle_of_a_creator_cannot_commit",
		file: "gavel/_libraries/psycopg/driver.py",
		old:  "= _is_pgconn_shared(fields)", new: "= False"},
	{behaviour: "Ordinary.test_earlier_connection_is_guarded_only_while_its_handle_is_shared",
		file: "gavel/_libraries/psycopg/driver.py",
		old:  "= _is_pgconn_shared(fields)", new: "= True"},
	{behaviour: "Ordinary.test_handle_of_a_proxy_cannot_commit",
		file: "gavel/_libraries/compatibility.py",
		old:  `"__getattr__"`, new: `""`},
	{behaviour: "TestOrdinary.test_pooled_connection_is_guarded_only_after_lending",
		file: "gavel/django/postgresql/base.py",
		old:  "watch_new_connection(connection)  #", new: "#"},
	{behaviour: "Ordinary.test_cursor_of_an_event_cannot_commit",
		file: "gavel/_postgres/branch.py",
		old:  "if ordinary.has_early_guard", new: "if False"},
	{behaviour: "TestOrdinary.test_early_end_commits_nothing",
		file: "gavel/_libraries/psycopg/driver.py",
		old:  "is_called_by_program(caller)", new: "False"},
	{behaviour: "Ordinary.test_unseen_end_is_loud",
		file: "gavel/_postgres/ordinary.py",
		old:  "self.driver.status() is not _IDLE if", new: "True if"},
	{behaviour: "TestOrdinary.test_autocommit_of_the_driver_commits_nothing",
		file: "gavel/_postgres/ordinary.py",
		old:  "not self.driver.is_autocommit()", new: "True"},
	{behaviour: "Ordinary.test_autocommit_of_the_driver_commits_nothing",
		file: "gavel/_libraries/sqlalchemy/adapters.py",
		old:  "bool(self._adapted.autocommit)", new: "False"},
	{behaviour: "Ordinary.test_failures_are_loud_and_reported",
		file: "gavel/_core/ordinary.py",
		old:  "not branch.is_intact()", new: "False"},
	{behaviour: "Ordinary.test_adoption_waits_for_concurrent_statements",
		file: "gavel/_postgres/ordinary.py",
		old:  " or self.running_calls", new: ""},
	{behaviour: "Ordinary.test_lost_commit_is_in_doubt",
		file: "gavel/_core/ordinary.py",
		old:  "not is_statement_error(error)", new: "False"},
	{behaviour: "Ordinary.test_adoption_survives_its_savepoint",
		file: "gavel/_postgres/branch.py",
		old:  "= ordinary.may_have_savepoint", new: "= False"},
	{behaviour: "Ordinary.test_savepoint_cannot_hide_an_early_end",
		file: "gavel/_postgres/branch.py",
		old:  `self._start_time not in ("", start_time)`, new: "False"},
	{behaviour: "Ordinary.test_savepoint_cannot_hide_an_early_end",
		file: "gavel/_postgres/guard.py",
		old:  "and lead.ends_transaction", new: "and False"},
	{behaviour: "Suspension.test_commit_after_hidden_writes_is_atomic",
		file: "gavel/_core/implicit.py",
		old:  "await self._resume()  #", new: "#"},
	{behaviour: "Suspension.test_query_that_writes_keeps_the_timeout",
		file: "gavel/_core/implicit.py",
		old:  "not await branch.has_only_read()", new: "False"},
	{behaviour: "TestOrdinary.test_each_adoption_survives_its_savepoint",
		file: "gavel/django/_ordinary.py",
		old:  "block.adopt(adapter)", new: "pass"},
	{behaviour: "TestOrdinary.test_closing_an_earlier_iterator_does_not_fail_a_block",
		file: "gavel/django/postgresql/base.py",
		old:  "if block and not cursor.withhold", new: "if False"},
	{behaviour: "TestOrdinary.test_closing_an_earlier_iterator_does_not_fail_a_block",
		file: "gavel/_libraries/psycopg/driver.py",
		old:  `("_set_", "_close_gen")`, new: `"_set_"`},
	{behaviour: "TestOrdinary.test_inner_block_cannot_hide_a_lost_connection",
		file: "gavel/django/_ordinary.py",
		old:  "if inner.savepoint and", new: "if False and"},
	{behaviour: "TestOrdinary.test_driver_is_refused_before_its_database_has_joined",
		file: "gavel/django/_ordinary.py",
		old:  "raise fail_as_unjoined(", new: "("},
}

func TestPythonOrdinaryMutants(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for _, m := range ordinaryMutants {
		t.Run(m.behaviour, func(t *testing.T) {
			dir := copyClient(t, t.TempDir(), pythonClient)
			m.write(t, dir)
			command := append(w.setUpSessionTests(t, dir, "0"), "test_ordinary."+m.behaviour)
			class, test, _ := strings.Cut(m.behaviour, ".")
			if class == "TestOrdinary" {
				command = w.withDjangoEnv(t, dir, "CACHE=off", languages.PythonEnvironment(t, root),
					"-m", "django", "test", "--settings=project.engine.settings",
					"--testrunner=project.runner.Runner", "project.engine.ordinary."+m.behaviour)
			}
			code, out := testproc.Run(t, testproc.Command(nil, command...))
			if code == 0 || !strings.Contains(out, ", in "+test) {
				t.Errorf("the test did not fail without %q:\n%s", m.old, out)
			}
		})
	}
}
