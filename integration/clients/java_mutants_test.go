//go:build integration || soak

package clients

import "slices"

func javaMutants() []mutant {
	return slices.Concat(javaOutcomeMutants(), javaGuardMutants(), javaCoordinatorMutants(),
		javaAdapterMutants(), javaBarrierMutants())
}

// javaClient returns a mutant of a class of the client, which plain JDBC must notice.
func javaClient(behaviour, class, old, new, says string) mutant {
	return mutant{behaviour: behaviour, library: "bare-jdbc", old: old, new: new, says: says,
		file:    "client/src/main/java/io/github/gaveltx/" + class + ".java",
		sampled: behaviour == "stray-commit"}
}

func javaOutcomeMutants() []mutant {
	const prepare = "Map<String, ?> evidence = branch.prepare();"
	const ignore = "Map<String, ?> evidence = null; " +
		"try { evidence = branch.prepare(); } catch (SQLException e) { branch.rollBack(); }"
	product := javaClient("join-refuses", "Session", `"MySQL".equalsIgnoreCase(product)`, "false",
		`want a final one with "MariaDB and MySQL`)
	product.library = "jdbc"
	return []mutant{
		product,
		javaClient("commits", "Transaction", "pending = enlistment.commit();",
			`enlistment.rollBack("");`, "changed by +0 and +0"),
		javaClient("block-fails", "Gavel", "transaction.close();", "transaction.commit();",
			"changed by -30 and +30"),
		javaClient("statement-fails", "Branch", "proveOwnership();",
			`session.query("CLOSE ALL; COMMIT");`, "changed by +0 and +5000"),
		javaClient("error-ignored", "Branch", "throw firstError;",
			"session.connection.rollback(); return null;", "changed by -30 and +0"),
		javaClient("prepare-fails", "Transaction", prepare, ignore, "changed by -30 and +0"),
		javaClient("lost-session", "Transaction", prepare, ignore, "changed by +0 and +30"),
		javaClient("serializable-lock", "Sql", "guard = refuseEarlyNumber(wasOpen) + guard;", "",
			"no refusal names the other lock mode"),
		javaClient("no-finisher", "Branch", `!found.get(1).equals("true")`, "false",
			"changed by -30 and +30"),
		javaClient("read-only-resource", "Sql", `statements.add("SET TRANSACTION READ ONLY");`, "",
			"changed by -30 and +0"),
		javaClient("reader-ends-last", "Sql", "XID : XID_OF_WRITER", "XID : XID",
			"the reader's lock was free"),
		javaClient("isolation", "Sql", "isolation != Options.Isolation.DEFAULT", "false", "22012"),
		javaClient("isolation-by-sql", "Opening", "lead.setsMode || ", "", "25001"),
		javaClient("lock-table", "Opening", "lead.locks && !canRestart", "false",
			"read rows from before its lock"),
		javaClient("opening-in-text", "Opening", "lead.locksLate || ", "",
			"read rows from before its lock"),
		javaClient("retries", "Gavel", "retries <= 0 || !isRetryable(error)", "retries <= 0",
			"23505 led to 2 attempts"),
		javaClient("publish", "Message", "headers.forEach(Message::checkHeader);", "",
			"changed by -30 and +30"),
	}
}

func javaGuardMutants() []mutant {
	const isOpen = "void checkOpen() throws GavelException {\n    if (state != State.OPEN) {"
	const always = "void checkOpen() throws GavelException {\n    if (false) {"
	return []mutant{
		javaClient("late-statement", "Transaction", isOpen, always, "changed by +0 and +5000"),
		javaClient("late-statement-in-next", "Transaction", isOpen, always, "and +5030"),
		javaClient("stray-commit", "Sql",
			"pg_catalog.current_setting('gavel.only_gavel_may_commit')", "1",
			"changed by -30 and +0"),
		javaClient("stray-rollback", "Transaction", `fail(() -> strayEnd(resource, "ROLLBACK"));`,
			"", "changed by -30 and +30"),
		javaClient("unproven-rollback", "Branch",
			"error == null || !Sql.GUARD_STATE.equals(error.getSQLState())", "false",
			"a transaction whose debit remains"),
		javaClient("timeout", "Transaction", "this::expire", "() -> {}", "deadline exceeded"),
		javaClient("paused-process", "Sql",
			`calls.add(limit("idle_in_transaction_session_timeout", left));`, "", "stays locked"),
		javaClient("deadlock", "Transaction", "enlistment.awaitDeadlock(resource)", "false",
			"deadline exceeded"),
		javaClient("pgbouncer", "Sql", `" END, true)";`, `" END, false)";`,
			"the settings of the next session"),
	}
}

func javaCoordinatorMutants() []mutant {
	const evidence = `, "evidence", evidence`
	return []mutant{
		javaClient("wrong-database", "Enlistment", evidence, "", "registered"),
		javaClient("ended-by-hand", "Enlistment", evidence, "", "heuristic"),
		javaClient("evidence-of-rollback", "Enlistment", "withVotes = !prepared.isEmpty()",
			"withVotes = false", "sent no evidence"),
		javaClient("scarce-slots", "Enlistment", `mustAsk |= answer.flag("ask");`, "",
			"did not ask for slots"),
		javaClient("lost-answer", "Coordinators", "if (failure.isFinal()) {",
			"if (failure.isFinal() || failure.getCause() != null) {", "Kind:refused"),
		javaClient("in-doubt", "Enlistment", "if (failure.isOutcome()) {", "if (true) {",
			`want one of ["in_doubt"]`),
		javaClient("failover", "Coordinators", "(at + 1) % urls.size()",
			`path.endsWith("CommitTransaction") ? at : (at + 1) % urls.size()`,
			"deadline exceeded"),
		javaClient("killed-after-prepare", "Enlistment", `"timeout", deadline.left()`,
			`"timeout", Duration.ofHours(1)`, "stays locked"),
		javaClient("lock-token", "Gavel", "options, locks.get())", "options, List.of())",
			"a transaction under an old token"),
		javaClient("lock-token", "Sql", ` + "; " + HOUSEKEEPING`, "", "as a local commit"),
		javaClient("lock-lease", "Lock", "this::keep", "() -> {}", "in vain for a renewal"),
	}
}

func javaAdapterMutants() []mutant {
	const starter = "starter/src/main/java/io/github/gaveltx/spring/"
	const copied, template = "driver/copied/Gavel.java", "template-boot3"
	return []mutant{
		{behaviour: "join-refuses", library: template, file: starter + "OutsideConnection.java",
			old: "      check();", new: "", says: "the block ran"},
		{behaviour: "nested-block", library: template, file: starter + "Scope.java",
			old: "for (Mark mark : marks)", new: "for (Mark mark : List.<Mark>of())",
			says: "current transaction is aborted"},
		{behaviour: "hook-before", library: template, file: starter + "Workflow.java",
			old: "protected void doCommit(DefaultTransactionStatus status) {",
			new: "protected void doCommit(DefaultTransactionStatus status) {}\n" +
				"protected void prepareForCommit(DefaultTransactionStatus status) {\n" +
				"if (status.isNewTransaction())",
			says: "changed by -30 and +30"},
		{behaviour: "hook-after", library: template, file: starter + "GavelTransactionManager.java",
			old: "scope != null && scope.isCommitted()", new: "false",
			says: `want one of ["committed"]`},
		{behaviour: "reader-ends-last", library: "copied-jdbc", file: copied,
			old: `" THEN '' ELSE`, new: `" AND false THEN '' ELSE`,
			says: "the reader's lock was free"},
		{behaviour: "isolation-by-sql", library: "copied-spring", file: copied,
			old: "(setsMode || ", new: "(", says: "25001"},
		{behaviour: "opening-in-text", library: "copied-jdbc", file: copied,
			old: "guard(first);", new: ";", says: "changed by -30 and +0"},
		{behaviour: "lock-table", library: "copied-jdbc", file: copied,
			old: "restoreGuard();", new: ";", says: "changed by -30 and +0"},
		{behaviour: "deadlock-of-tables", library: "copied-jdbc", file: copied,
			old: `query("SET LOCAL application_name = " + tag());`, new: "",
			says: "deadline exceeded"},
		{behaviour: "opening-in-text", library: "copied-jdbc", file: copied,
			old: `query("SET LOCAL application_name = " + literal(application));`, new: "",
			says: "the program read the tag"},
		{behaviour: "opening-in-text", library: "copied-jdbc", file: copied,
			old: "isNested || is(text, ONCE)", new: "is(text, ONCE)", says: "42P01"},
		{behaviour: "open-before-join", library: "copied-jdbc", file: copied,
			old: "application != null && !name.equals", new: "false && !name.equals",
			says: "changed by -30 and +30"},
		{behaviour: "open-before-join", library: "copied-jdbc", file: copied,
			old: "&& first != null", new: "&& lead.statements.isEmpty()",
			says: "changed by -30 and +0"},
		{behaviour: "first-query", library: "copied-jdbc", file: copied,
			old: "|| lead.hasQuery))", new: "))", says: "22012"},
		{behaviour: "stray-rollback", library: "copied-jdbc", file: copied,
			old: `if (open && isIn("IDLE")) {`, new: "if (false) {", says: "changed by -30 and +0"},
	}
}

func javaBarrierMutants() []mutant {
	// A bare connection has no barriers.
	pooled := func(behaviour, class, old, new, says string) mutant {
		m := javaClient(behaviour, class, old, new, says)
		m.library = "jdbc"
		return m
	}
	return []mutant{
		pooled("barrier-waits", "Guard", "branch.passBarrier();", "", "SQLState:22012"),
		pooled("barrier-fails", "Transaction",
			"fail(() -> Outcomes.failedAtBarrier(id(), slot.resource(), refusal));", "",
			"changed by -30 and +30"),
		pooled("barrier-timeout", "Enlistment", "return left.compareTo(limit) < 0 ? left : limit;",
			"return limit;", "waited in vain for the timeout"),
		pooled("barrier-by-default", "Gavel", "= builder.globalIsolation;", "= null;",
			`were at "", want "2"`),
		pooled("barrier-refuses", "Opening", "keepsSnapshot && isIsolated", "false",
			"changed by -30 and +30"),
		javaClient("barrier-bypassed", "Transaction", "isIsolated && !(source", "false && !(source",
			"changed by -30 and +30"),
		{behaviour: "barrier-waits", library: "copied-jdbc", file: "driver/copied/Gavel.java",
			old: "passBarrier();", new: ";", says: "SQLState:22012"},
	}
}
