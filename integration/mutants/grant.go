package mutants

// grantMutants break the rules by which the coordinator grants the commit to a delegate.
var grantMutants = []mutant{{
	name: "GRANT_BEFORE_RECORD", fault: "grants the commit before DELEGATE is durable",
	edits: []edit{{"coordinator/protocol/grant.go", `m.appendDelegate(t)`,
		`m.appendDelegate(t)
		if mutant.On() {
			m.allowGrant(t)
		}`}},
	tests: []test{world("S6", "grant, a crash", "log before send")},
}, {
	name: "GRANT_IN_HOLD", fault: "grants the commit during a hold for readers",
	edits: []edit{{"coordinator/protocol/reads.go", `isHeld := !t.clientNotified &&`,
		`isHeld := !t.clientNotified && (!mutant.On() || !t.usesGrant) &&`}},
	tests: []test{world("S21", "grant, a read with a hold", "read hold")},
}, {
	name: "GRANT_UNCONFIRMED", fault: "grants the commit although a copy of the log may run",
	edits: []edit{{"coordinator/core/confirm.go", `|| r.Grant != nil ||`,
		`|| r.Grant != nil && !mutant.On() ||`}},
	tests: []test{{"S9", "TestGrantNeedsConfirmation", "the reply without a confirmation"}},
}}
