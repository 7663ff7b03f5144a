package mutants

// connectionMutants are the mutants of the connection pools and of the listing of idle databases.
var connectionMutants = []mutant{{
	name: "IDLE_MISSES_BRANCH", fault: "takes a database with a prepared branch for idle",
	edits: []edit{{"participant/postgres/idle.go", `	return fmt.Sprintf(idleSQL,`,
		`	if mutant.On() {
		condition += " OR p.here > 0"
	}
	return fmt.Sprintf(idleSQL,`}},
	tests: []test{{"L1", "TestIdleListingMissesNothing", "a prepared branch is not listed"}},
}, {
	name: "OWNER_ROLE_KEPT", fault: "runs all queries in the role that commits branches",
	edits: []edit{{"participant/internal/sqlresource/resource.go", `if r.Dialect.Reset == nil {`,
		`if r.Dialect.Reset == nil || mutant.On() {`}},
	tests: []test{{"L1", "TestOwnerRoleIsKeptOnlyBetweenCommits",
		"the session stayed in the owner role"}},
}, {
	name: "POOL_NEEDS_NEW_CONNECTION", fault: "fails a call if the pool cannot grow",
	edits: []edit{{"participant/internal/sqlresource/pool.go", `if err == nil || isHeld ||`,
		`if err == nil || mutant.On() || isHeld ||`}},
	tests: []test{{"L1", "TestOwnerCommitsAtAFullServer", "the commit needs a new connection"}},
}, {
	name: "POOL_CLOSES_RESERVE", fault: "closes the last session of an idle database",
	edits: []edit{{"participant/internal/sqlresource/pool.go", `:= p.needsReserve()`,
		`:= p.needsReserve() && !mutant.On()`}},
	tests: []test{{"L1", "TestIdlePoolKeepsOnlyTheReserve",
		"with the resolver lock: 1 connections"}},
}, {
	name: "SPARE_UNVERIFIED", fault: "takes the resolver lock at an unverified server",
	edits: []edit{{"participant/postgres/spares.go", `return k.verifyConn(ctx, s.PgConn)`,
		`if mutant.On() {
		return s, nil
	}
	return k.verifyConn(ctx, s.PgConn)`}},
	tests: []test{{"S15", "TestSpareConnectionToAnotherDatabaseIsRefused", "is not verified"}},
}, {
	name: "SPARE_NOT_RESET", fault: "keeps the probe's role and settings in a spare connection",
	edits: []edit{{"participant/postgres/spares.go", `if !s.Idle() {`, `if mutant.On() {
		sql = "SELECT"
	}
	if !s.Idle() {`}},
	tests: []test{{"L1", "postgres.TestStandbyCommitsOnSpareConnections",
		"keeps the state of the probe"}},
}, {
	name: "DROPPED_LOGIN_KEPT", fault: "keeps the sessions of a dropped login",
	edits: []edit{{"participant/postgres/connector.go", `== codeUndefinedObject`,
		`== codeUndefinedObject && !mutant.On()`}},
	tests: []test{{"L1", "TestSessionsOfARetiredLoginAreReplaced",
		"after DROP ROLE v1 the branch stays prepared"}},
}, {
	name: "REVOKED_LOGIN_KEPT", fault: "keeps the sessions of a replaced login without privileges",
	edits: []edit{{"participant/postgres/connector.go", `err == nil && config.User !=`,
		`err == nil && !mutant.On() && config.User !=`}},
	tests: []test{{"L1", "TestSessionsOfARetiredLoginAreReplaced",
		"after REVOKE gavel FROM v2 the branch stays prepared"}},
}, {
	name: "DROPPED_ACCOUNT_KEPT", fault: "keeps the sessions of a dropped MariaDB account",
	edits: []edit{{"participant/mysql/connector.go", `== numTableDenied`,
		`== numTableDenied && !mutant.On()`}},
	tests: []test{{"L1", "TestTwoConnectionsSufficeThroughARotation",
		"the listing after the rotation"}},
}, {
	name: "ENDED_CONTROL_KEPT", fault: "does not replace a terminated control session",
	edits: []edit{{"participant/postgres/resolver_lock.go", `|| !old.Control.hasEnded.Load()`,
		`|| !old.Control.hasEnded.Load() || mutant.On()`}},
	tests: []test{{"L1", "TestListingReplacesTerminatedControlSession", "a new control session"}},
}, {
	name: "ENDED_HOLDER_IS_STRANGER", fault: "gives up if the lock's holder has just ended",
	edits: []edit{{"participant/postgres/resolver_lock.go", `.role == "" {`,
		`.role == "" && !mutant.On() {`}},
	tests: []test{{"L1", "TestEndingHolderIsNotTakenForAStranger", "was not taken"}},
}}
