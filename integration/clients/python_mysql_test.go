//go:build integration || soak

package clients

import (
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

const (
	djangoAtMySQL = "django test --settings=project.engine.settings " +
		"--testrunner=project.runner.Runner project.mysql"
	sessionsAtMySQL = "unittest at_mysql.Sessions"
)

// setUpPythonAtMySQL creates the tables. Its result builds the command line that runs a module.
func (w *world) setUpPythonAtMySQL(
	t *testing.T, dir, driver string,
) func(arguments string, env ...string) []string {
	for bank, m := range w.mysql {
		rig.Must(t, m.Exec(t.Context(), `CREATE TABLE IF NOT EXISTS session_order
				(id int PRIMARY KEY, code int UNIQUE, CHECK (code >= 0))`,
			"CREATE TABLE IF NOT EXISTS session_invoice LIKE session_order",
			`CREATE FUNCTION IF NOT EXISTS add_order(n int) RETURNS int DETERMINISTIC
				BEGIN INSERT INTO session_order (id) VALUES (n); RETURN n; END`,
			"CREATE PROCEDURE IF NOT EXISTS add_within() SELECT add_order(1)",
			`CREATE PROCEDURE IF NOT EXISTS add_alone() BEGIN
				DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN END;
				START TRANSACTION; DO add_order(1); COMMIT; END`,
			"CREATE PROCEDURE IF NOT EXISTS create_temporary() CREATE TEMPORARY TABLE t (n int)",
			`CREATE PROCEDURE IF NOT EXISTS try_statement(s text) BEGIN
				DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN END;
				SET @s = s; PREPARE s FROM @s; EXECUTE s; END`,
			"GRANT ALL ON "+bank+".* TO app", "GRANT ALL ON test_"+bank+".* TO app"))
	}
	path := pythonPath(dir) + ":" + dir + "/tests/misuse:" + dir + "/tests/sessions"
	python := []string{languages.PythonEnvironment(t, root), "-m"}
	return func(arguments string, env ...string) []string {
		return slices.Concat([]string{"env", path, "CACHE=off", "DRIVER=" + driver},
			w.listMySQLEnv(), env, python, strings.Fields(arguments))
	}
}

func pythonMySQLMutant(behaviour, file, old, new, says string) mutant {
	return mutant{behaviour: behaviour, library: "pymysql", file: "gavel/" + file + ".py",
		old: old, new: new, says: says}
}

// pythonMySQLMutants are for the layout mariadb-mysql.
func pythonMySQLMutants() []mutant {
	const branch, guard, xa = "_mysql/branch", "_mysql/guard", "_mysql/transactions"
	const reservations, moved = "_transport/reservations", "changed by -30 and +30"
	m := pythonMySQLMutant
	service := m("attached-service", branch, "await_decision(), None", "None, None", "without need")
	serviceRetry := m("attached-service-lost-reply", "_transport/service",
		"Timeouts(limit, left, left,", "Timeouts(limit, 0, 0,", "the service's retry")
	service.library, serviceRetry.library = "django", "django"
	return []mutant{
		m("error-ignored", guard, "number in sql.FATAL", "False", moved),
		m("paused-process", xa, "sql.IDLE_MARGIN_SECONDS", "600", "stays locked"),
		m("retries", "_mysql/driver", "number in sql.CONFLICTS", "False", "led to 1 attempts"),
		m("mysql-timeout", guard, "self.driver.run_separately, kill", "self.driver.disconnect",
			"stays locked"),
		m("mysql-hidden-commit", branch, "not was_open and", "False and", "whose update remains"),
		m("mysql-addresses", "_mysql/server", `not registered.get("system")`, "True",
			"is registered"),
		m("mysql-refusals", branch, "if scope.locks:", "if False:", moved),
		m("mysql-session", branch, "self._xa.unlock", "bool", "the session after a rollback"),
		m("mysql-settings", "_mysql/server", `self._row[3] != "1"`, "False", "a crash could lose"),
		m("mysql-backup-lock", branch, "self.is_preparing = True", "self.is_ending = True",
			"has not got its lock"),
		m("mysql-barrier-waits", guard, "run_blocking(self.barrier.wait())", "pass", "22012"),

		m("attached-metadata-lock", branch, `"mayStayAttached"`, `""`, "no metadata lock"),
		m("attached-old-begin", branch, `"mayStayAttached"`, `"branch"`, "without support"),
		m("attached-visible", "_core/attached", "if pending else", "if False else", "did not wait"),
		m("attached-no-release", "_core/attached", ` and at.get("released")`, "",
			"a commit without a release"),
		m("attached-in-doubt", branch, "elif commits is False:", "else:", "changed by +0 and +30"),
		m("attached-lost-reply", "_transport/service", "self._patience, self._patience)", "0, 0)",
			"has given up its branch"),
		m("attached-concurrent", "_core/attached", "branch.start_commit()", "pass",
			"has not sent XA COMMIT"),
		m("attached-late", branch, ">= limit / 1000", "< 0", "reused after a late commit"),
		service, serviceRetry,

		m("native-lock-timeout", guard, "return self.is_enclosed or", "return True or",
			"want SQLSTATE 40001"),
		m("native-implicit-commit", guard, "if self.is_unnamed:", "if False:", "changed by +1"),
		m("native-no-coordinator", xa, "self._driver.run(sql.CHECK_GUARD)", "", "a hidden commit"),
		m("native-no-coordinator", reservations, "os.getpid() in self._outages", "False",
			"has waited"),
		m("native-alone", "_core/commit", "branch.needs_two_phases()", "False",
			"one phase is unsafe: true"),
		m("native-draining", reservations, `"RESOURCE_UNAVAILABLE"`, `"OTHER"`, "one database"),
		m("native-retry", "_core/commit", "_needs_coordinator.get()", "False",
			"no coordinator was available"),
	}
}

// pythonMySQLProgramMutants have the arguments of Python in place of a behaviour, and the driver
// in place of a library.
func pythonMySQLProgramMutants() []mutant {
	const engine, branch = "django/mysql/base", "_mysql/branch"
	m := pythonMySQLMutant
	reconnect := m(sessionsAtMySQL, "_mysql/guard", "self.driver.has_lost_session()", "False",
		"test_reconnect")
	reconnect.library = "mysqldb"
	return []mutant{
		reconnect,
		m(djangoAtMySQL, engine, "raise fail_as_unjoined(", "print(", "test_driver_call"),
		m(djangoAtMySQL, engine, "and not database.gavel_adapter", "and False",
			"test_atomic_migration"),
		m(djangoAtMySQL, engine, "if autocommit or not", "if not", "test_autocommit"),
		m(djangoAtMySQL, "_libraries/django_engine", "database.closed_in_transaction = False",
			"pass", "test_thread_connects_again"),
		m(sessionsAtMySQL, branch, "self.hold_attached(lambda: True)", "pass", "test_waiting"),
		m(sessionsAtMySQL, "_mysql/guard", "self.driver.drop_stream(fail)", "None",
			"shorten_a_stream"),
		m(sessionsAtMySQL, "_scope", "self.has_refused_work |= is_work", "pass", "refused_cleanup"),
		m(djangoAtMySQL, "django/_backend", "and peer is not self", "and False", "refused_cleanup"),
		m(sessionsAtMySQL, "_mysql/guard", "                hook()", "                pass",
			"test_write_counts"),
		m(sessionsAtMySQL, branch, " or self.may_have_results()", "", "end_a_stream"),
		m(sessionsAtMySQL, "_branch/turns", "turns.add(_ROWS)", "pass", "keep_their_locks"),
		m(sessionsAtMySQL, "_branch/turns", "self._check_configuration(request)", "pass",
			"another_configuration"),
		m(sessionsAtMySQL, "_mysql/variables", "read_value(expression) != value", "False",
			"of_an_ended_session"),
		m(sessionsAtMySQL, "_libraries/sqlalchemy/statements",
			"connection._gavel_users.resume(connection)", "pass", "values_of_its_checkout"),
		m(sessionsAtMySQL, branch, "self._counts != before", "False", "test_close_within"),
		m(sessionsAtMySQL, branch, "self.check_procedures()", "", "test_procedure"),
		m(sessionsAtMySQL, "_mysql/branch_sql", "|truncate", "", "test_swallowed_ddl"),
		m(djangoAtMySQL, "django/_backend", "def temporary_", "def unused_", "test_first_block"),
		m(sessionsAtMySQL, branch, "driver.session.next_modes", "False", "test_level"),
		m(sessionsAtMySQL, "_libraries/mysql", `"_gavel_session" not in fields`, "False",
			"test_mode_before"),
		m(sessionsAtMySQL, "_libraries/imports", "name in names", "False", "before_the_client"),
		m(sessionsAtMySQL, "_mysql/guard", "SESSION_MODE.match", "END.match", "test_caught_misuse"),
		m(sessionsAtMySQL, "_mysql/guard", "map(ROLLBACK_TO.match", "map(END.match",
			"test_caught_misuse"),
	}
}

const (
	djangoWithMarkers   = djangoAtMySQL + ".markers project.mysql.tests"
	sessionsWithMarkers = "unittest with_markers.Markers"
)

// pythonMarkerMutants are program mutants for the layout mariadb-mysql+markers.
func pythonMarkerMutants() []mutant {
	const branch, guard, ordinary = "_mysql/branch", "_mysql/guard", "_mysql/ordinary"
	const commit, driver = "_core/commit", "_mysql/driver"
	m := func(file, old, new, says string) mutant {
		return pythonMySQLMutant(sessionsWithMarkers, file, old, new, says)
	}
	django := func(file, old, new, says string) mutant {
		return pythonMySQLMutant(djangoWithMarkers, file, old, new, says)
	}
	reconnect := m(ordinary, "driver.get_thread_id() != session.identified_thread", "False",
		"test_reconnect_before_the_block")
	silent := m(ordinary, "|= self._driver.is_autocommit()", "|= False", "test_silent_reconnect")
	reconnect.library, silent.library = "mysqldb", "mysqldb"
	return []mutant{
		reconnect, silent,
		m(guard, "self.scope.follows_framework and", "False and", "test_lone_session"),
		m(branch, " or self.is_unchecked():\n            return\n        self.discard",
			":\n            return\n        self.discard", "test_guard_is_the_only"),
		m(commit, "self._try_delegate(branch, enlistment)", "pass", "test_only_the_second"),
		m(branch, "not self.run_internal(delegate.try_end)", "False", "test_deadlock_before"),
		m(ordinary, "effect > (sql.CALLS if self.counts else sql.KEEPS)", "False",
			"test_hidden_commit"),
		m("_libraries/mysql", "guard.delegate.record_stream()", "pass", "test_deadlock_in_a"),
		m(ordinary, "!= self.counts", "is None", "test_hidden_commit"),
		m(guard, "self.continue_text(delegate.check_calls)", "pass", "test_deadlock_after"),
		m(ordinary, "self.check_calls()\n        self._", "self._", "test_deadlock_after"),
		m(guard, "self.driver.is_autocommit()", "False", "test_autocommit_of_a_procedure"),
		m(guard, "(READS_DIAGNOSTICS.search", "(END.match", "test_check_of_a_call"),
		m("_scope", "claim.may_keep_changes()", "False", "test_lone_failure"),
		m(guard, "self.delegate or any(map(BEGIN", "any(map(BEGIN", "test_text_that_commits"),
		m(commit, "list(self._enlistments), False", "list(self._enlistments), True",
			"test_text_that_commits"),
		m("_branch/enlistment", " and not self.read_only", "", "test_read_only"),
		m(guard, "number not in sql.CONFLICTS", "False", "test_own_block_survives"),
		m(ordinary, "if self._restores_autocommit:", "if False:", "test_own_block_survives"),
		m(driver, "in self.session.next_modes:", "in ():", "test_pending_mode"),
		m(ordinary, "if session.may_have_transaction:", "if False:", "test_open_transaction"),
		m("_mysql/server", "current.database != self.database", "False", "test_other_database"),
		m(branch, "self.watch_call(self.delegate.name.unlock)", "", "before_the_commit"),
		m("_transport/service", "if has_no or ", "if not has_no and ", "test_lost_grant"),
		m(commit, "self._service.xa_resources.add(resource)", "pass", "without_grants"),
		m(commit, `self._service.xa_resources.discard(branch["resource"])`, "pass",
			"without_grants"),
		django("django/_blocks", "first.gavel_allows_ddl or ", "", "test_migration_keeps"),
		django("django/_blocks", "+ MAX_TIMEOUT, True", "+ MAX_TIMEOUT, False", "test_lone_block"),
		django("_libraries/mysql", "if DEFINES_PROGRAM.match(statement):", "if False:",
			"test_definition"),
	}
}

func TestPythonMarkerMutantsFit(t *testing.T) {
	dir := clientFolder(t, pythonClient)
	for _, m := range pythonMarkerMutants() {
		if _, _, err := m.apply(dir); err != nil {
			t.Errorf("%s: %v", m.says, err)
		}
	}
}
