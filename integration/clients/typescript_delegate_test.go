//go:build integration || soak

package clients

import (
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

// delegateNodeCommand prepares a copy of the client, and returns the command for its tests with
// markers at bank_b.
func (w *world) delegateNodeCommand(t *testing.T, dir string, flags ...string) []string {
	t.Helper()
	languages.LinkNodeLibraries(t, root, dir)
	return slices.Concat([]string{"env"}, w.listMySQLEnv(), []string{"node"}, flags,
		[]string{"--test-reporter=spec", dir + "/driver/delegate.test.js"})
}

func runDelegateNodeTests(t *testing.T, w *world) {
	t.Helper()
	t.Log(languages.Output(t, w.delegateNodeCommand(t, copyClient(t, t.TempDir(), typeScript))...))
}

func TestTypeScriptDelegateAtMariaDB(t *testing.T) {
	t.Parallel()
	runDelegateNodeTests(t, newMixedWorld(t, "postgres-mariadb+markers"))
}

func TestTypeScriptDelegateMutantsFit(t *testing.T) {
	for _, m := range append(nodeDelegateMutants(), nodePostgresDelegateMutants()...) {
		if _, _, err := m.apply(clientFolder(t, typeScript)); err != nil {
			t.Errorf("%s: %v", m.behaviour, err)
		}
	}
}

// nodeDelegateMutants name a test of delegateNodeCommand in place of a behaviour.
func nodeDelegateMutants() []mutant {
	const branch, delegate, session = "mysql/branch", "mysql/delegate", "mysql/session"
	const attempt, commits, differs = "core/attempt", "Missing expected rejection", "deep-equal"
	const otherError = "validation function"
	m := nodeMutant
	return []mutant{
		m("pg: one database", attempt, " && !branch.mayDelegate", "", differs),
		m("pg: one database", delegate, "(this.#restoresAutocommit)", "(false)", differs),
		m("a key commits", attempt, "delegate && !state.failure", "false", "PREPARE_TIMEOUT"),
		m("keeps its state", session, "this.isIdle = false;", "", differs),
		m("keeps its state", delegate, "await session.run(text.CHECK_IDLE)", "", commits),
		m("is refused before", branch, "this.#delegate && effect", "false && effect",
			"did not match"),
		m("cannot commit work", delegate, "readsResult.test(statement)))", "false))", "FOUND_ROWS"),
		m("another database", "mysql/server", "current.database === this.database", "true",
			"did not match"),
		m("is reported", attempt, "delegate?.checkGuard?.()", "Promise.resolve()", commits),
		m("is reported", branch, "this.#delegate?.mayHaveCommitted)", "false)", otherError),
		m("is reported", session, "text.COUNT_COMMITS", "text.COUNT_ENDS", otherError),
		m("own SET", session, " - this.#ownSets", "", otherError),
		m("after a CALL", delegate, "text.SET_CALL_GUARD", `"DO 0"`, otherError),
		m("to be read-only", branch, "mayDelegate && !readOnly", "mayDelegate", otherError),
		m("work after a hidden", delegate, `await session.run("SET autocommit = 0");`, "", commits),
		m("work after a hidden", delegate, "(connection) && ", "(connection) && false && ",
			otherError),
		m("after a CALL", delegate, " || this.#countBefore !== undefined", "", otherError),
		m("after a CALL", delegate, "readsResult.test(statement)))", "true))", otherError),
		m("has swallowed", delegate, "=== text.UNKNOWN_SAVEPOINT", "=== 0", otherError),
		m("work after a hidden", delegate, "(await this.session.readStatus())", "1", differs),
		m("lost before COMMIT", delegate, "(this.#mayHaveCommitted ||", "(true ||",
			"HeuristicError"),
		m("lost at COMMIT", branch, `"VOTE_UNKNOWN"`, `"VOTE_NO"`, "is not confirmed"),
		m("another session", delegate, "await this.#requireName().unlock();", "", commits),
		m("a lone COMMIT", branch, "InDoubtError(", "AbortedError(", `"InDoubtError"`),
		m("has no row", delegate, "affectedRows !== 1", "false", commits),
		m("has no row", delegate, "this.session.forgetIdentity();\n            throw", "throw",
			"1 !== 3"),
		m("an old identity", branch, "this.#delegate?.needsRefresh", "false", differs),
		m("a late commit", branch, "this.#delegate?.isLate", "false", "not to be"),
		m("a waiting CALL", branch, "#session.interrupt()", "#session.kill()", "HeuristicError"),
		m("a lost grant", "transport/api", "hasGrant(body)", "true", "did not return a grant"),
		m("without a grant", attempt, "if (this.#delegateNumber)", "if (false)", "VOTE_NO"),
		m("for another server", delegate, "!this.session.server.isRegistered({ at })", "false",
			commits),
		m("a late client", delegate, ".catch(explainMarkerError)", "", otherError),
		m("never reported", attempt, `vote.vote !== "VOTE_COMMITTED"`, "true", otherError),
		m("cannot grant", branch, "resourcesWithoutGrant.add(this.resource);", "",
			"cannot grant the commit"),
		m("cannot grant", branch, "resourcesWithoutGrant.delete(this.resource)", "", "4 !== 3"),
	}
}
