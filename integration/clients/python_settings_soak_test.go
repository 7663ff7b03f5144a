//go:build soak

package clients

import (
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

const (
	pythonSettingsFile = "gavel/_postgres/settings.py"
	pythonViewsFile    = "gavel/_libraries/sqlalchemy/views.py"
)

// pythonSettingsMutants have the name of a test in local_settings.py as their behaviour.
var pythonSettingsMutants = []mutant{
	{behaviour: "Sessions.test_tenant_sees_only_its_rows", file: "gavel/_postgres/guard.py",
		old: "if self.settings and _uses_settings(kind, lead)", new: "if False"},
	{behaviour: "Sessions.test_seeded_programs_match_plain_sessions", file: pythonSettingsFile,
		old: `if scope == "rollback" or key`, new: `if scope != "rollback" and key`},
	{behaviour: "Sessions.test_kept_connections_have_their_own_values", file: pythonViewsFile,
		old: "connection._gavel_sender.lend_driver()", new: "pass"},
	{behaviour: "Sessions.test_session_wide_value_wins_and_outlives_the_block",
		file: pythonSettingsFile, old: `if scope == "session" else`, new: "if False else"},
	{behaviour: "Sessions.test_savepoint_undoes_a_session_wide_value", file: pythonSettingsFile,
		old: "_undo_changes(changes, name, value)", new: "pass"},
	{behaviour: "Sessions.test_threads_keep_their_values_during_the_checks_for_writes",
		file: pythonSettingsFile, old: "and not may_continue", new: "and False"},
	{behaviour: "Sessions.test_listeners_match_their_connections", file: pythonViewsFile,
		old: "sender.settings.kept.append(view)", new: "pass"},
	{behaviour: "Sessions.test_privileged_setting_is_restored", file: pythonSettingsFile,
		old: "self._setters.get(name, {})", new: "{}"},
	{behaviour: "Sessions.test_stream_keeps_its_values", file: pythonViewsFile,
		old: "sender.settings.prepare_hidden_calls(sender)", new: "pass"},
	{behaviour: "Sessions.test_earlier_stream_of_the_block_keeps_its_values",
		file: "gavel/_libraries/sqlalchemy/session.py", old: "sender.end()", new: "pass"},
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
		file: pythonSettingsFile, old: "if committed and", new: "if False and"},
}

func TestPythonSettingsMutants(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.createTenantTables(t)
	for _, m := range pythonSettingsMutants {
		t.Run(m.behaviour, func(t *testing.T) {
			dir := copyClient(t, t.TempDir(), pythonClient)
			m.write(t, dir)
			command := append(w.setUpSessionTests(t, dir, "3"), "local_settings."+m.behaviour)
			_, test, _ := strings.Cut(m.behaviour, ".")
			code, out := testproc.Run(t, testproc.Command(nil, command...))
			if code == 0 || !strings.Contains(out, ", in "+test) {
				t.Errorf("the test did not fail without %q:\n%s", m.old, out)
			}
		})
	}
}
