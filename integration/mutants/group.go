package mutants

// groupMutants are the mutants of group transactions.
var groupMutants = []mutant{{
	name: "FIRST_FAILURE_TRUSTED", fault: "reports the failure of a pass, without a probe",
	edits: []edit{{"client/pgxtx/group_run.go", `(len(candidates) == 1 || isLockWait(f.err)):`,
		`(len(candidates) == 1 || isLockWait(f.err) ||
				mutant.On()):`}},
	tests: []test{
		{"S17", "cmd/gavel/internal/testing/groups", "TestAnswersAreThoseOfOneOrder",
			"a false answer"},
		{"S17", "client/pgxtx", "TestFailureAfterAnUndoneMemberIsNoAnswer/in its pass",
			"a false failure"},
	},
}, {
	name:  "FAILURE_TOLD_EARLY",
	fault: "reports a failure although the members before it have not committed",
	edits: []edit{{"client/pgxtx/group_run.go", `case r.isQueued:`,
		`case e.state == failed && mutant.On():
			e.finish(e.err)
		case r.isQueued:`}},
	tests: []test{{"S17", "client/pgxtx", "TestFailureAfterAnUndoneMemberIsNoAnswer/at PREPARE",
		"a false failure"}},
}, {
	name: "PROBE_KEPT", fault: "commits what the last probe of a group has done",
	edits: []edit{{"client/pgxtx/group_branch.go", `	if !b.needsUndo {`,
		`	if !b.needsUndo || mutant.On() &&
		b.pgConn().TxStatus() == 'T' {`}},
	tests: []test{{"S1", "cmd/gavel/internal/testing/groups", "TestAnswersAreThoseOfOneOrder",
		"with balances"}},
}, {
	name: "MEMBER_UNCHECKED", fault: "leaves the constraints of a member deferred",
	edits: []edit{{"client/pgxtx/group_bind.go", `	p.isDeferred = true`,
		`	p.isDeferred = true
	defer func() {
		if mutant.On() {
			p.steps = p.steps[:len(p.steps)-1]
		}
	}()`}},
	tests: []test{{"S17", "client/pgxtx", "TestConstraintsAreCheckedAtTheEndOfEachMember",
		"has repaired a violation"}},
}, {
	name: "KEY_COMES_LAST", fault: "tells a repetition why its statements fail now",
	edits: []edit{{"client/pgxtx/group_run.go", `f.statement.number < first.statement.number`,
		`f.statement.number < first.statement.number != mutant.On()`}},
	tests: []test{{"S14", "client/pgxtx", "TestKeyedMemberHappensOnce",
		"a repetition is not told so"}},
}}
