package mutants

// adoptionMutants take an adopted log as fully known, or its original as gone.
var adoptionMutants = []mutant{{
	name: "ADOPTED_LOG_IGNORED", fault: "ignores an adopted log when it checks a read",
	edits: []edit{{"coordinator/core/otherlogs.go", `before := rq.otherLogs.Logs`,
		`current.Others = slices.DeleteFunc(current.Others, func(o participant.OtherLog) bool {
			return mutant.On() && rq.c.hasAdopted(o.Log)
		})
		before := rq.otherLogs.Logs`}},
	tests: []test{
		{"S21", "integration/edges", "TestUndecidedBranchOfAdoptedLogRefusesReads",
			"a wrong sum"},
		{"S21", "integration/edges", "TestRunningOriginalOfAdoptedLogRefusesReads",
			"want a refusal"},
		{"S21", "integration/model/sim/owners", "TestWorldsWithAdoption", "an accepted read shows"}},
}, {
	name:  "ADOPTED_SESSION_HIDES_BRANCH",
	fault: "allows a read if an adopted log has a session at the database of its prepared branch",
	edits: []edit{{"coordinator/core/otherlogs.go", `if o.Prepared && rq.c.hasAdopted(o.Log) {`,
		`if o.Prepared && rq.c.hasAdopted(o.Log) && !mutant.On() {`}},
	tests: []test{{"S21", "integration/edges", "TestUndecidedBranchOfAdoptedLogRefusesReads",
		"a wrong sum"}},
}, {
	name: "ADOPTED_SESSION_KEPT", fault: "keeps the session that finished an adopted log's branch",
	edits: []edit{{"coordinator/adopted_sessions.go", `if session.runningCalls > 0 ||`,
		`if mutant.On() || session.runningCalls > 0 ||`}},
	tests: []test{{"L9", "integration/edges", "TestLockNameIsFreeAfterAdoptedBranchesHaveEnded",
		"the new log can use the lock"}},
}, {
	name: "ADOPTED_ORIGINAL_UNFENCED", fault: "does not fence an adopted log at the witnesses",
	edits: []edit{{"coordinator/witness.go", `for _, log := range c.adoptedLogs {`,
		`for _, log := range c.adoptedLogs {
		if mutant.On() {
			break
		}`}},
	tests: []test{
		{"S9", "integration/edges", "TestAdoptionFencesTheOriginalDirectory",
			"the original has an owner"},
		{"S9", "cmd/gavel/internal/command/log", "TestAdoptionFencesTheOldPrimary",
			"the original can be used"},
		{"S9", "cmd/gavel/internal/command/log", "TestAdoptionFencesTheOriginalInEtcd",
			"the original can be used"},
		{"S9", "integration/model/sim/owners", "TestWorldsWithAdoption", "no witness has fenced"}},
}, {
	name: "ADOPTED_FENCE_NOT_RENEWED", fault: "assumes that a witness never loses a final fence",
	edits: []edit{{"participant/witness/adopted.go", `time.Since(last.storedAt) < finalFenceMaxAge`,
		`(mutant.On() || time.Since(last.storedAt) < finalFenceMaxAge)`}},
	tests: []test{{"S9", "participant/witness", "TestFinalFenceReachesLateAndRestoredWitnesses",
		"a restored witness accepts"}},
}, {
	name: "ADOPTED_LOSS_DENIED", fault: "reports that an adopted log has lost no decision",
	edits: []edit{{"coordinator/health/transactions.go", `if r.Undecided > 0 {`,
		`if r.Undecided > 0 && !mutant.On() {`}},
	tests: []test{{"S17", "coordinator/health", "TestUndecidedBranchesMayHaveLostTheirDecision",
		"hides a possible loss"}},
}, {
	name: "ADOPTED_LOCK_NOT_LOST", fault: "does not report SQLSTATE LOCKO as a lost lock",
	edits: []edit{
		{"client/lock_token.go", `== txn.LockTakenState`, `== txn.LockTakenState && !mutant.On()`},
		{"client/internal/postgres/fence.go", `== txn.LockTakenState`,
			`== txn.LockTakenState && !mutant.On()`}},
	tests: []test{{"S22", "integration/edges", "TestHolderFromBeforeAdoptionHasLostItsLock",
		"want ErrLockLost"}},
}}
