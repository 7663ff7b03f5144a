package mutants

const (
	lostMarkerFile    = "coordinator/protocol/lost_marker.go"
	failoverAbortFile = "cmd/gavel/internal/command/tx/failover.go"
)

func lostMarkerHistory(promise, says string) []test {
	return []test{{promise, "protocol.TestHistories/lost_marker", says}}
}

func failoverCommandTest(promise, says string) []test {
	return []test{{promise, "TestOneCommandEndsTheHazardsOfAFailover", says}}
}

// failoverMutants break what gavel tells and lets an operator do when a delegate fails.
var failoverMutants = []mutant{{
	name: "FORCED_LACKS_MARKER", fault: "takes a forced outcome for a missing marker",
	edits: []edit{{lostMarkerFile, `strings.HasPrefix(d.lastErr, lostMarkerReason)`,
		`(strings.HasPrefix(d.lastErr, lostMarkerReason) || mutant.On())`}},
	tests: lostMarkerHistory("S16", "reply #25 HEURISTIC outcome HEURISTIC_HAZARD pending [a]"),
}, {
	name: "ADOPTED_LACKS_MARKER", fault: "offers to roll back a hazard of an adopted log",
	edits: []edit{{lostMarkerFile, `t.id.Log() != s.Log`,
		`t.id.Log() != s.Log && !mutant.On()`}},
	tests: []test{{"S13", "TestOnlyTheOwnLogAbortsAfterAFailover", "LacksMarker is true"}},
}, {
	name: "REPLACED_LACKS_MARKER", fault: "offers a rollback on the word of a replaced server",
	edits: []edit{{lostMarkerFile, `if s.isReplacedSinceAnswer(&b) {`,
		`if s.isReplacedSinceAnswer(&b) && !mutant.On() {`}},
	tests: []test{{"S1", "TestAnotherAcceptedServerMayHaveTheMarker", "LacksMarker is true"}},
}, {
	name: "HALF_LACKS_MARKER", fault: "offers to close a hazard with a committed branch",
	edits: []edit{{lostMarkerFile, `b.state == txn.BranchCommitted,`,
		`b.state == txn.BranchCommitted && !mutant.On(),`}},
	tests: lostMarkerHistory("S16", "HEURISTIC_HAZARD lacks its marker"),
}, {
	name: "ORDERED_COMMIT_LACKS_MARKER", fault: "offers to roll back what an operator commits",
	edits: []edit{{lostMarkerFile, `o.Order == OrderCommit:`,
		`o.Order == OrderCommit && !mutant.On():`}},
	tests: lostMarkerHistory("S1", "pending [a] lacks its marker"),
}, {
	name: "UNPROVEN_VOTE_LACKS_MARKER", fault: "offers to close a hazard whose vote has vanished",
	edits: []edit{{lostMarkerFile, `&& b.evidence.XID != 0:`,
		`&& b.evidence.XID != 0 && !mutant.On():`}},
	tests: lostMarkerHistory("S16", "HEURISTIC_HAZARD lacks its marker"),
}, {
	name: "ERROR_ENDS_ORDERED_BRANCH", fault: "takes a failed rollback for an unprepared branch",
	edits: []edit{{"coordinator/protocol/resolve.go",
		`isExpected := e.Standing == txn.StandingGone &&`,
		`isExpected := (e.Standing == txn.StandingGone ||
			e.Standing == txn.StandingUnknown && mutant.On()) &&`}},
	tests: lostMarkerHistory("S8", "HEURISTIC_HAZARD lacks its marker"),
}, {
	name: "FAILOVER_ANY_ETAG", fault: "rolls back transactions that the operator has not seen",
	edits: []edit{{failoverAbortFile, `f.request.ETag != report.ETag:`,
		`f.request.ETag != report.ETag && !mutant.On():`}},
	tests: failoverCommandTest("S1", "want 4"),
}, {
	name: "FAILOVER_CLOSES_HALF", fault: "closes a transaction that has committed at one database",
	edits: []edit{{failoverAbortFile, `case !t.LacksMarker:`,
		`case !t.LacksMarker && !mutant.On():`}},
	tests: failoverCommandTest("S16", "closed: 3 of 3"),
}, {
	name: "STATEMENT_AT_DELEGATE", fault: "promises to commit the branch of a delegate",
	edits: []edit{{"internal/coordinator/core/resolve.go", `IsDelegate(a.Name) {`,
		`IsDelegate(a.Name) && !mutant.On() {`}},
	tests: failoverCommandTest("S16", "promises a statement at the delegate"),
}, {
	name: "DELEGATE_WAIT_UNREPORTED", fault: "calls a long wait for a delegate healthy",
	edits: []edit{{"internal/coordinator/health/delegates.go", `waited >= maxDelegateWait &&`,
		`waited >= maxDelegateWait && !mutant.On() &&`}},
	tests: []test{{"L1", "TestIncidentsOfADelegateHaveTheNextCommand", "the incidents are []"}},
}, {
	name: "DELEGATE_UNNAMED", fault: "blames a healthy database for the wait for a delegate",
	edits: []edit{{"coordinator/protocol/internal/readtracker/check.go", `&& !isOnePhase(t) {`,
		`&& !isOnePhase(t) && !mutant.On() {`}},
	tests: []test{{"L2", "TestStrictReadNamesTheDelegateThatItWaitsFor", `the refusal is at "b"`}},
}, {
	name: "STRANGER_IS_COPY", fault: "lists losses at a database that was set up separately",
	edits: []edit{{"internal/mysql/xabranch/standing.go",
		`(id.System^p.system)*inverse <= math.MaxUint32`,
		`((id.System^p.system)*inverse <= math.MaxUint32 || mutant.On())`}},
	tests: []test{{"S16", "TestOnlyAnotherServerIDIsACopy", "copy of a stranger"}},
}, {
	name: "UNACCEPTED_SUCCESSOR", fault: "lists losses at a replica that no operator has accepted",
	edits: []edit{{"cmd/gavel/internal/command/recover/compare.go", `at != c.registered &&`,
		`at != c.registered && !mutant.On() &&`}},
	tests: []test{{"S16", "TestOnlyAnAcceptedSuccessorProvesALoss", "1 are missing"}},
}}
