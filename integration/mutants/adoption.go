package mutants

// adoptionMutants take an adopted log as fully known, or its original as gone.
var adoptionMutants = []mutant{{
	name: "ADOPTED_LOG_IGNORED", fault: "ignores an adopted log when it checks a read",
	edits: []edit{{"internal/coordinator/core/otherlogs.go", `before := rq.otherLogs.Logs`,
		`current.Others = slices.DeleteFunc(current.Others, func(o participant.OtherLog) bool {
			return mutant.On() && rq.c.hasAdopted(o.Log)
		})
		before := rq.otherLogs.Logs`}},
	tests: []test{
		{"S21", "TestUndecidedBranchOfAdoptedLogRefusesReads", "a wrong sum"},
		{"S21", "TestRunningOriginalOfAdoptedLogRefusesReads", "want a refusal"},
		{"S21", "TestWorldsWithAdoption", "an accepted read shows"}},
}, {
	name:  "ADOPTED_SESSION_HIDES_BRANCH",
	fault: "allows a read if an adopted log has a session at the database of its prepared branch",
	edits: []edit{{"internal/coordinator/core/otherlogs.go",
		`if o.Prepared && rq.c.hasAdopted(o.Log) {`,
		`if o.Prepared && rq.c.hasAdopted(o.Log) && !mutant.On() {`}},
	tests: []test{{"S21", "TestUndecidedBranchOfAdoptedLogRefusesReads", "a wrong sum"}},
}, {
	name: "ADOPTED_ORIGINAL_UNFENCED", fault: "does not fence an adopted log at the witnesses",
	edits: []edit{{"coordinator/witness.go", `for _, log := range c.adoptedLogs {`,
		`for _, log := range c.adoptedLogs {
		if mutant.On() {
			break
		}`}},
	tests: []test{
		{"S9", "TestAdoptionFencesTheOriginalDirectory", "the original has an owner"},
		{"S9", "TestAdoptionFencesTheOldPrimary", "the original can be used"},
		{"S9", "TestAdoptionFencesTheOriginalInEtcd", "the original can be used"},
		{"S9", "TestWorldsWithAdoption", "no witness has fenced"}},
}, {
	name: "ADOPTED_FENCE_NOT_RENEWED", fault: "assumes that a witness never loses a final fence",
	edits: []edit{{"participant/witness/adopted.go", `time.Since(last.storedAt) < finalFenceMaxAge`,
		`(mutant.On() || time.Since(last.storedAt) < finalFenceMaxAge)`}},
	tests: []test{{"S9", "TestFinalFenceReachesLateAndRestoredWitnesses",
		"a restored witness accepts"}},
}, {
	name: "ADOPTED_LOSS_DENIED", fault: "reports that an adopted log has lost no decision",
	edits: []edit{{"internal/coordinator/health/transactions.go", `if r.Undecided > 0 {`,
		`if r.Undecided > 0 && !mutant.On() {`}},
	tests: []test{{"S17", "TestUndecidedBranchesMayHaveLostTheirDecision",
		"hides a possible loss"}},
}}
