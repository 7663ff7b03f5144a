package mutants

// mysqlDelegateMutants break the adapter and the shared SQL of a delegate at MySQL and MariaDB.
var mysqlDelegateMutants = []mutant{{
	name: "MARKER_UNSYNCED", fault: "commits a marker at a server that may lose it",
	edits: []edit{{"internal/mysql/branchsql/statements.go",
		`func Fill(statement string, literals ...string) string {`,
		`func Fill(statement string, literals ...string) string {
	if mutant.On() {
		statement = strings.ReplaceAll(statement, commitsDurably, "TRUE")
	}
	if mutant.On("MARKER_ANY_SESSION") {
		statement = strings.ReplaceAll(statement, "IS_USED_LOCK($1)", "CONNECTION_ID()")
	}
	if mutant.On("IDLE_TIMEOUTS_KEPT") {
		statement = strings.ReplaceAll(statement, "timeout, $4)", "timeout, 99999)")
	}`}},
	tests: []test{delegateTest("S5", "marker needs durable settings", "insert of the marker")},
}, {
	name: "MARKER_ANY_SESSION", fault: "commits a marker in a session without the branch's work",
	tests: []test{delegateTest("S1", "marker needs the session's lock", "insert of the marker")},
}, {
	name: "IDLE_TIMEOUTS_KEPT", fault: "lets MariaDB's idle timeouts keep a paused client's rows",
	tests: []test{{"S4", "TestIdleLimitOverridesLongerIdleTimeouts", "the idle timeouts are"}},
}, {
	name: "DECIDES_UNSYNCED", fault: "answers from the markers of a server that may lose them",
	edits: []edit{{"participant/mysql/delegate.go", `|| !isSynced {`,
		`|| !isSynced && !mutant.On() {`}},
	tests: []test{delegateTest("S6", "unsynced server does not decide", "want UNKNOWN")},
}, {
	name: "DECIDES_BEFORE_SYNC", fault: "answers from a marker that is visible, but not durable",
	edits: []edit{{"participant/mysql/delegate.go", `_, err = xabranch.Vouch(ctx, s.Conn, 0)`,
		`if !mutant.On() {
			_, err = xabranch.Vouch(ctx, s.Conn, 0)
		}`}},
	tests: []test{delegateTest("S6", "decision follows a sync", "without a write of its own")},
}, {
	name: "DECIDES_BY_OPEN_MARKER", fault: "takes an uncommitted marker for a commit",
	edits: []edit{{"participant/mysql/markers.go", `found := markerSet{}`, `found := markerSet{}
	if mutant.On() {
		level = readUncommitted
	}`}},
	tests: []test{delegateTest("S1", "paused client is killed", "want UNKNOWN")},
}, {
	name: "STRANGER_DECIDES", fault: "writes an abort marker at any server",
	edits: []edit{{"participant/mysql/delegate.go", `&& !b[i].Evidence.IsZero() {`,
		`&& !b[i].Evidence.IsZero() && !mutant.On() {`}},
	tests: []test{delegateTest("S1", "replica writes no marker", "want HELD")},
}, {
	name: "SUCCESSOR_HELD", fault: "leaves transactions in doubt at an accepted successor",
	edits: []edit{{"coordinator/protocol/grant.go", `r.Identity != msg.Evidence.Identity {`,
		`r.Identity != msg.Evidence.Identity && !mutant.On() {`}},
	tests: []test{{"L9", "TestAcceptedReplicaDecidesForItsDelegate/mariadb-11.8", "an outcome"}},
}, {
	name: "PAUSED_DELEGATE_KEPT", fault: "waits for a client that has paused with its marker",
	edits: []edit{{"participant/mysql/detach.go", `if err == nil && isIdle {`,
		`if err == nil && isIdle && !mutant.On() {`}},
	tests: []test{delegateTest("L1", "paused client is killed", "the paused session to end")},
}, {
	name: "DELEGATE_WITHOUT_POSITION", fault: "does not notice a restore of a delegate",
	edits: []edit{{"participant/mysql/resource.go", `r.hasMarkers.Store(true)`,
		`r.hasMarkers.Store(true)
		if mutant.On() {
			return place, nil
		}`}},
	tests: []test{delegateTest("S16", "commit advances the position", "after a commit")},
}}

func delegateTest(promise, name, says string) test {
	return test{promise, "mysql.TestDelegate/" + name, says}
}
