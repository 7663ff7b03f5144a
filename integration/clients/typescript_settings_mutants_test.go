//go:build soak

package clients

import (
	"strings"
	"testing"
)

// nodeSettingsMutants name a test of TestTypeScriptSettings in place of a behaviour.
func nodeSettingsMutants() []mutant {
	const settings, branch, differs = "postgres/settings", "postgres/branch", "deep-equal"
	const prisma, typeorm, denied = "libraries/prisma", "libraries/typeorm", "permission denied"
	// The search path of another transaction applies.
	const lacksTable = `"acct" does not exist`
	m := nodeMutant
	return []mutant{
		m("^pg: each transaction", settings, "await this.#switchTo(owns);", "", lacksTable),
		m("several transactions", "libraries/route", "this.id = this.inner =", "this.id =",
			differs),
		m("several transactions", "postgres/pg", "? found : []", "? [] : []", differs),
		m("^pg: a rollback", "postgres/assignments", "rollbackTo.test(statement)", "false",
			differs),
		m("^pg: a test's", "testing", "isInFixture = true", "isInFixture = false", "has seen"),
		m("each kind", settings, "listSetting.test(name)", "false", differs),
		m("starts with the values", settings, `scope === "session"`, "false", differs),
		m("undoes a session-wide", settings, "undoChanges(list, name, value);", "", differs),
		m("the role that may", settings, "setter ? [setter] : []", "[]", denied),
		m("session's user", settings, `this.#current.delete("role")`, "void 0", differs),
		m("a failed setting", settings, "own.set(name, value);", ";", differs),
		m("before a lock", branch, "this.#restart?.push(...statements);", "", lacksTable),
		m("restored timeout", settings, "timeoutSetting.test(name)", "false", "the timeout is 0"),
		m("deferred triggers", branch, "await this.#settings.enterTriggers();", "", differs),
		m("deferred triggers", branch, "{ inner: this.#settings.triggers }", "{}",
			"Missing expected"),
		m("each batch", prisma, "query.requestTransaction?.(transaction) ?? ", "", differs),
		m("^prisma: a rollback", prisma, "{ inner }, () => proceed", "{}, () => proceed", differs),
		m("query runner's", typeorm, "?.queryRunner === runner", " === runner", differs),
		m("useCLS", "libraries/sequelize", "{ inner }", "{}", differs),
	}
}

// nodeSequenceMutants are nodeSettingsMutants for the tests of sequences.
func nodeSequenceMutants() []mutant {
	const sequences, commits = "postgres/sequences", "Missing expected rejection"
	m := nodeMutant
	return []mutant{
		m("keyword DEFAULT", sequences, "hasDefaults = true", "void 0", commits),
		m("second place", sequences, " && source.isFirstColumn", "", commits),
		m("same table on another", "postgres/sequence-catalog", "path === undefined", "true",
			commits),
		m("another value", sequences, "if (!isSuspect)", "if (true)", commits),
	}
}

func TestTypeScriptSettingsMutants(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for file, mutants := range map[string][]mutant{
		"settings": nodeSettingsMutants(), "sequences": nodeSequenceMutants(),
	} {
		for _, m := range mutants {
			t.Run(m.behaviour, func(t *testing.T) {
				dir := copyClient(t, t.TempDir(), typeScript)
				m.write(t, dir)
				out := runFailing(t, append(w.superuserNodeCommand(t, dir),
					"--test-name-pattern="+m.behaviour, dir+"/driver/"+file+".test.js"))
				if !strings.Contains(out, m.says) {
					t.Errorf("the output lacks %q:\n%s", m.says, out)
				}
			})
		}
	}
}
