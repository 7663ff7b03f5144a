//go:build integration || soak

package clients

// isolationMutant is a client without one protection of the levels that use snapshots. A test of
// the client's isolation suite must fail for it. The other fields are as in mutant.
type isolationMutant struct{ name, file, old, new, test, says string }

func (m isolationMutant) asMutant() mutant {
	return mutant{behaviour: m.name, file: m.file, old: m.old, new: m.new}
}

func isolationMutants(l *language) []isolationMutant {
	return map[string][]isolationMutant{"python": pythonIsolationMutants(),
		"typescript": typeScriptIsolationMutants(), "java": javaIsolationMutants()}[l.name]
}

func pythonIsolationMutants() []isolationMutant {
	const snapshots, branch = "gavel/_core/snapshots.py", "gavel/_postgres/branch.py"
	const options, passes = "gavel/_core/options.py", "not raised"
	const needs = "test_writer_needs_validation"
	return []isolationMutant{
		{"mark-in-vote", branch, `{**vote, "mark": mark}`, "vote",
			"TestPsycopg.test_write_skew", passes},
		{"reading-branch-prepared", branch, "if statements.read_only or self._is_reader:",
			"if not self.has_written:", "TestPsycopg.test_write_skew", passes},
		{"sole-branch", snapshots, "needs_mark = self._needs_marks",
			"needs_mark = len(self._names) > 1", "test_sole_branch", passes},
		{"read-only-resource", snapshots, "enlistment.read_only and self._needs_marks", "False",
			needs, "cannot execute UPDATE"},
		{"import", branch, ", *imports]", "]", "TestPsycopg2.test_report_sees", "2030 != 2000"},
		{"snapshot-check", branch, `, fill(sql.CHECK_SNAPSHOT, snapshot["text"])`, "",
			"TestPsycopg.test_failed_import", passes},
		{"reader-level", snapshots, `"SERIALIZABLE_READ_ONLY"`, `"SERIALIZABLE"`,
			"test_each_level_requests", "Lists differ"},
		{"reader-cannot-write", "gavel/_branch/enlistment.py", `True, "repeatable read"`,
			`False, "repeatable read"`, "TestPsycopg.test_reader_cannot_write", passes},
		{"unnamed-database", snapshots, "if resource not in self._names:", "if False:",
			"test_work_without_a_snapshot", "KeyError"},
		{"calls-no-service", snapshots, "def begin_call(", "def unused(",
			"test_work_without_a_snapshot", "the response to GET"},
		{"serves-no-caller", "gavel/_core/part.py", "client._global_isolation in SNAPSHOT_LEVELS",
			"False", "test_called_service", "AssertionError"},
		{"lock-before-snapshots", snapshots, "scope.locks and pooled != self._names", "False",
			"test_lock_needs_registered_pools", "is not in gavel.fence"},
		{"inner-level", options, " and not is_included:", " and False:", "test_inner_block",
			passes},
	}
}

func typeScriptIsolationMutants() []isolationMutant {
	const snapshots, attempt = "dist/core/snapshots.js", "dist/core/attempt.js"
	const branch, gavel = "dist/postgres/branch.js", "dist/gavel.js"
	const skew, refusals = "^pg: write skew", "would break the level"
	const passes, runs = "Missing expected rejection", "RangeError"
	return []isolationMutant{
		{"mark-in-vote", attempt, "mark: joined.mark,", "", skew, passes},
		{"reading-branch-prepared", branch, "needsMark ? !this.#isUsed",
			"needsMark ? !this.#hasWritten", skew, passes},
		{"sole-branch", snapshots, "this.needsMarks = ",
			"this.needsMarks = resources.length > 1 && ", "a sole branch", passes},
		{"no-plain-commit", gavel, ` && globalIsolation === "none" && !claim`, " && !claim",
			"a sole branch", "the branch is not enlisted"},
		{"read-only-resource", snapshots, "readOnly && this.needsMarks", "false",
			"a read-only resource", runs},
		{"import", branch, ", ...sql.importSnapshot(snapshot)", "", "^serializable: no attempt",
			"strictly equal"},
		{"snapshot-check", "dist/postgres/statements.js",
			", fillText(text.CHECK_SNAPSHOT, snapshot.text)", "", "a failed start", runs},
		{"reader-level", snapshots, `"SERIALIZABLE_READ_ONLY"`, `"SERIALIZABLE"`,
			"each level requests", "deep-equal"},
		{"reader-cannot-write", branch, " || this.#state.snapshots?.isReadOnly", "", skew, passes},
		{"unnamed-database", attempt, "resources.includes(resource) === false",
			"resources === null", refusals, "did not return its snapshot"},
		{"calls-no-service", attempt, "if (state.snapshots) {", "if (false) {", refusals,
			"cannot include a service"},
		{"serves-no-caller", gavel, "needsSnapshots)(this.#globalIsolation)",
			`needsSnapshots)("none")`, "refuses a caller", passes},
		{"lock-before-snapshots", attempt, "registered.length < snapshots.resources.length",
			"false", "inside a named lock", runs},
		{"inner-level", "dist/core/isolation.js", `inner === "none" ||`, "true ||", refusals, runs},
	}
}

func javaIsolationMutants() []isolationMutant {
	client := func(class string) string { return findJavaSource("client", class) }
	snapshots, transaction := client("Snapshots"), client("Transaction")
	const passes, sole = "nothing was thrown", "IsolationChecks#soleBranchIsValidated"
	const skew = "IsolationChecks#writeSkewFailsOnlyAtSerializable"
	const report = "IsolationChecks#reportSeesNoHalfTransferAndHasNoConflict"
	const misuse = "IsolationChecks#misuseIsRefused"
	return []isolationMutant{
		{"mark-in-vote", client("Enlistment"), "marks.put(resource, mark);", "", skew, passes},
		{"reading-branch-prepared", client("PostgresBranch"),
			"!transaction.preparesReaders() && trySeal()", "!hasWritten", skew, passes},
		{"sole-branch", client("Enlistment"), `vote.put("mark",`,
			`if (marks.size() > 1) vote.put("mark",`, sole, passes},
		{"no-plain-commit", transaction, " && snapshots.level == GlobalLevel.NONE", "", sole,
			passes},
		{"read-only-resource", snapshots, "needsMarks() && slot.readOnly()", "false",
			"SnapshotChecks#readOnlyResourceIsRefused", passes},
		{"import", snapshots, "level.usesSnapshots() && !gavel.testMode", "false", report,
			"expected: <false> but was: <true>"},
		{"snapshot-check", client("Sql"),
			`statements.add(inlineArgs(BranchSql.CHECK_SNAPSHOT, snapshot.text("text")));`, "",
			"SnapshotChecks#otherSnapshotWithTheSameNameIsAConflict", passes},
		{"reader-level", snapshots, `"_READ_ONLY"`, `""`,
			"SnapshotChecks#eachLevelRequestsItsSnapshots", "SNAPSHOT_LEVEL_SERIALIZABLE]"},
		{"reader-cannot-write", client("Enlistment"), "options.base().readOnly()",
			"false", report, passes},
		{"unnamed-database", snapshots, "!names.contains(resource)", "false", misuse,
			"IndexOutOfBounds"},
		{"calls-no-service", transaction, "snapshots.refuse(Snapshots.NO_SERVICES);", "", misuse,
			"expectAdvice"},
		{"serves-no-caller", client("Gavel"), "throw new RefusedException(Snapshots.NO_SERVICES);",
			"", misuse, "was enlisted by a call"},
		{"lock-before-snapshots", snapshots, "exported != null && !locks.isEmpty()", "false",
			"IsolationChecks#namedLockPrecedesTheSnapshots", "expectAdvice"},
		{"inner-level", findJavaSource("starter", "spring/Workflow"),
			"wanted == GlobalLevel.READ_COMMITTED && level != wanted", "false",
			"IsolationChecks$WithSpring#springCommitsEntitiesAndFailsWriteSkew", passes},
	}
}
