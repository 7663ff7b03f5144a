package mutants

// fleetMutants are the mutants of copied owners, of the election among replicas, and of the log's
// logins.
var fleetMutants = []mutant{{
	name: "COPIED_OWNER_DIALLED", fault: "dials the owner that a copy of the log names",
	edits: []edit{{"txlog/etcdlog/alive.go", `if !v.store.awaitRenewal(`,
		`if !mutant.On() && !v.store.awaitRenewal(`}},
	tests: []test{{"S9", "coordinator/replica", "TestReplicaOfACopyIgnoresTheOriginalOwner",
		"uses production's coordinator"},
		{"S9", "internal/logstore/etcdkv", "TestOnlyARenewingOwnerIsTrusted", "a standby trusts"}},
}, {
	name: "COPIED_LEASE_TRUSTED", fault: "takes a valid lease for a running owner",
	edits: []edit{{"txlog/etcdlog/owner.go", `(leaseVerifier); canVerify {`,
		`(leaseVerifier); canVerify && !mutant.On() {`}},
	tests: []test{{"S9", "cmd/gavel/internal/config/reach", "TestCommandsIgnoreACopiedOwner",
		"finds production's coordinator"},
		{"S9", "internal/logstore/etcdkv", "TestOnlyARenewingOwnerIsTrusted", "a command trusts"}},
}, {
	name: "COPIED_SECRET_KEPT", fault: "keeps the secret of the original after an adoption",
	edits: []edit{{"txlog/pglog/site.go", `if err == nil && to == "" {`,
		`if err == nil && to == "" && !mutant.On() {`}},
	tests: []test{{"S18", "txlog/pglog", "TestAdoptionReplacesTheSecret", "keeps the secret"}},
}, {
	name: "FLEET_ADDRESS_UNCHECKED", fault: "takes every replica for reachable",
	edits: []edit{{"coordinator/replica/peer.go", `defer conn.Close()`,
		`defer conn.Close()
	if mutant.On() {
		return nil
	}`}},
	tests: []test{{"L9", "coordinator/replica", "TestUnreachableReplicaWarnsAndForwards",
		"the replica warns"}},
}, {
	name: "FLEET_UNREACHABLE_OWNER_STAYS", fault: "keeps the log although no replica reaches it",
	edits: []edit{{"coordinator/replica/roster.go", `+len(watchers)`,
		`+len(watchers) && !mutant.On()`}},
	tests: []test{{"L9", "coordinator/replica", "TestUnreachableOwnerYields", "cannot be reached"}},
}, {
	name: "FLEET_RESOURCES_IGNORED", fault: "leaves the log to a replica that lacks a resource",
	edits: []edit{{"coordinator/replica/peer.go", `return len(p.Resources) >`,
		`return !mutant.On() && len(p.Resources) >`}},
	tests: []test{{"L9", "coordinator/replica", "TestDeployAddsAResource", "is not configured"},
		{"L9", "coordinator/replica", "TestBranchAtANewResourceIsFinished", "nothing is prepared"}},
}, {
	name: "FLEET_ALL_CANDIDATES", fault: "lets every replica stand for election",
	edits: []edit{{"coordinator/replica/roster.go", `len(chosen) < maxCandidates:`,
		`len(chosen) < maxCandidates || mutant.On():`}},
	tests: []test{{"L7", "coordinator/replica", "TestIdleFleetTakesFewConnections",
		"at most 50 connections"}},
}, {
	name: "PG_LOGIN_HIDES_BACKEND", fault: "takes a backend whose details are hidden for gone",
	edits: []edit{{"txlog/pglog/watchdog.go", `probe.server == call.session.server`,
		`probe.server == call.session.server && !mutant.On()`},
		{"txlog/pglog/watchdog.go", "`SET ROLE NONE`",
			`map[bool]string{false: "SET ROLE NONE", true: "SELECT"}[mutant.On()]`}},
	tests: []test{{"L7", "txlog/pglog", "TestWatchdogKeepsHiddenBackends",
		"backends wait for the standby"}},
}, {
	name: "PG_LOGIN_DROPPED_IS_FINAL", fault: "fails a call on the session of a dropped login",
	edits: []edit{{"txlog/pglog/pool.go", `if isReused &&`, `if !mutant.On() && isReused &&`}},
	tests: []test{{"L9", "txlog/pglog", "TestCallsSurviveADroppedLogin", "after the rotation"}},
}, {
	name: "LEGACY_OWNER_UNSEATED", fault: "claims the log from an owner that checks no address",
	edits: []edit{{"coordinator/replica/standby.go", `if !isLegacy {
			s.recordReachability(a)`, `if !isLegacy || mutant.On() {
			s.recordReachability(a)`}},
	tests: []test{{"L9", "coordinator/replica", "TestReplicaDoesNotClaimFromALegacyOwner",
		"the replica claims the log"}},
}, {
	name: "LEGACY_VOTES_IGNORED", fault: "does not count the votes of replicas of version 0.3.0",
	edits: []edit{{"coordinator/replica/roster.go", `var votes atomic.Int64`, `if mutant.On() {
		watchers = nil
	}
	var votes atomic.Int64`}},
	tests: []test{{"L9", "coordinator/replica", "TestLegacyReplicasVoteForTheOwner",
		"one report outvotes one legacy replica"}},
}, {
	name: "DRAIN_ENDS_WATCHES", fault: "ends new watches and deadlock detection during a drain",
	edits: []edit{{"internal/node/owner.go", `api.EndSessions()`, `api.EndSessions()
	if mutant.On() {
		api.Drain()
	}`}},
	tests: []test{{"L9", "cmd/gavel/internal/testing/parity",
		"TestDrainRefusesJSONAndKeepsWatches", "the drain ends a watch"}},
}}
