package mutants

// witnessMutants are the mutants of the witnesses, and of gavel log accept.
var witnessMutants = []mutant{{
	name:  "WITNESS_OBJECTION_UNREAD",
	fault: "takes a log over without comparing it with the resources",
	edits: []edit{{"participant/witness/member.go",
		`if err == nil {
		err = compareFences`,
		`if err == nil && !mutant.On() {
		err = compareFences`}},
	tests: []test{{"S13", "TestGroupAnswersByItsTable", `Check with "agrees further"`}},
}, {
	name: "WITNESS_OWN_SERVER_COUNTS", fault: "counts a witness on the log's own server",
	edits: []edit{{"participant/witness/round.go", `case r.g.cfg.LogServer != nil &&`,
		`case r.g.cfg.LogServer != nil && !mutant.On() &&`}},
	tests: []test{{"S13", "TestGroupAnswersByItsTable", `with "own notSetUp"`}},
}, {
	name: "WITNESS_DOWN_IS_ABSENT", fault: "takes a resource that fails for one that is not set up",
	edits: []edit{{"participant/witness/round.go", `case errors.Is(a.err, errors.ErrUnsupported):`,
		`case errors.Is(a.err, errors.ErrUnsupported), a.err != nil &&
		mutant.On():`}},
	tests: []test{{"S13", "TestGroupAnswersByItsTable", `AskAll with "agrees down"`}},
}, {
	name: "WITNESS_SILENCE_AGREES", fault: "goes on when no witness has answered",
	edits: []edit{{"participant/witness/round.go", `isEnough := r.isWitnessed ||`,
		`isEnough := r.isWitnessed || mutant.On() ||`}},
	tests: []test{{"S13", "TestGroupAnswersByItsTable", `Hello with "own hangs"`}},
}, {
	name:  "WITNESS_LATE_OUTGROWN",
	fault: "shows a witness that was down only the present end of the log",
	edits: []edit{{"participant/witness/member.go", `&& first != f &&`,
		`&& first != f && !mutant.On() &&`}},
	tests: []test{{"S13", "TestLateWitnessJudgesTheBeginningOfTheEpoch", "set back goes on"}},
}, {
	name:  "WITNESS_SAME_EPOCH_IS_RACE",
	fault: "takes a lost epoch with the present number for an overtaken call",
	edits: []edit{{"participant/witness/member.go", `if !isSameEpoch(m.stored, f) &&`,
		`if !isSameEpoch(m.stored, f) && !mutant.On() &&`}},
	tests: []test{{"S13", "TestLateWitnessKnowsALostEpochOfTheSameNumber", "is not disowned"}},
}, {
	name: "WITNESS_TWIN_EXCUSES", fault: "drops the objection of a database that has two names",
	edits: []edit{{"participant/witness/member.go", `&& isSameEpoch(other.stored, f)`,
		`&& (isSameEpoch(other.stored, f) || mutant.On())`}},
	tests: []test{{"S13", "TestLateWitnessKnowsALostEpochOfTheSameNumber", "is not disowned"}},
}, {
	name:  "WITNESS_HANG_AWAITED",
	fault: "waits for a resource that hangs although another has answered",
	edits: []edit{{"participant/witness/round.go", `canLeave := !needsAll &&`,
		`canLeave := !needsAll && !mutant.On() &&`}},
	tests: []test{{"L2", "TestHangingResourceDelaysATakeoverOnce", "the takeover has waited"}},
}, {
	name: "WITNESS_LOWERED", fault: "overwrites the row of a witness with an older position",
	edits: []edit{{"internal/postgres/pgbranch/witness.go",
		`WHERE w.epoch <= excluded.epoch AND`,
		"WHERE `+fmt.Sprint(mutant.On())+` OR w.epoch <= excluded.epoch AND"}},
	tests: []test{{"S13", "TestWitnessOnlyRises", "the witness has"}},
}, {
	name:  "WITNESS_UNREPLICATED",
	fault: "ignores the warning that the standby lacks the write of a witness",
	edits: []edit{{"internal/postgres/pgbranch/witness.go", `commit.warning != "" {`,
		`commit.warning != "" &&
		!mutant.On() {`}},
	tests: []test{{"S13", "TestWitnessWaitsForTheStandby", "the standby lacks is acknowledged"}},
}, {
	name: "ACCEPT_OVERRULES", fault: "lets gavel log accept go on although a witness objects",
	edits: []edit{{"cmd/gavel/internal/command/log/accept.go", `if end != nil && now == *end {`,
		`if mutant.On() {
					return nil
				}
				if end != nil && now == *end {`}},
	tests: []test{{"S13", "TestAcceptRefusesLostRecords",
		"a log that has lost records was accepted"}},
}, {
	name: "ACCEPT_ASKS_SOME", fault: "lets gavel log accept ask only the resources that were named",
	edits: []edit{{"cmd/gavel/internal/command/log/accept_witnesses.go", `if len(missing) > 0 {`,
		`if len(missing) > 0 && !mutant.On() {`}},
	tests: []test{{"S13", "TestAcceptRefusesLostRecords",
		"a log that has lost records was accepted"}},
}, {
	name: "ACCEPT_SKIPS_SIDECARS", fault: "keeps gavel log accept from asking sidecars",
	edits: []edit{{"cmd/gavel/internal/command/log/accept_witnesses.go",
		`if !ok || o.Kind != resource.KindGRPC`,
		`if mutant.On() || !ok || o.Kind != resource.KindGRPC`}},
	tests: []test{{"S13", "TestAcceptGoesPastWitnessesThatAreGone",
		"a log that has lost records was accepted"}},
}}
