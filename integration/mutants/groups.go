package mutants

import "github.com/gavel-tx/gavel/internal/testutil/overlay"

// groups are the mutants of groupEdits.
func groups() []Kill {
	const sdk, servers = "client/pgxtx", "cmd/gavel/internal/testing/groups"
	const undone = "TestFailureAfterAnUndoneMemberIsNoAnswer"
	return []Kill{
		{"S17", "FIRST_FAILURE_TRUSTED", servers, "TestAnswersAreThoseOfOneOrder",
			"a false answer"},
		{"S17", "FIRST_FAILURE_TRUSTED", sdk, undone + "/in its pass", "a false failure"},
		{"S17", "FAILURE_TOLD_EARLY", sdk, undone + "/at PREPARE", "a false failure"},
		{"S1", "PROBE_KEPT", servers, "TestAnswersAreThoseOfOneOrder", "with balances"},
		{"S17", "MEMBER_UNCHECKED", sdk, "TestConstraintsAreCheckedAtTheEndOfEachMember",
			"has repaired a violation"},
		{"S14", "KEY_COMES_LAST", sdk, "TestKeyedMemberHappensOnce", "a repetition is not told so"},
	}
}

// groupEdits are those of group transactions.
func groupEdits() overlay.Edits {
	return overlay.Edits{
		"client/pgxtx/group_run.go": {
			{`(len(candidates) == 1 || isLockWait(f.err)):`,
				`(len(candidates) == 1 || isLockWait(f.err) ||
				mutant.On(mutant.FirstFailureTrusted)):`},
			{`f.statement.number < first.statement.number`,
				`f.statement.number < first.statement.number != mutant.On(mutant.KeyComesLast)`},
			{`case r.isQueued:`,
				`case e.state == failed && mutant.On(mutant.FailureToldEarly):
			e.finish(e.err)
		case r.isQueued:`},
		},
		"client/pgxtx/group_branch.go": {
			{`	if !b.needsUndo {`, `	if !b.needsUndo || mutant.On(mutant.ProbeKept) &&
		b.pgConn().TxStatus() == 'T' {`},
		},
		"client/pgxtx/group_bind.go": {
			{`	p.isDeferred = true`, `	p.isDeferred = true
	defer func() {
		if mutant.On(mutant.MemberUnchecked) {
			p.steps = p.steps[:len(p.steps)-1]
		}
	}()`},
		},
	}
}
