//go:build integration || soak

package clients

import (
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

// listMySQLEnv returns the variables of a program with a bank at MySQL or MariaDB.
func (w *world) listMySQLEnv() []string {
	address := func(bank string) string {
		if w.mysql[bank] == nil {
			return dsn(w.direct, bank)
		}
		return "mysql://app@" + w.mysql[bank].Addr() + "/" + bank
	}
	return []string{"GAVEL_URL=" + w.URL(), "BANK_A=" + address(bankA), "BANK_B=" + address(bankB)}
}

// mysqlNodeCommand prepares a copy of the client, and returns the command for its tests at MySQL.
func (w *world) mysqlNodeCommand(t *testing.T, dir string, flags ...string) []string {
	t.Helper()
	languages.LinkNodeLibraries(t, root, dir)
	return slices.Concat([]string{"env"}, w.listMySQLEnv(), []string{"node"}, flags,
		[]string{"--test", "--test-reporter=spec", dir + "/driver/mysql.test.js",
			dir + "/driver/borrowers.test.js", dir + "/driver/cleanup.test.js",
			dir + "/driver/counts.test.js", dir + "/driver/turns.test.js"})
}

func nodeMutant(behaviour, file, old, new, says string) mutant {
	return mutant{behaviour: behaviour, library: "pg", file: "dist/" + file + ".js",
		old: old, new: new, says: says}
}

// nodeMySQLMutants are for the layout mariadb-mysql.
func nodeMySQLMutants() []mutant {
	const branch, xa, attached = "mysql/branch", "mysql/transactions", "core/attached"
	const service, moved = "transport/service", "changed by -30 and +30"
	m := nodeMutant
	return []mutant{
		m("error-ignored", branch, "text.FATAL.includes(number)", "false", moved),
		m("late-statement", branch, "this.accept(command);", "connection.addCommand(command);",
			"+5000"),
		m("paused-process", xa, "text.IDLE_MARGIN_SECONDS", "600", "stays locked"),
		m("retries", "mysql/session", `error.sqlState = "40001"`, "", "led to 1 attempts"),
		m("mysql-timeout", branch, "#session.kill()", "#session.close()", "stays locked"),
		m("mysql-hidden-commit", branch, "!wasOpen && ", "false && ", "whose update remains"),
		m("mysql-addresses", "mysql/server", "!registered?.system", "true", "is registered"),
		m("mysql-refusals", branch, "state.locks.length > 0", "false", moved),
		m("mysql-session", branch, "this.#transaction?.resetSession()", "0",
			"the session after a rollback"),
		m("mysql-session", xa, "text.INSERT_ROW", `text.INSERT_ROW.replace("@gavel_", "@")`,
			"22012"),
		m("mysql-settings", "mysql/server", `this.#readColumn(3) !== "1"`, "false",
			"a crash could lose"),
		m("mysql-barrier-waits", branch, "await this.#barrier.beginStatement()", "", "22012"),
		m("mysql-reused-deadlock", branch, "state.sessions.push", "void ", "deadline exceeded"),

		m("attached-metadata-lock", branch, "xa.answer.mayStayAttached", "false",
			"no metadata lock"),
		m("attached-old-begin", branch, "xa.answer.mayStayAttached", "true", "without support"),
		m("attached-visible", attached, "others.length === 0", "true", "did not wait"),
		m("attached-no-release", attached, " && at.released", "", "a commit without a release"),
		m("attached-no-release", branch, ` && outcome.kind === "rolled back"`, "",
			"has finished its branch"),
		m("attached-lost-reply", service, "(request, this.#patience,", "(request, 0,", "given up"),
		m("attached-service-lost-reply", service, "total: left, signal: Abort",
			"total: 0, signal: Abort", "the service's retry after"),
		m("attached-service-lost-reply", "transport/api", "hasOutcome(transaction)", "true",
			"retry after a reply without an outcome"),
		m("attached-backup", branch, `verb === "COMMIT"`, "false", "interrupted its waiting"),
		m("aftermath", branch, "this.#state.mayHaveSkippedCleanup", "false", "the program's lock"),
		m("attached-rollback", branch, `outcome.kind === "rolled back"`, "false", "not rolled"),
		m("attached-late", branch, ">= limit", "< 0", "reused after a late commit"),
		m("attached-service", attached, "void branch.release(detached);", "",
			"more calls than connections"),

		m("native-lock-timeout", branch, "if (await this.#session.tryRun(", "if (false && void (",
			"want SQLSTATE 40001"),
		m("native-implicit-commit", "mysql/branch", "effect > text.PLAIN", "false",
			"changed by +1"),
		m("native-no-coordinator", xa, "await this.session.run(text.CHECK_GUARD);", "",
			"a hidden commit"),
		m("native-no-coordinator", service, "this.#availability.isDown()", "false", "has waited"),
		m("native-alone", branch, "InDoubtError(", "AbortedError(", "without a reply"),
		m("native-alone", "core/attempt", "branches[0]?.needsTwoPhases", "false",
			"one phase is unsafe: true"),
		m("native-draining", service, `"RESOURCE_UNAVAILABLE"`, `"OTHER"`, "one database"),
		m("native-retry", "gavel", "attempt.state.needsCoordinator", "false",
			"no coordinator was available"),
	}
}

// nodeMySQLProgramMutants name a test of mysqlNodeCommand in place of a behaviour.
func nodeMySQLProgramMutants() []mutant {
	const branch, pool, commits = "mysql/branch", "libraries/mysql2", "Missing expected rejection"
	// The statement runs on the wrong connection, and waits for its own transaction.
	const blocks = "rolled back at its timeout"
	const variables, borrowers, differs = "mysql/variables", "core/borrowers", "deep-equal"
	const reused = "the sessions are reused"
	m := nodeMutant
	return []mutant{
		m("pg: each inner", variables, "await this.#switchTo(borrowers);", "",
			"would return the result of another statement"),
		m("typeorm: each inner", borrowers, "{ borrowers: this.borrowers, blocks", "{ blocks",
			differs),
		m("each way to assign", variables, "isTarget ||= ", "void ", "@`id` at bank_a would"),
		m("across the queries", borrowers, "[borrower, ...", "[...", differs),
		m("pg: single queries", borrowers, "this.holds--", "void 0", differs),
		m("only a procedure assigns", variables, `name.startsWith("@") && `, "false && ", commits),
		m("warnings and prepared", variables, "!readsWarnings.test(statement)", "true", commits),
		m("warnings and prepared", variables, "if (prepared)", "if (false)", commits),
		m("to itself", "core/turns", `kind === "configures"`, "false", differs),
		m("without autocommit takes", pool, "this.loan.beginTransaction()", "void 0",
			"strictly equal"),
		m("run for each loan", pool, `pool.emit("acquire", connection)`, "0", differs),
		m("LASTVAL", variables, "if (sequence)", "if (false)", commits),
		m("LASTVAL", variables, "!assigned.has(name)", "false", commits),
		m("the same variables", "core/turns", "held[own.length] ===", "true ||", commits),
		m("ROWS.. at bank_b", variables, "this.#current.set(foundRows, expected);", "",
			"would return the result of another statement"),
		m("ROWS.. at bank_b", variables, "~0 + ", "1 + ", commits),
		m("ROWS.. at bank_a", variables, " && updatesOneTable.test(statement)", "", commits),
		m("a count is right", branch, "if (replaced)", "if (false)", commits),
		m("the client has replaced", variables, "this.#current.delete(rowCount);", "", commits),
		m("the client has replaced", variables, "usage.isCall && ", "false && ", commits),
		m("pg: only a refused", "core/state", "!rollbackStatement.test(statement)", "true",
			"the sessions are closed"),
		m("skipped cleanup", "core/attempt", "recordSkipped();\n            release();",
			"left(); release();", reused),
		m("reader of a stream", "mysql/read-ahead", "(this.#end ?? 0)", "0", blocks),
		m("reads ahead only", "mysql/read-ahead", " + maxBytes", " + Infinity", "40 rows"),
		m("reset at bank_b", "mysql/mysql2", `"resetConnectionResponse"`, `"other"`,
			"did not match"),
		m("taken earlier", "mysql/session", "this.checkUnjoined?.(command)", "undefined", blocks),
		m("changeUser", branch, `!("pingResponse" in command)`, "false", "did not match"),
		m("SAVEPOINT missing", branch, `command?.tag === "ROLLBACK"`, "false", commits),
		m("Duplicate entry", branch, `|| state.phase !== "open"`, "", commits),
		m("a procedure", "mysql/session", "sum + Number(count)", "0", commits),
		m("level to SERIALIZABLE", "libraries/route", " ?? this.#sessionLevel", "", commits),
		m("a procedure", "mysql/session", "text.COUNT_ENDS",
			`text.COUNT_ENDS.replace("|analyze", "")`, commits),
		m("a procedure", "mysql/branch-sql", "CALL|EXECUTE", "CALL", commits),
		m("has swallowed", branch, `"40001", hiddenDeadlock`, `"XAE07", hiddenDeadlock`,
			"validation function"),
		m("level to SERIALIZABLE", "mysql/text", "/isolation/i", "/other/i", commits),
		m("pg: REPEATABLE", branch, "this.#isolation = level;", "", commits),
		m("uncommitted", pool, "if (!this.#isAutocommit &&", "if (false &&", commits),
		m("uncommitted", pool, "this.#isCommitted = false;", "", commits),
		m("uncommitted", branch, "this.#state.recordSkipped();", "", "deep-equal"),
		m("concurrent work", branch, "error ? undefined : command", "undefined", commits),
		m("callbacks", branch, "{ value: this }", "{ value: connection }", commits),
		m("callbacks", "mysql/session", "command.emit = ", "command.unused = ", blocks),
		m("a waiter", pool, `(pool, "releaseConnection"`, `({ f() {} }, "f"`, blocks),
		m("pg: an inner", "libraries/route", "begin(strictLevel.exec(text)?.[0]).then",
			"begin().then", commits),
	}
}
