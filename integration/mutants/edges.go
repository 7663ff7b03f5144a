package mutants

import "github.com/gavel-tx/gavel/integration/overlay"

// edges are the mutants of two logs, a lagging standby, and a snapshot of a log's volume.
func edges() []Kill {
	const (
		pkg      = "integration/edges"
		original = "TestOriginalAcknowledgesNothingAfterItsSnapshotHasStarted/"
		acked    = "the original has acknowledged"
	)
	return []Kill{
		{"S21", "OTHER_LOG_IGNORED", pkg, "TestReadsAreRefusedWhileAnotherLogWorks",
			"want a refusal"},
		{"S21", "ARRIVAL_UNANNOUNCED", pkg, "TestLogThatComesAndGoesExpiresARead",
			"half a transfer"},
		{"S22", "LOCK_LOG_UNNAMED", pkg, "TestLockNameBelongsToOneLogAtATime", "want a refusal"},
		{"S22", "TOKEN_CLOCK_STOPPED", pkg, "TestLockNameBelongsToOneLogAtATime", "is lost"},
		{"S16", "FORK_UNCOMPARED", pkg, "TestLossStaysUntilItIsAcknowledged", `the loss is ""`},
		{"S16", "FORK_UNCOMPARED", pkg, "TestLossOfADelegateIsFound", `the loss is ""`},
		{"S16", "HISTORY_UNSAVED", pkg, "TestLossIsFoundAfterARestart/from_a_snapshot",
			`the loss is ""`},
		{"S9", "EPOCH_UNCONFIRMED", pkg, original + "classic", acked},
		{"S9", "EPOCH_UNCONFIRMED", pkg, original + "delegate", acked},
		{"S13", "MARKER_IGNORED", pkg, "TestMarkerStopsARollback", "the transfer is split"},
	}
}

// edgeEdits put them into the source.
func edgeEdits() overlay.Edits {
	return overlay.Edits{
		"coordinator/core/otherlogs.go": {
			{`if len(resources) < 2 {`,
				`if len(resources) < 2 || mutant.On(mutant.OtherLogIgnored) {`},
		},
		"coordinator/core/confirm.go": {
			{`if c.cfg.Machine.Shared {`,
				`if c.cfg.Machine.Shared || mutant.On(mutant.EpochUnconfirmed) {`},
		},
		"participant/postgres/others.go": {
			{`{ l.arrivals++ }`, `{
			if !mutant.On(mutant.ArrivalUnannounced) {
				l.arrivals++
			}
		}`},
		},
		"participant/postgres/pgbranch/fence.go": {
			{`if f.Log != 0 {`, `if f.Log != 0 && !mutant.On(mutant.LockLogUnnamed) {`},
		},
		"coordinator/protocol/locking.go": {
			{`if m.locks.wall != 0 {`,
				`if m.locks.wall != 0 && !mutant.On(mutant.TokenClockStopped) {`},
		},
		"coordinator/protocol/failover.go": {
			{`if l.Fork >= committed.LSN {`,
				`if l.Fork >= committed.LSN || mutant.On(mutant.ForkUncompared) {`},
			{`for _, h := range s.histories {`, `for _, h := range s.histories {
		if mutant.On(mutant.HistoryUnsaved) {
			break
		}`},
		},
		"coordinator/protocol/sweep.go": {
			{`if f.Says == SaysNothing && m.isMarked(id) {`,
				`if f.Says == SaysNothing && m.isMarked(id) && !mutant.On(mutant.MarkerIgnored) {`},
		},
	}
}
