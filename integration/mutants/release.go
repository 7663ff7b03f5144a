package mutants

// releaseMutants break the rules by which the coordinator releases attached branches.
var releaseMutants = []mutant{{
	name: "RELEASED_WITH_OUTCOME", fault: "lets a client commit as soon as the outcome is known",
	edits: []edit{
		{"coordinator/protocol/attached.go", `b.attached && t.inPhaseTwo &&`,
			`b.attached && (t.inPhaseTwo ||
			mutant.On() && t.outcome() == txn.OutcomeCommitted) &&`},
		{"coordinator/protocol/waiters.go", `w = newAttachedWaiter(w.req, w.timeout)`,
			`if !mutant.On() {
			w = newAttachedWaiter(w.req, w.timeout)
		}`}},
	tests: []test{world("S6", "attached, parallel", "log before send")},
}, {
	name: "RELEASED_IN_HOLD", fault: "lets a client commit during a hold for readers",
	edits: []edit{{"coordinator/protocol/reads.go", `m.held.commits = append(m.held.commits, t)`,
		`m.held.commits = append(m.held.commits, t)
		t.inPhaseTwo = t.inPhaseTwo || mutant.On()`}},
	tests: []test{world("S21", "attached, a hold", "read hold")},
}, {
	name: "RELEASE_IS_PROOF", fault: "takes a released branch for committed",
	edits: []edit{{"coordinator/protocol/attached.go", `b := t.branch(commits[i].Name.Branch)`,
		`b := t.branch(commits[i].Name.Branch)
		if mutant.On() && b.attached {
			m.markBranchCommitted(t, b)
		}`}},
	tests: []test{world("S16", "attached, classic", "no masked heuristic")},
}, {
	name: "KILLED_DURING_MIGRATION", fault: "detaches a branch for which a migration waits",
	edits: []edit{{"participant/mysql/detach.go", `case awaitsLock:`,
		`case awaitsLock && !mutant.On():`}},
	tests: []test{{"S5", "TestSlowClientIsNotKilledWhileAMigrationWaits", "want UNKNOWN"}},
}, {
	name: "KILLED_DURING_COPY", fault: "detaches a branch while a migration copies a table",
	edits: []edit{{"participant/mysql/detach.go", `case isMigrating:`,
		`case isMigrating && !mutant.On():`}},
	tests: []test{{"S5", "TestIdleClientIsNotKilledWhileATableIsCopied", "want UNKNOWN"}},
}, {
	name: "KILLED_DURING_COMMIT", fault: "kills a session whose XA COMMIT waits for a backup",
	edits: []edit{{"participant/mysql/detach.go", `&& !isIdle.Bool:`,
		`&& !isIdle.Bool && !mutant.On():`}},
	tests: []test{{"S5", "TestClientIsNotKilledWhileABackupBlocksItsCommit",
		"the waiting commit has failed"}},
}}
