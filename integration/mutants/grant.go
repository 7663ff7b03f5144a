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
	tests: []test{world("S21", "grant, a read with a hold", "read hold"),
		world("S26", "grant, a restore point", "consistent read")},
}, {
	name: "GRANT_UNCONFIRMED", fault: "grants the commit although a copy of the log may run",
	edits: []edit{{"internal/coordinator/core/confirm.go", `|| r.Grant != nil ||`,
		`|| r.Grant != nil && !mutant.On() ||`}},
	tests: []test{{"S9", "TestGrantNeedsConfirmation", "the reply without a confirmation"}},
}, {
	name: "GRANT_UNSEEN_BY_READERS", fault: "hides a granted commit from reads and barriers",
	edits: []edit{{"coordinator/protocol/grant.go", `m.markDelegated(t)`,
		`if !mutant.On() {
			m.markDelegated(t)
		}`}},
	tests: []test{world("S21", "grant, a read", "consistent read"),
		world("S24", "grant, a barrier and a lost answer", "read committed")},
}, {
	name: "CHOSEN_USES_FOREIGN_TABLE", fault: "grants the commit after a write to a foreign table",
	edits: []edit{{"internal/postgres/pgbranch/delegate.go",
		`== branchsql.DelegateHasForeign:`, `== branchsql.DelegateHasForeign && !mutant.On():`}},
	tests: []test{{"S1", "TestChosenDelegateWithoutSlots", `says "has used a foreign table"`}},
}, {
	name: "CHOSEN_ANYWHERE", fault: "commits a marker on another timeline than the grant's",
	edits: []edit{{"client/internal/postgres/delegate.go", `v := Decide(ctx, pg, id, decision, o)`,
		`if mutant.On() {
			o.Timeline = 0
		}
		v := Decide(ctx, pg, id, decision, o)`}},
	tests: []test{{"S1", "TestChosenDelegateWithoutSlots", `that says "on another timeline"`}},
}}
