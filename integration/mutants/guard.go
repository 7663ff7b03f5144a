package mutants

const recoverCommand = "cmd/gavel/internal/command/recover"

// guardMutants check a condition only once, or take missing evidence for proof.
var guardMutants = []mutant{{
	name: "GUARD_ONLY_AT_FIRST_CONTACT", fault: "admits a known resource after a failed check",
	edits: []edit{{"internal/coordinator/core/begin.go", `case mon.fault != nil,`,
		`case mon.fault != nil && !mutant.On(),`}},
	tests: []test{{"S5", "TestFaultAfterRestartRefusesBegin", "although fsync is off"}},
}, {
	name: "GUARD_ONLY_WARNS", fault: "ignores the result of a periodic check",
	edits: []edit{{"internal/coordinator/core/setup.go",
		`mon.pollNow, mon.needsDescribe = true, true`,
		`mon.pollNow, mon.needsDescribe = true, !mutant.On()`}},
	tests: []test{{"S5", "TestFaultWithoutRestartRefusesBegin", " is refused"}},
}, {
	name: "GUARD_ACCEPTS_EVERY_IDENTITY", fault: "applies --accept-identity more than once",
	edits: []edit{{"internal/coordinator/core/monitor.go", `mon.resource.AcceptIdentity = false`,
		`mon.resource.AcceptIdentity = mon.resource.AcceptIdentity && mutant.On()`}},
	tests: []test{{"S16", "TestIdentityIsAcceptedOnce", "second replacement"}},
}, {
	name: "GUARD_IGNORES_DELETED_LOG", fault: "begins transactions in a log whose files are gone",
	edits: []edit{{"internal/coordinator/core/begin.go", `err := l.Missing(); err != nil`,
		`err := l.Missing(); err != nil && !mutant.On()`}},
	tests: []test{{"S6", "TestMissingLogRefusesNewWork", "kv is refused"}},
}, {
	name: "GUARD_TRUSTS_RESTORED_LOG", fault: "reports no loss from a log that was restored too",
	edits: []edit{{recoverCommand + "/restored.go", `report.Gaps = append(report.Gaps, gaps...)`,
		`if report.Gaps = append(report.Gaps, gaps...); mutant.On() {
			report.Gaps = nil
		}`}},
	tests: []test{
		{"S16", "TestLogRestoredWithItsServerCannotTell", "lacks 0 transactions"},
		{"S16", "TestRestoredDirectoryCannotTell", "lacks 0 transactions"}},
}, {
	name: "GUARD_IGNORES_JOURNAL", fault: "admits a service whose journal is not durable",
	edits: []edit{{"participant/service/service.go", `if problem != "" {`,
		`if problem != "" && !mutant.On() {`}},
	tests: []test{{"S5", "TestUnsafeJournalFailsItsCheck", "a deleted journal"}},
}, {
	name: "DRAIN_LEAVES_ORPHANS", fault: "ends a short job before its first sweep",
	edits: []edit{{"coordinator/drain.go", `if err != nil || !isPending {`,
		`if err != nil || !isPending || mutant.On() {`}},
	tests: []test{{"L1", "TestShortJobsRollBackOrphans", "has survived"}},
}}
