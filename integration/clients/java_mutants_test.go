//go:build integration || soak

package clients

import (
	"io/fs"
	"os"
	"slices"
)

func javaMutants() []mutant {
	return slices.Concat(javaOutcomeMutants(), javaGuardMutants(), javaCoordinatorMutants(),
		javaAdapterMutants(), javaBarrierMutants(), javaPlainMutants(), javaConnectionMutants(),
		javaServiceMutants())
}

// javaClient returns a mutant of a class of the client, which plain JDBC must notice.
func javaClient(behaviour, class, old, new, says string) mutant {
	return mutant{behaviour: behaviour, library: "bare-jdbc", old: old, new: new, says: says,
		file: findJavaSource("client", class), sampled: behaviour == "stray-commit"}
}

// findJavaSource returns the path of a class below clients/java, in any layer of its module.
func findJavaSource(module, class string) string {
	pattern := module + "/src/main/*/io/github/gaveltx/" + class + ".java"
	files, err := fs.Glob(os.DirFS(root+"/clients/java"), pattern)
	if err != nil || len(files) != 1 {
		return pattern // The test that opens the file reports it.
	}
	return files[0]
}

// javaPooled is javaClient for a behaviour that needs a pool.
func javaPooled(behaviour, class, old, new, says string) mutant {
	m := javaClient(behaviour, class, old, new, says)
	m.library = "jdbc"
	return m
}

// javaAdvance is where a failed call turns to the next coordinator.
const javaAdvance = "skipCoordinator(at);\n        } else if"

func javaOutcomeMutants() []mutant {
	const prepare, ignore = "failAt(resource, vote.error());", "vote.branch().rollBack();"
	product := javaClient("join-refuses", "MysqlBranch", "!DRIVERS.contains(driver)", "false",
		`want a final one with "use MySQL Connector/J`)
	product.library = "jdbc"
	return []mutant{
		product,
		javaClient("commits", "Transaction", "pending = enlistment.commit();",
			`enlistment.rollBack("");`, "changed by +0 and +0"),
		javaClient("block-fails", "Gavel", "transaction.close();", "transaction.commit();",
			"changed by -30 and +30"),
		javaClient("statement-fails", "PostgresBranch", "unproven = !isSameTransaction();",
			`session.query("CLOSE ALL; COMMIT");`, "changed by +0 and +5000"),
		javaClient("error-ignored", "PostgresBranch", "vote() throws SQLException {",
			"vote() throws SQLException { if (session.hasFailed()) { return null; }",
			"changed by -30 and +0"),
		javaClient("prepare-fails", "Transaction", prepare, ignore, "changed by -30 and +0"),
		javaClient("lost-session", "Transaction", prepare, ignore, "changed by +0 and +30"),
		javaClient("serializable-lock", "PostgresBranch",
			"checks.add(Sql.refuseEarlyNumber(wasOpen));", "",
			"no refusal names the other lock mode"),
		javaClient("no-finisher", "Sql", "slot.finisher()", `""`, "changed by -30 and +30"),
		javaClient("read-only-resource", "StandardSql",
			`statements.add("SET TRANSACTION READ ONLY");`, "", "changed by -30 and +0"),
		javaClient("reader-ends-last", "PostgresBranch", "!hasWritten", "false",
			"the reader's lock was free"),
		javaClient("isolation", "StandardSql", "isolation != Options.Isolation.DEFAULT", "false",
			"22012"),
		javaClient("isolation-by-sql", "Opening", "lead.setsMode || ", "", "25001"),
		javaClient("lock-table", "Opening", "strict.locks && !canRestart", "false",
			"read rows from before its lock"),
		javaClient("lock-after-notify", "Opening", "strict.locks &&", "lead.locks &&",
			"must come before the snapshot"),
		javaClient("opening-in-text", "Opening", "strict.locksLate || ", "",
			"read rows from before its lock"),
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
		javaClient("stray-commit", "BranchSql",
			"pg_catalog.current_setting('gavel.only_gavel_may_commit')", "1",
			"changed by -30 and +0"),
		javaClient("stray-rollback", "Transaction", `fail(() -> strayEnd(resource, "ROLLBACK"));`,
			"", "changed by -30 and +30"),
		javaClient("unproven-rollback", "PostgresBranch",
			"error == null || !BranchSql.STATE_STRAY_COMMIT.equals(error.getSQLState())", "false",
			"a transaction whose debit remains"),
		javaClient("timeout", "Transaction", "this::handleTimeout", "() -> {}",
			"deadline exceeded"),
		javaClient("paused-process", "Sql", "+ 1000", "+ 3_600_000", "stays locked"),
		javaClient("deadlock", "Transaction",
			"enlistment.awaitDeadlock(resource, isEnding, this::lockSessions, onOutage)",
			"false", "deadline exceeded"),
		javaClient("deadlock-of-tables", "Opening", "lead.locks && !lead.setsMode", "false",
			"deadline exceeded"),
		javaClient("pgbouncer", "Sql", "BranchSql.OPEN_JDBC.text()",
			`BranchSql.OPEN_JDBC.text().replace("true) END", "false) END")`,
			"the settings of the next session"),
	}
}

func javaCoordinatorMutants() []mutant {
	const evidence = `, "evidence", evidence`
	return []mutant{
		javaClient("wrong-database", "PostgresBranch",
			"throw Session.isFromClose(e) ? e : explainCheck(e);", "return null;",
			"registered"),
		javaClient("ended-by-hand", "Enlistment", evidence, "", "heuristic"),
		javaClient("evidence-of-rollback", "Enlistment", "withVotes = !prepared.isEmpty()",
			"withVotes = false", "sent no evidence"),
		javaClient("scarce-slots", "Enlistment", `mustAsk |= answer.flag("ask");`, "",
			"did not ask for slots"),
		javaClient("lost-answer", "Coordinators", "if (failure.isFinal()) {",
			"if (failure.isFinal() || failure.getCause() != null) {", "Kind:refused"),
		javaClient("in-doubt", "Enlistment", "failure.isOutcome()) {\n        throw Outcomes",
			"true) { throw Outcomes", `want one of ["in_doubt"]`),
		javaClient("failover", "Coordinators", javaAdvance,
			"if (rpc != Rpc.COMMIT) "+javaAdvance, "deadline exceeded"),
		javaClient("killed-after-prepare", "Enlistment", `, "timeout", deadline.left()`,
			`, "timeout", Duration.ofHours(1)`, "stays locked"),
		javaClient("lock-token", "Gavel", "locks.get(), null)", "List.of(), null)",
			"a transaction under an old token"),
		javaClient("lock-token", "Sql", "statements.add(BranchSql.HOUSEKEEPING);", "",
			"as a local commit"),
		javaClient("lock-lease", "Lock", "this::keepLease", "() -> {}", "in vain for a renewal"),
	}
}

func javaAdapterMutants() []mutant {
	const starter = "starter/src/main/java/io/github/gaveltx/spring/"
	const jta = "jta/src/main/java/io/github/gaveltx/jta/"
	const template = "template-boot3"
	return []mutant{
		{behaviour: "join-refuses", library: template, file: jta + "OutsideConnection.java",
			old: "      checkNoTransaction();", new: "", says: "the block ran"},
		{behaviour: "nested-block", library: template, file: jta + "Connections.java",
			old: "for (Mark mark : marks)", new: "for (Mark mark : List.<Mark>of())",
			says: "current transaction is aborted"},
		{behaviour: "lock-token", library: "jpa-boot3", file: jta + "GavelJtaPlatform.java",
			old: "hasFailed ?", new: "false ?", says: "NoSuchElementException"},
		{behaviour: "hook-before", library: template, file: starter + "Workflow.java",
			old: "protected void doCommit(DefaultTransactionStatus status) {",
			new: "protected void doCommit(DefaultTransactionStatus status) {}\n" +
				"protected void prepareForCommit(DefaultTransactionStatus status) {\n" +
				"if (status.isNewTransaction())",
			says: "changed by -30 and +30"},
		{behaviour: "hook-after", library: template, file: starter + "GavelTransactionManager.java",
			old: "scope != null && scope.isCommitted()", new: "false",
			says: `want one of ["committed"]`},
	}
}

func javaBarrierMutants() []mutant {
	// A bare connection has no barriers.
	pooled := javaPooled
	return []mutant{
		pooled("barrier-waits", "Guard", "branch.passBarrier();", "", "SQLState:22012"),
		pooled("barrier-fails", "Transaction",
			"fail(() -> Outcomes.failedAtBarrier(id(), slot.resource(), refusal));", "",
			"changed by -30 and +30"),
		pooled("barrier-timeout", "Enlistment", "return left.compareTo(limit) < 0 ? left : limit;",
			"return limit;", "waited in vain for the timeout"),
		pooled("barrier-by-default", "Gavel", "= builder.globalIsolation;",
			"= GlobalLevel.NONE;", `were at "", want "2"`),
		pooled("barrier-refuses", "Opening", "keepsSnapshot && isIsolated", "false",
			"changed by -30 and +30"),
		javaClient("barrier-bypassed", "BranchFactory", "transaction.isIsolated &&", "false &&",
			"changed by -30 and +30"),
	}
}

func javaServiceMutants() []mutant {
	service := func(behaviour, class, old, new, says string) mutant {
		m := javaClient(behaviour, class, old, new, says)
		m.library = "jpa-boot4"
		return m
	}
	return []mutant{
		service("caller", "ServiceCall", "      fail(e);", "remoteVotes.add(List.of());",
			"changed by -30 and +0"),
		service("caller-faults", "BranchVote", "Arrays.equals(readBytes(in, 16), idBytes(id))",
			"readBytes(in, 16) != null", "changed by -30 and +0"),
		service("callee", "Part", `Objects.toString(error.getSQLState(), "")`, `""`, "P0001"),
		service("callee-faults", "Part", "UUID.randomUUID().toString()", `"shared"`,
			"the callee has answered"),
		service("callee-killed", "Enlistment", "isPrepared ? BranchVote.Kind.YES",
			"isPrepared ? BranchVote.Kind.NO", "changed by +0 and +0"),
	}
}

func javaPlainMutants() []mutant {
	return []mutant{
		javaPooled("plain-commit", "Gavel", "= builder.plainCommit;", "= true;",
			"without the option"),
		javaPooled("plain-errors", "PostgresBranch", "throw explainCheck(refusal);", "return;",
			"Kind:ok"),
		javaPooled("plain-timeout", "Transaction", "this::handleTimeout", "() -> {}",
			"deadline exceeded"),
		javaPooled("plain-timeout", "Sql", `BranchSql.RUN_TRIGGERS + ";" + `, "",
			"deadline exceeded"),
		javaPooled("plain-in-doubt", "PostgresBranch", " && session.isRefusal(refusal)", "",
			"without a reply"),
		javaPooled("plain-lock", "Transaction", "this.locks = locks;",
			"this.locks = gavel.plainCommit ? List.of() : locks;", "under an old token"),
		javaPooled("late-join", "PostgresBranch", "!marker.equals(slot.name())", "false",
			"changed by -30 and +0"),
		javaPooled("late-join", "Transaction", "background.run(branch::tag)", "{}",
			"deadline exceeded"),
	}
}

func javaConnectionMutants() []mutant {
	const registered, orphan = "marker, registered(slot)", "stays prepared"
	return []mutant{
		javaPooled("aftermath", "Branch", "hasRefusal && ", "false && ",
			"keeps the program's lock"),
		javaPooled("silent-owner", "Coordinators", javaAdvance,
			"if (rpc != Rpc.BEGIN) "+javaAdvance, "after a silent coordinator"),
		javaPooled("gateway-reply", "Coordinators", "!rpc.isValid(answer)",
			"rpc != Rpc.COMMIT && !rpc.isValid(answer)", "behind the reply"),
		javaPooled("database-outage", "Coordinators", "lines.contains(HAS_WORK)", "false",
			"a late join in an outage"),
		javaPooled("pool-in-outage", "PoolWait", "outage == null", "true", "stays locked"),
		javaPooled("silent-database", "Enlistment", "(e.isOutage())", "(false)", "stays locked"),
		javaPooled("execute", "CallFailure", "UNCERTAIN.contains(reason())", "false",
			"a request with an unknown outcome"),
		javaPooled("renewed-certificate", "Tls", "!current.equals(version)", "false",
			"renewed certificate"),
		javaPooled("token", "Gavel", "return tokenSupplier;", "token = tokenSupplier.get();",
			"has sent the token"),
		javaPooled("execute", "Request", "if (group)", "if (false)", "has group"),
		javaPooled("execute", "SqlStatement", "if (value == null)",
			"if (value == null || value.equals(Double.NaN))", "a statement with NaN"),
		javaPooled("session-reset", "Sql", "slot.finisher()", `""`, orphan),
		javaPooled("session-reset", "PlanCache", `"26000"`, `""`, "after DISCARD ALL"),
		javaPooled("changed-identity", "PlanCache", "slot.identity().equals(verifiedIdentity)",
			"true", "another identity was accepted"),
		javaPooled("unknown-database", "Sql", registered, `marker, ""`, orphan),
		javaPooled("moved-database", "Sql", registered, `marker, ""`, orphan),
	}
}
