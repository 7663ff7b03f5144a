package mutants

// restorePointMutants each drop one condition of a confirmed hold.
var restorePointMutants = []mutant{{
	name:  "POINT_UNAPPLIED",
	fault: "issues the token while a delegate's other branches are prepared",
	edits: []edit{{"coordinator/protocol/internal/readtracker/full_hold.go",
		`case t.InPhaseTwo`,
		`case t.InPhaseTwo && !mutant.On()`}},
	tests: []test{
		{"S26", "TestFullHoldWaitsLongerThanARead", "the hold says ok"},
	},
}, {
	name:  "POINT_DELEGATE_RUNNING",
	fault: "issues the token while a delegate is running or in doubt",
	edits: []edit{{"coordinator/protocol/internal/readtracker/full_hold.go",
		`case t.Phase == Delegated`,
		`case t.Phase == Delegated && !mutant.On()`}},
	tests: []test{
		{"S26", "TestFullHoldGetsNoToken/delegate in doubt", "the hold says ok"},
		{"S26", "TestFullHoldWaitsLongerThanARead", "the hold says ok"},
	},
}, {
	name:  "POINT_DELEGATE_STARTS",
	fault: "starts a delegate that can enlist the held databases later",
	edits: []edit{{"coordinator/protocol/internal/readtracker/hold.go",
		`(h.isFull`,
		`(h.isFull && !mutant.On()`}},
	tests: []test{
		{"S26", "TestFullHoldDelaysDelegatesAtOtherResources", "the hold says ok"},
	},
}, {
	name:  "POINT_EXPIRED",
	fault: "confirms a hold that has ended",
	edits: []edit{{"coordinator/protocol/internal/readtracker/full_hold.go",
		`if full == nil { // H3`,
		`if full == nil && mutant.On() {
		return nil
	} else if full == nil {`}},
	tests: []test{
		world("S26", "restore point, classic", "consistent read"),
		{"S26", "TestBrokenHoldIsNotConfirmed/expiry", "the hold says ok"},
	},
}, {
	name:  "POINT_OTHER_EPOCH",
	fault: "confirms the hold of another epoch",
	edits: []edit{{"coordinator/protocol/internal/readtracker/full_hold.go",
		`if txn.ReasonOf(err) == txn.ReasonReadExpired {`,
		`if err != nil && mutant.On() {
		return nil
	} else if txn.ReasonOf(err) == txn.ReasonReadExpired {`}},
	tests: []test{
		{"S26", "TestBrokenHoldIsNotConfirmed/restart", "the hold says ok"},
	},
}, {
	name:  "POINT_UNPROVEN",
	fault: "confirms a hold without the proof of ownership",
	edits: []edit{{"coordinator/protocol/full_hold.go",
		`&Read{}}, true`,
		`&Read{}}, true && !mutant.On()`}},
	tests: []test{
		{"S26", "TestDeposedCoordinatorConfirmsNoHold", "the hold says ok"},
	},
}, {
	name:  "POINT_BYPASSED",
	fault: "confirms a hold during which a sweep or an order has committed",
	edits: []edit{{"coordinator/protocol/internal/readtracker/full_hold.go",
		`if r.hold.isBypassed`,
		`if r.hold.isBypassed && !mutant.On()`}},
	tests: []test{
		{"S26", "TestBrokenHoldIsNotConfirmed/sweep", "the hold says ok"},
		{"S26", "TestBrokenHoldIsNotConfirmed/order", "the hold says ok"},
	},
}, {
	name:  "POINT_OTHER_TIMELINE",
	fault: "confirms a point at an old primary",
	edits: []edit{{"coordinator/protocol/internal/readtracker/full_hold.go",
		`if err == nil`,
		`if err == nil && !mutant.On()`}},
	tests: []test{
		{"S26", "TestBrokenHoldIsNotConfirmed/failover", "the hold says ok"},
	},
}, {
	name:  "POINT_UNLISTED_FAILOVER",
	fault: "ignores a failover that only a commit has shown",
	edits: []edit{{"coordinator/protocol/full_hold.go",
		`> r.furthestPosition.Timeline`,
		`> r.furthestPosition.Timeline && !mutant.On()`}},
	tests: []test{
		{"S26", "TestFullHoldGetsNoToken/unlisted failover", "the hold says ok"},
	},
}, {
	name:  "POINT_SERVER_MISSING",
	fault: "confirms a point that omits a resource",
	edits: []edit{{"coordinator/protocol/full_hold.go",
		`case !slices.Contains(names, name)`,
		`case !slices.Contains(names, name) && !mutant.On()`}},
	tests: []test{
		{"S26", "TestBrokenHoldIsNotConfirmed/new resource", "the hold says ok"},
	},
}, {
	name:  "POINT_HEURISTIC",
	fault: "ignores the prepared branch of a heuristic transaction",
	edits: []edit{{"coordinator/protocol/full_hold.go",
		`if b.rm == rm`,
		`if b.rm == rm && !mutant.On()`}},
	tests: []test{
		{"S26", "TestFullHoldGetsNoToken/heuristic", "the hold says ok"},
	},
}, {
	name:  "POINT_STUCK_BRANCH",
	fault: "ignores a branch whose outcome the log does not know",
	edits: []edit{{"coordinator/protocol/full_hold.go",
		`if s.label.isLeftToOperator()`,
		`if s.label.isLeftToOperator() && !mutant.On()`}},
	tests: []test{
		{"S26", "TestBrokenHoldIsNotConfirmed/stuck branch", "the hold says ok"},
	},
}, {
	name:  "POINT_PENDING_ORDER",
	fault: "ignores an operator's order that is not executed yet",
	edits: []edit{{"coordinator/protocol/full_hold.go",
		`case s.m.state.hasOrders(r.RM)`,
		`case s.m.state.hasOrders(r.RM) && !mutant.On()`}},
	tests: []test{
		{"S26", "TestFullHoldGetsNoToken/order", "the hold says ok"},
	},
}, {
	name:  "POINT_LOG_VISITED",
	fault: "confirms a hold during which another log came and left",
	edits: []edit{{"coordinator/protocol/internal/readtracker/full_hold.go",
		`if at < r.histories[rm].expiredAt`,
		`if at < r.histories[rm].expiredAt && !mutant.On()`}},
	tests: []test{
		{"S26", "TestBrokenHoldIsNotConfirmed/other log", "the hold says ok"},
	},
}, {
	name:  "POINT_OTHER_LOG",
	fault: "confirms a hold while another log works at a database",
	edits: []edit{{"internal/coordinator/core/full_hold.go",
		`len(others) > 0`,
		`len(others) > 0 && !mutant.On()`}},
	tests: []test{
		{"S26", "TestOtherLogRefusesAHold", "want a refusal"},
	},
}}
