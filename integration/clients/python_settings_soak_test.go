//go:build soak

package clients

import (
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

const (
	pythonSettingsFile = "gavel/_postgres/settings.py"
	pythonLendingFile  = "gavel/_libraries/sqlalchemy/lending.py"
	pythonSessionFile  = "gavel/_libraries/sqlalchemy/session.py"
)

// pythonSettingsMutants have the name of a test in local_settings.py as their behaviour.
var pythonSettingsMutants = []mutant{
	{behaviour: "Sessions.test_tenant_sees_only_its_rows", file: "gavel/_postgres/guard.py",
		old: "if self.settings and _uses_settings(kind, lead)", new: "if False"},
	{behaviour: "Sessions.test_seeded_programs_match_plain_sessions", file: pythonSettingsFile,
		old: `if scope == "rollback" or key`, new: `if scope != "rollback" and key`},
	{behaviour: "Sessions.test_kept_connections_have_their_own_values", file: pythonLendingFile,
		old: "user._gavel_sender.lend_driver()", new: "pass"},
	{behaviour: "Sessions.test_session_wide_value_wins_and_outlives_the_block",
		file: pythonSettingsFile, old: "if committed and (sender", new: "if False and (sender"},
	{behaviour: "Sessions.test_savepoint_undoes_a_session_wide_value", file: pythonSettingsFile,
		old: "_undo_changes(changes, name, value)", new: "pass"},
	{behaviour: "Sessions.test_listeners_match_their_connections", file: pythonSessionFile,
		old: "self.block.views.append(view)", new: "pass"},
	{behaviour: "Sessions.test_privileged_setting_is_restored", file: pythonSettingsFile,
		old: "self._setters.get(name, {})", new: "{}"},
	{behaviour: "Sessions.test_stream_keeps_its_values", file: pythonSettingsFile,
		old: "else:\n                self.prepare_hidden_calls(sender)",
		new: "else:\n                pass"},
	{behaviour: "Sessions.test_earlier_stream_of_the_block_keeps_its_values",
		file: pythonSessionFile, old: "sender.end(committed=self.is_committed)", new: "pass"},
	{behaviour: "Sessions.test_batch_and_misspelled_name", file: "gavel/_postgres/opening.py",
		old: "parameters if isinstance(parameters, (list, tuple)) else ()", new: "()"},
	{behaviour: "Sessions.test_deferred_trigger_gets_the_last_values",
		file: "gavel/_postgres/branch.py", old: "await self.settings.apply_latest()", new: "pass"},
	{behaviour: "Sessions.test_timeout_is_not_lifted", file: pythonSettingsFile,
		old: "if _TIMEOUT.match(name) and", new: "if False and"},
	{behaviour: "Sessions.test_lock_precedes_the_snapshot", file: pythonSettingsFile,
		old: "self._branch.opening.statements += statements", new: "pass"},
	{behaviour: "Sessions.test_message_belongs_to_the_block", file: "gavel/_postgres/branch.py",
		old: "self.settings.run_as_outer(send)", new: "send()"},
	{behaviour: "TestModes.test_block_ends_its_settings",
		file: "gavel/_libraries/sqlalchemy/adapters.py",
		old:  "begin_test_block(link.branch)", new: "pass"},
	{behaviour: "TestModes.test_registered_factory_ends_its_settings",
		file: "gavel/_libraries/sqlalchemy/sources.py",
		old:  "senders[transaction] = settings.begin_in_test()", new: "pass"},
	{behaviour: "TestModes.test_block_on_a_blocking_pool_ends_its_settings",
		file: pythonSettingsFile, old: "if committed and self._needs",
		new: "if False and self._needs"},
}

// listPythonHelperMutants returns mutants that have a test in with_helpers.py as their behaviour.
func listPythonHelperMutants() []mutant {
	const turns, cleanup, settings = "_branch/turns", "_postgres/cleanup", "_postgres/settings"
	const session, listeners = "_libraries/sqlalchemy/session", "_libraries/sqlalchemy/listeners"
	m := func(test, file, old, new string) mutant {
		return mutant{behaviour: test, file: "gavel/" + file + ".py", old: old, new: new}
	}
	return []mutant{
		m("Turns.test_concurrent_sessions_keep_their_locks", turns, "turns.add(_ROWS)", "pass"),
		m("Turns.test_concurrent_inner_blocks_keep_their_locks", "_core/nesting",
			"self._helper.enclose()", "pass"),
		m("Turns.test_inner_blocks_on_a_pool_keep_their_locks", "_postgres/guard",
			"if needs_turns and", "if False and"),
		m("Turns.test_update_waits_for_a_lock_and_reads_pass", turns,
			`"constraints", "changes", *TEMPORARY`, `"constraints", *TEMPORARY`),
		m("Turns.test_work_within_a_holder_passes", turns, "request.session.enclose()", "pass"),
		m("Turns.test_attempt_at_the_lock_of_an_open_session_is_refused", turns,
			"self._check_attempt(request)", "pass"),
		m("Turns.test_wait_for_an_idle_holder_fails", turns, "elif idle_time >= IDLE_LIMIT",
			"elif False"),
		m("Turns.test_claim_lapses_unless_its_holder_reads_the_table", turns,
			"if table in holding.lapsed and", "if False and"),
		m("Turns.test_read_after_the_lapse_of_a_function_is_refused", turns,
			"self._record_overtaking(request)", "pass"),
		m("Turns.test_value_of_another_writer_is_refused", turns, `effects.has("recalls")`,
			"False"),
		m("Turns.test_savepoint_cannot_release_the_lock_of_another_session", session,
			" or has_new_locks", ""),
		m("Lifetimes.test_hidden_setting_ends_with_its_session", settings,
			"if text and may_set and is_inner", "if False"),
		m("Lifetimes.test_new_function_is_noticed", "_postgres/catalog",
			"self._read_at = time.monotonic()", "self._read_at = math.inf"),
		m("Lifetimes.test_setting_of_a_stream_ends_with_its_session",
			"_libraries/sqlalchemy/statements", "identify_first_fetch(context, cursor)", "pass"),
		m("Lifetimes.test_setting_of_an_extension_is_restored", settings, " and has_snapshot",
			" and False"),
		m("Lifetimes.test_session_wide_value_is_private_until_the_commit", settings,
			"self._fix_values(sender.lasting, others)", "pass"),
		m("Lifetimes.test_session_wide_value_of_a_closed_session_does_not_outlive_the_block",
			settings, "has_stray_settings = True", "has_stray_settings = False"),
		m("Lifetimes.test_driver_returns_to_its_session", settings, "(*earlier, self)", "(self,)"),
		m("Lifetimes.test_kept_cursors_have_the_values_of_their_sessions",
			"_libraries/sqlalchemy/lending", "    lend_driver(user)", "    pass"),
		m("Lifetimes.test_switch_waits_for_a_call_that_the_guard_cannot_see", "_postgres/branch",
			"and not may_continue", "and False"),
		m("Lifetimes.test_temporary_table_ends_with_its_session", settings,
			"ChainMap(identity or {}, outer, sender.values)", "sender.values"),
		m("Lifetimes.test_table_of_the_block_is_emptied", cleanup, "found | emptied", "found"),
		m("Lifetimes.test_rows_of_a_table_with_an_unknown_clause_are_not_reused", cleanup,
			"and not _CLEAR.match(text)", "and False"),
		m("Lifetimes.test_table_and_modes_have_one_owner", cleanup, "if owner is user", "if True"),
		m("Lifetimes.test_constraints_and_cursors_end_with_their_session", cleanup,
			`in ("cursor", "constraints")`, `in ("cursor",)`),
		m("Events.test_begin_listener_runs_for_each_session", session, "bind.dispatch.begin(view)",
			"pass"),
		m("Events.test_checkout_listener_runs_for_each_session", settings,
			"sender.values.update(self._pooled)", "pass"),
		m("Events.test_listener_may_note_its_setting_in_info", session, "separate_info(view)",
			"pass"),
		m("Events.test_connect_listener_runs_for_each_session", listeners, "listener(connection)",
			"pass"),
		m("Events.test_pool_events_alternate_without_a_reset", listeners,
			"listener(driver, record)",
			"pass"),
		m("Events.test_sessions_have_their_own_options", "_libraries/sqlalchemy/session_binds",
			"connection._execution_options = util.immutabledict(outer)", "pass"),
		m("Events.test_other_isolation_level_is_refused", "_libraries/sqlalchemy/session_binds",
			"bool(self.factory.pinned) or", "True or"),
	}
}

func TestPythonSettingsMutants(t *testing.T) {
	t.Parallel()
	testSessionMutants(t, "local_settings", pythonSettingsMutants)
}

func TestPythonHelperMutants(t *testing.T) {
	t.Parallel()
	testSessionMutants(t, "with_helpers", listPythonHelperMutants())
}

func testSessionMutants(t *testing.T, module string, mutants []mutant) {
	w := newWorld(t)
	w.createTenantTables(t)
	for _, m := range mutants {
		t.Run(m.behaviour, func(t *testing.T) {
			dir := copyClient(t, t.TempDir(), pythonClient)
			m.write(t, dir)
			command := append(w.setUpSessionTests(t, dir, "3"), module+"."+m.behaviour)
			_, test, _ := strings.Cut(m.behaviour, ".")
			code, out := testproc.Run(t, testproc.Command(nil, command...))
			if code == 0 || !strings.Contains(out, ", in "+test) {
				t.Errorf("the test did not fail without %q:\n%s", m.old, out)
			}
		})
	}
}
