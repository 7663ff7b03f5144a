package mutants

// sessionMutants break the rules by which the SDK keeps or gives up a database session.
var sessionMutants = []mutant{{
	name: "GO_DETACHES_AFTER_LOST_REPLY", fault: "gives up an attached branch after one lost reply",
	edits: []edit{{"client/attached.go", `|| isLastReply(err) {`,
		`|| isLastReply(err) || mutant.On() {`}},
	tests: []test{
		{"S5", "TestAttachedBranchSurvivesTransientFaults/lost", `ended with "detach"`},
		{"S5", "TestMigrationKeepsRowsOfServiceAfterLostRequest", "returned 0, want 1"},
	},
}, {
	name: "GO_INTERRUPTS_XA_COMMIT", fault: "closes a connection whose XA COMMIT is waiting",
	edits: []edit{{"client/attached.go", `err := a.Finish(context.WithoutCancel(ctx), isReleased)`,
		`ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	if mutant.On() {
		defer time.AfterFunc(gracePeriod, cancel).Stop()
	}
	err := a.Finish(ctx, isReleased)`}},
	tests: []test{
		{"S5", "TestSlowAttachedCommitsContinueConcurrently", `ended with "detach"`},
		{"S5", "TestCommitsWaitForBackupInTheBackground", "wait in XA COMMIT, want 2"},
	},
}, {
	name: "GO_POOLS_DIRTY_SESSION", fault: "reuses a session whose cleanup was refused",
	edits: []edit{{"client/internal/branches/refusal.go", `usable && !b.mu.wasRefused`,
		`usable && (!b.mu.wasRefused || mutant.On())`}},
	tests: []test{
		{"S4", "TestFailureDoesNotOutliveItsTransaction/New", "keeps the program's lock"}},
}, {
	name:  "GO_MISSES_DROPPED_CLEANUP",
	fault: "reuses a session whose cleanup database/sql has dropped after a timeout",
	edits: []edit{{"client/sqltx/open.go", `b.MarkIndirect()`, `if !mutant.On() {
			b.MarkIndirect()
		}`}},
	tests: []test{{"S4", "TestFailureDoesNotOutliveItsTransaction/Open", "lock after a timeout"}},
}, {
	name: "GO_BLOCKS_BACKUP_LOCK", fault: "lets the insert of a branch's row block all writes",
	edits: []edit{{"client/sqltx/maria.go", `s.watch(true, `, `s.watch(!mutant.On(), `}},
	tests: []test{
		{"S4", "TestBranchGivesWayToPendingBackupLock/spare connection", "want a deadlock"}},
}, {
	name: "GO_LIMITS_VIRTUAL_CONNECTIONS", fault: "lets waiting statements starve a row's holder",
	edits: []edit{{"client/sqltx/open.go", `d.limit.move()`, `if !mutant.On() {
		d.limit.move()
	}`}},
	tests: []test{
		{"S4", "TestLimitOfOpenedDBOnlyQueuesCallers/PostgreSQL", "the pool has the limit 0"}},
}, {
	name: "GO_KEEPS_LIMIT_AFTER_CLOSE", fault: "leaves the limit of a closed handle on the pool",
	edits: []edit{{"client/sqltx/open.go", `d.limit.withdraw()`, `if !mutant.On() {
		d.limit.withdraw()
	}`}},
	tests: []test{
		{"S4", "TestCloseRestoresThePoolsLimit/one result", "the pool has the limit 1"},
	},
}, {
	name: "GO_BLAMES_HANDLED_ERROR", fault: "reports a lost connection as an earlier duplicate key",
	edits: []edit{{"internal/mysql/xabranch/branch.go", `if Broken(probeErr) &&`,
		`if !mutant.On() && Broken(probeErr) &&`}},
	tests: []test{{"S17", "TestLostConnectionIsNoHandledDuplicate", "the handled duplicate key"}},
}}
