package mutants

// groupMutants are the mutants of group transactions.
var groupMutants = []mutant{{
	name: "FIRST_FAILURE_TRUSTED", fault: "reports the failure of a pass, without a probe",
	edits: []edit{{"client/pgxtx/group_run.go", `(len(candidates) == 1 || isLockWait(f.err)):`,
		`(len(candidates) == 1 || isLockWait(f.err) ||
				mutant.On()):`}},
	tests: []test{
		{"S17", "TestAnswersAreThoseOfOneOrder", "a false answer"},
		{"S17", "TestFailureAfterAnUndoneMemberIsNoAnswer/in its pass", "a false failure"},
	},
}, {
	name:  "FAILURE_TOLD_EARLY",
	fault: "reports a failure although the members before it have not committed",
	edits: []edit{{"client/pgxtx/group_run.go", `case r.isQueued:`,
		`case e.state == failed && mutant.On():
			e.finish(e.err)
		case r.isQueued:`}},
	tests: []test{{"S17", "TestFailureAfterAnUndoneMemberIsNoAnswer/at PREPARE",
		"a false failure"}},
}, {
	name: "PROBE_KEPT", fault: "commits what the last probe of a group has done",
	edits: []edit{{"client/pgxtx/group_branch.go", `	if !b.needsUndo {`,
		`	if !b.needsUndo || mutant.On() &&
		b.pgConn().TxStatus() == 'T' {`}},
	tests: []test{{"S1", "TestFailingMemberFailsNoOther", "alice has"}},
}, {
	name: "MEMBER_UNCHECKED", fault: "leaves the constraints of a member deferred",
	edits: []edit{{"client/pgxtx/group_bind.go", `if b.catalog.HasDeferrable {`,
		`if b.catalog.HasDeferrable && !mutant.On() {`}},
	tests: []test{{"S17", "TestConstraintsAreCheckedAtTheEndOfEachMember",
		"has repaired a violation"}},
}, {
	name: "KEY_COMES_LAST", fault: "tells a repetition why its statements fail now",
	edits: []edit{{"client/pgxtx/group_run.go", `f.statement.number < first.statement.number`,
		`f.statement.number < first.statement.number != mutant.On()`}},
	tests: []test{{"S14", "TestKeyedMemberHappensOnce", "a repetition is not told so"}},
}, {
	name: "ALL_DEFERRED", fault: "also defers constraints that are initially immediate",
	edits: []edit{{"client/pgxtx/group_catalog.go", `names != "" {`,
		`names != "" && !mutant.On() {`}},
	tests: []test{{"S17", "TestGroupsEqualPlainTransactions/1", "the group differs"}},
}, {
	name: "SETTING_INHERITED", fault: "leaves a member's settings to later members",
	edits: []edit{{"client/pgxtx/group_catalog.go", `len(names) > 0 {`,
		`len(names) > 0 && !mutant.On() {`}},
	tests: []test{{"S17", "TestSettingsEndWithTheirMember", "wrong settings"}},
}, {
	name: "CANCEL_SWALLOWED", fault: "accepts a member that has caught a cancellation",
	edits: []edit{{"client/pgxtx/group_wait.go", `if cancels > 0 {`,
		`if cancels > 0 && !mutant.On() {`}},
	tests: []test{{"S17", "TestHandlerDoesNotSwallowTheEndOfAWait", "without the work"}},
}, {
	name: "LATE_MEMBER", fault: "takes members that were called after BEGIN",
	edits: []edit{{"client/pgxtx/group_queue.go", `if n < 0 {`,
		`if n < 0 || mutant.On() {`}},
	tests: []test{{"S17", "TestMemberSeesNoTimeBeforeItsCall", "before the call"}},
}, {
	name: "NUMBER_SHARED", fault: "lets members that read xmin share a transaction",
	edits: []edit{{"client/pgxtx/group_solo.go", `g.effectsOf(q.member) != 0`,
		`g.effectsOf(q.member) != 0 && !mutant.On()`}},
	tests: []test{{"S17", "TestMemberThatReadsTheNumberHasItsOwnTransaction", "have the versions"}},
}, {
	name: "ONE_TURN", fault: "takes the turn only at the first database",
	edits: []edit{{"client/pgxtx/group_begin.go", `r.cfg, takesTurn)`,
		`r.cfg, takesTurn && (b.index == 0 || !mutant.On()))`}},
	tests: []test{{"S17", "TestGroupsTakeTurnsAtEveryDatabase", "without the turn"}},
}, {
	name: "TURN_GIVEN_UP", fault: "gives up the turn under GlobalIsolation",
	edits: []edit{{"client/pgxtx/group_begin.go", `&& !r.hasBarriers() {`,
		`&& (!r.hasBarriers() || mutant.On()) {`}},
	tests: []test{{"S17", "TestGlobalIsolationNeverGivesUpTheTurn", "without the turn"}},
}, {
	name: "ONE_STAGE", fault: "runs the databases in parallel under GlobalIsolation",
	edits: []edit{{"client/pgxtx/group_stages.go", `previous != i {`,
		`previous != i && !mutant.On() {`}},
	tests: []test{{"S17", "TestGuardOfAMemberHoldsAgainstInTx", "before it had its guard"}},
}}
