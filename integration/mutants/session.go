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
}}
