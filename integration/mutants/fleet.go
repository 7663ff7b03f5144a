package mutants

// fleetMutants are the mutants of copied owners, of the election among replicas, and of the log's
// logins.
var fleetMutants = []mutant{{
	name: "COPIED_OWNER_DIALLED", fault: "dials the owner that a copy of the log names",
	edits: []edit{{"txlog/etcdlog/alive.go", `if !v.store.awaitRenewal(`,
		`if !mutant.On() && !v.store.awaitRenewal(`}},
	tests: []test{{"S9", "TestReplicaOfACopyIgnoresTheOriginalOwner",
		"uses production's coordinator"},
		{"S9", "TestOnlyARenewingOwnerIsTrusted", "a standby trusts"}},
}, {
	name: "COPIED_LEASE_TRUSTED", fault: "takes a valid lease for a running owner",
	edits: []edit{{"txlog/etcdlog/owner.go", `(leaseVerifier); canVerify {`,
		`(leaseVerifier); canVerify && !mutant.On() {`}},
	tests: []test{{"S9", "TestCommandsIgnoreACopiedOwner", "finds production's coordinator"},
		{"S9", "TestOnlyARenewingOwnerIsTrusted", "a command trusts"}},
}, {
	name: "COPIED_SECRET_KEPT", fault: "keeps the secret of the original after an adoption",
	edits: []edit{{"txlog/pglog/site.go", `if err == nil && to == "" {`,
		`if err == nil && to == "" && !mutant.On() {`}},
	tests: []test{{"S18", "TestAdoptionReplacesTheSecret", "keeps the secret"}},
}, {
	name: "FLEET_RESOURCES_IGNORED", fault: "leaves the log to a replica that lacks a resource",
	edits: []edit{{"coordinator/replica/peer.go", `return len(p.Resources) >`,
		`return !mutant.On() && len(p.Resources) >`}},
	tests: []test{{"L9", "TestDeployAddsAResource", "is not configured"},
		{"L9", "TestBranchAtANewResourceIsFinished", "nothing is prepared"}},
}, {
	name: "DRAIN_ENDS_WATCHES", fault: "ends new watches and deadlock detection during a drain",
	edits: []edit{{"internal/node/owner.go", `api.EndSessions()`, `api.EndSessions()
	if mutant.On() {
		api.Drain()
	}`}},
	tests: []test{{"L9", "TestDrainRefusesJSONAndKeepsWatches", "the drain ends a watch"}},
}}
