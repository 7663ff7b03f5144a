//go:build soak

package clients

import (
	"strings"
	"testing"
)

// nodeSettingsMutants name a test of TestTypeScriptSettings in place of a behaviour.
func nodeSettingsMutants() []mutant {
	const settings, branch, differs = "postgres/settings", "postgres/branch", "deep-equal"
	const prisma, typeorm, denied = "libraries/prisma", "libraries/typeorm-runner",
		"permission denied"
	// The search path of another transaction applies.
	const lacksTable = `"acct" does not exist`
	m := nodeMutant
	return []mutant{
		m("^pg: each transaction", settings, "await this.#switchTo(owns);", "", lacksTable),
		m("several transactions", "libraries/route", "this.loan.endTransaction();", "", differs),
		m("several transactions", "postgres/pg", "? found : []", "? [] : []", differs),
		m("^pg: a rollback", "postgres/assignments", "rollbackTo.test(statement)", "false",
			differs),
		m("^pg: a test's", "testing", "isInFixture = true", "isInFixture = false", "has seen"),
		m("each kind", settings, "listSetting.test(name)", "false", differs),
		m("starts with the values", settings, `scope === "session" ? wide`, "false ? wide",
			differs),
		m("undoes a session-wide", settings, "undoChanges(list, name, value);", "", differs),
		m("the role that may", settings, "setter ? [setter] : []", "[]", denied),
		m("session's user", settings, `this.#current.delete("role")`, "void 0", differs),
		m("a failed setting", settings, "local?.set(name, value);", ";", differs),
		m("before a lock", branch, "this.#restart?.push(...statements);", "", lacksTable),
		m("restored timeout", settings, "timeoutSetting.test(name)", "false", "the timeout is 0"),
		m("read of the catalog", "postgres/catalog", " text.LIFT_TIMEOUT,", "",
			"statement timeout"),
		m("deferred triggers", branch, "await this.#settings.enterTriggers();", "", differs),
		m("deferred triggers", branch, "{ helper: this.#settings.triggers }", "{}",
			"Missing expected"),
		m("each batch", prisma, "query.requestTransaction?.(transaction) ?? ", "", differs),
		m("^prisma: a rollback", prisma, "...sender }, () => proceed", "}, () => proceed", differs),
		m("query runner's", typeorm, "this.#loan.beginTransaction(helper);", "", differs),
		m("useCLS", "libraries/sequelize", "inner.run(sendJoined)", "sendJoined()", differs),
		m("does not show", settings, "await this.#recordHidden(usage);", "", differs),
		m("does not show", "postgres/helpers", "this.#catalog.addEffects(scanned);", "", differs),
		m("function of the block", "postgres/helpers", "this.settings.isTracking", "false",
			differs),
		m("extension's", settings, `value === "" &&`, "false &&", "requires a Boolean"),
		m("is private until", settings, "kept.set(name, previous);", ";", differs),
		m("is dropped by", "postgres/leftovers", "await this.host.enterRole(role);", "",
			"must be owner"),
		m("^pg: the pool's", "libraries/pg", `pool.emit?.("acquire", client)`, "0", differs),
		m("^pg: the pool's", "libraries/pool-events", "resetsSession()", "false", "25P02"),
		m("^prisma: the pool's", "core/ambient", "this.#origin.runInAsyncScope(", "((f) => f())(",
			differs),
		m("^kysely: the pool's", "libraries/kysely", "provide(() => Promise.resolve())", "0",
			differs),
		m("each save", typeorm, "save.runner ??= runner", "void 0", differs),
		m("each save", typeorm, "this.#deferEvents(transaction);", "", differs),
		m("caught error", typeorm, "if (!transaction.isSave)\n                transaction.block",
			"transaction.block", "has rolled back"),
		m("after a write", typeorm, "transaction.writes > 0", "false", "Missing expected"),
		m("a copy of", "core/helpers", `line.kind = "loan"`, "void 0", differs),
	}
}

// nodeTurnMutants are nodeSettingsMutants for the tests of turns.
func nodeTurnMutants() []mutant {
	const turns, helpers, differs = "core/turns", "core/helpers", "strictly equal"
	const waits, commits = "has sent nothing for", "Missing expected rejection"
	m := nodeMutant
	return []mutant{
		m("^pg: concurrent", turns, `take("rows", transactions)`, "[]", differs),
		m("^drizzle: nested", helpers, "opening.loan ??= helper", "void 0", waits),
		m("^pg: nested", "libraries/route", "!transaction.hasBegun", "false", waits),
		m("side by side", helpers, "outer !== transaction", "true", differs),
		m("side by side", helpers, "hasBegun && ", "", differs),
		m("nested blocks", helpers, `member.kind === "block"`, "false", differs),
		m("a later read", turns, `take("claim", transactions, name)`, "[]", differs),
		m("a later read", turns, `kind === "advises"`, "false", differs),
		m("are unknown", turns, "text.hidesTables || ", "", "relies on the locks"),
		m("are unknown", turns, `name === "" || `, "", "did not match"),
		m("nested in its advisory", "libraries/route", "sessionLock.test(text)", "false", waits),
		m("nested in its advisory", "core/held-locks", "parameters ?? []", "[]", waits),
		m("its query runner", "libraries/typeorm-runner", "this.#connection && !", "!", differs),
		m("one flow|cannot try", turns, "locks.isTriedBy(text, parameters)", "false", commits),
		m("one flow|an idle helper", turns, "!canLapse(hold) &&", "false &&", "its timeout"),
		m("keep their order", turns, "queue.length === 0", "true", differs),
		m("one flow|different rows", turns, "!hold.hasRead ||", "true ||", commits),
	}
}

// nodeLeftoverMutants are nodeSettingsMutants for the tests of an inner transaction's end.
func nodeLeftoverMutants() []mutant {
	const leftovers, commits = "postgres/leftovers", "Missing expected rejection"
	m := nodeMutant
	return []mutant{
		m("applies at the end", leftovers, "effects.filter(isAtTable)", "[]", "deep-equal"),
		m("cannot share", leftovers, "if (owner && ", "if (false && ", commits),
		m("a write empties", leftovers, ", ...emptied", "", "strictly equal"),
		m("older temporary", leftovers, "this.#filled.add(table)", "void 0", commits),
		m("dropped table back", "postgres/helpers", "this.host.recordWork()", "0", commits),
		m("a cursor", leftovers, "!isAtTable(effect)", `effect.kind === "cursor"`, "duplicate key"),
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
		m("a function that inserts", sequences, "if (routine)", "if (false)", commits),
		m("parameters name", sequences, "findParameter(groups.argumentAt)", "undefined", commits),
		m("computed sequence", sequences, "read.relation ?", "true ?", commits),
		m("another function calls", sequences, "unknownUses.add(name);", ";", commits),
		m("another value", sequences, "if (!isSuspect)", "if (true)", commits),
	}
}

func TestTypeScriptSettingsMutants(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for file, mutants := range map[string][]mutant{
		"settings": nodeSettingsMutants(), "sequences": nodeSequenceMutants(),
		"turns": nodeTurnMutants(), "leftovers": nodeLeftoverMutants(),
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
