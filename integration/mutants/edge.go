package mutants

// edgeMutants are the mutants of two logs, a lagging standby, and a snapshot of a log's volume.
var edgeMutants = []mutant{{
	name: "OTHER_LOG_IGNORED", fault: "reads without a look at other logs",
	edits: []edit{{"internal/coordinator/core/otherlogs.go", `if len(resources) < 2 {`,
		`if len(resources) < 2 || mutant.On() {`}},
	tests: []test{
		{"S21", "TestReadsAreRefusedWhileAnotherLogWorks", "want a refusal"},
		{"S21", "TestLogsBehindSidecarsSeeEachOther", "a read is refused"},
	},
}, {
	name:  "LEFT_LOG_FORGOTTEN",
	fault: "reads although another log has left one database in the middle of a commit",
	edits: []edit{{"internal/coordinator/core/otherlogs.go", `hasLeft := o.Prepared &&`,
		`hasLeft := o.Prepared && !mutant.On() &&`}},
	tests: []test{{"S21", "TestOtherLogRefusesAReadByTheTable/left", "want a refusal"}},
}, {
	name: "ARRIVAL_UNANNOUNCED", fault: "misses a log that comes and goes between two looks",
	edits: []edit{{"participant/postgres/other_logs.go", `{ l.arrivals++ }`,
		`{
			if !mutant.On() {
				l.arrivals++
			}
		}`}},
	tests: []test{{"S21", "TestLogThatComesAndGoesExpiresARead", "half a transfer"}},
}, {
	name: "LOCK_LOG_UNNAMED", fault: "raises a token without the name of its log",
	edits: []edit{{"internal/postgres/pgbranch/fence.go", `if f.Log != 0 {`,
		`if f.Log != 0 && !mutant.On() {`}},
	tests: []test{{"S22", "TestLockNameBelongsToOneLogAtATime", "want a refusal"}},
}, {
	name: "TOKEN_CLOCK_STOPPED", fault: "counts tokens from the start of the epoch",
	edits: []edit{{"coordinator/protocol/internal/locktable/acquire.go", `if t.wallAtStart != 0 {`,
		`if t.wallAtStart != 0 && !mutant.On() {`}},
	tests: []test{{"S22", "TestLockNameBelongsToOneLogAtATime", "is lost"}},
}, {
	name: "FORK_UNCOMPARED", fault: "takes every higher timeline for progress",
	edits: []edit{{"coordinator/protocol/failover.go", `if l.Fork >= committed.LSN {`,
		`if l.Fork >= committed.LSN || mutant.On() {`}},
	tests: []test{
		{"S16", "TestLossStaysUntilItIsAcknowledged", `the loss is ""`},
		{"S16", "TestLossOfADelegateIsFound", `the loss is ""`},
	},
}, {
	name: "HISTORY_UNSAVED", fault: "leaves the positions of commits out of a snapshot",
	edits: []edit{{"coordinator/protocol/failover.go", `for _, h := range s.histories {`,
		`for _, h := range s.histories {
		if mutant.On() {
			break
		}`}},
	tests: []test{{"S16", "TestLossIsFoundAfterARestart/from_a_snapshot", `the loss is ""`}},
}, {
	name: "EPOCH_UNCONFIRMED", fault: "acknowledges by the log alone",
	edits: []edit{{"internal/coordinator/core/confirm.go", `c.cfg.Machine.Shared {`,
		`c.cfg.Machine.Shared || mutant.On() {`}},
	tests: []test{
		{"S9", "TestOriginalAcknowledgesNothingAfterItsSnapshotHasStarted/classic",
			"the original has acknowledged"},
		{"S9", "TestOriginalAcknowledgesNothingAfterItsSnapshotHasStarted/delegate",
			"the original has acknowledged"},
		{"S9", "TestPausedProcessAndItsSnapshot/classic", "a false answer: committed"},
		{"S9", "TestPausedProcessAndItsSnapshot/delegate", "nothing is prepared"},
		{"S9", "TestSidecarRefusesTheOriginal", "the original has acknowledged"},
		{"S9", "TestRollbackAfterAnIntentNeedsAConfirmation", "the reply without a confirmation"},
		{"S9", "TestRestartedOriginalAcknowledgesNothing", "the original has acknowledged"},
	},
}, {
	name: "SILENCE_CONFIRMS", fault: "acknowledges although no database has answered",
	edits: []edit{{"internal/coordinator/core/confirm.go", `|| silent == nil {`,
		`|| silent == nil || mutant.On() {`}},
	tests: []test{
		{"S9", "TestOriginalWithoutDatabasesAcknowledgesNothing", "the original has acknowledged"},
		{"S9", "TestPausedResourceConfirmsNothing", "the reply without a confirmation"},
	},
}, {
	name:  "DEPOSED_RESTARTS",
	fault: "lets a directory be opened again after its copy has taken over",
	edits: []edit{{"coordinator/coordinator.go",
		`!shared && errors.Is(err, participant.ErrFenced):`,
		`!shared && errors.Is(err, participant.ErrFenced) &&
		!mutant.On():`}},
	tests: []test{{"S9", "TestDeposedOriginalDoesNotStartAgain", "starts again"}},
}, {
	name: "WITNESS_UNASKED", fault: "acknowledges without a question to the witness",
	edits: []edit{{"coordinator/witness.go", `if c.cfg.Witness == nil {`,
		`if c.cfg.Witness == nil || mutant.On() {`}},
	tests: []test{{"S9", "TestWitnessRemembersASuccessorThatHasEnded",
		"the original has acknowledged"}},
}, {
	name:  "MARKER_IGNORED",
	fault: "presumes abort although a marker says that the transaction committed",
	edits: []edit{{"coordinator/protocol/sweep.go",
		`if f.Says == SaysNothing && m.hasUnexplainedMarker(id) {`,
		`if f.Says == SaysNothing && m.hasUnexplainedMarker(id) &&
		!mutant.On() {`}},
	tests: []test{{"S13", "TestMarkerStopsARollback", "the transfer is split"}},
}, {
	name: "MARKER_UNPLANNED", fault: "does the same as MARKER_IGNORED in the plan of gavel recover",
	edits: []edit{{"coordinator/recover.go", `marked[id] = true`, `marked[id] = !mutant.On()`}},
	tests: []test{{"S13", "TestMarkerStopsARollback", "recover would split"}},
}, {
	name: "MARKERS_UNAWAITED", fault: "rolls an orphan back before the first listing of a delegate",
	edits: []edit{{"internal/coordinator/core/monitor.go", `return mon.isPolling && !mon.polled &&`,
		`return mon.isPolling && !mon.polled && !mutant.On() &&`}},
	tests: []test{{"S13", "TestOrphanWaitsForTheFirstMarkers", "the transaction is split"}},
}}
