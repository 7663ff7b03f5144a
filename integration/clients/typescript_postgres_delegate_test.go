//go:build integration || soak

package clients

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

func TestTypeScriptDelegateAtPostgres(t *testing.T) {
	t.Parallel()
	w, dir := newDelegateWorld(t, bankA), copyClient(t, t.TempDir(), typeScript)
	command := append([]string{"env", "ADMIN_A=" + w.server.DSN(bankA)},
		w.nodeTestCommand(t, dir)...)
	t.Log(languages.Output(t, append(command, dir+"/driver/postgres-delegate.test.js")...))
}

// nodePostgresDelegateMutants are for the layout bank_a.
func nodePostgresDelegateMutants() []mutant {
	const choice, delegate, branch = "core/delegate", "postgres/delegate", "postgres/branch"
	const moved, cannotCommit = "changed by -30 and +30", "55000"
	m := func(row, file, old, new, says string) mutant {
		return nodeMutant("delegate-"+row, file, old, new, says)
	}
	return []mutant{
		m("commits", choice, "state.delegate = candidate;", "", cannotCommit),
		m("trigger", delegate, "text.RUN_TRIGGERS, ", "", "the grant precedes"),
		m("role", delegate, "text.CHECK_DELEGATE,", `"SELECT $1, $2",`, "42501"),
		m("foreign-table", delegate, `=== "foreign"`, "=== 0", moved),
		m("conflict", delegate, "|| tags.includes(", "|| true || tags.includes(",
			"want SQLSTATE 40001"),
		m("other-server", delegate, "String(timeline)", `"0"`, "want one of"),
		m("reader", choice, "if (await hasOnlyRead(candidate))", "if (false)", "a reader has"),
		m("service", choice, " || state.isPart", "", "a service at the delegate"),
		m("still-prepared", choice, " || state.snapshots?.needsMarks", "", "a serializable"),
		m("still-prepared", choice, ".every(Boolean)", ".some(Boolean)", "an isolated reader"),
		m("task", branch, " && !this.#state.hasOnlyReaders", "", cannotCommit),
		m("lost-connection-after-commit", delegate, `"VOTE_UNKNOWN"`, `"VOTE_NO"`, "want one of"),
		m("lost-connection-before-commit", delegate, `"VOTE_UNKNOWN"`, `"VOTE_COMMITTED"`,
			"Kind:heuristic"),
	}
}
