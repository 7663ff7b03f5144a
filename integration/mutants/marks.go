package mutants

const (
	validationFile = "coordinator/internal/isolation/validation.go"
	exportsFile    = "coordinator/internal/isolation/snapshots.go"
	markSchemaFile = "internal/postgres/pgbranch/watch.go"
)

// markMutants are the mutants of the validation by marks, and of the coordinator's snapshots.
var markMutants = []mutant{{
	name: "MARK_UNCHECKED", fault: "commits although the validation has found a conflict",
	edits: []edit{{validationFile, `!valid[r.Votes[i].Mark] {`,
		`!valid[r.Votes[i].Mark] && !mutant.On() {`}},
	tests: []test{schedule("MarksRefuseWriteSkewAtEachStep", "found G2")},
}, {
	name: "SCHEMA_MARK_SEED_CONSTANT", fault: "accepts a mark that a crash has removed",
	edits: []edit{{markSchemaFile, `for _, role := range applications {`, `if mutant.On() {
			statements = append(statements,
				"ALTER TABLE gavel.mark_seed ALTER seed SET DEFAULT md5('')::uuid")
		}
		for _, role := range applications {`}},
	tests: []test{schedule("SurvivesCrashBeforeValidation", "found G2")},
}, {
	name: "MARK_VOTE_UNKNOWN", fault: "validates a branch whose PREPARE may still run",
	edits: []edit{{validationFile, `v.Vote != txn.VoteYes ||`,
		`v.Vote != txn.VoteYes && !mutant.On() ||`}},
	tests: []test{schedule("RollsBackVotesThatProveNothing/unknown vote", "want a rollback")},
}, {
	name: "MARK_VOTE_MISSING", fault: "commits a branch that has no vote and no mark",
	edits: []edit{{validationFile, `r.Plan = true,`, `r.Plan = r.Complete || !mutant.On(),`}},
	tests: []test{schedule("RollsBackVotesThatProveNothing/no vote", "want a rollback")},
}, {
	name: "MARK_NEW_TIMELINE", fault: "validates a branch at a primary that it does not know",
	edits: []edit{{validationFile, `.At.Timeline:`, `.At.Timeline && !mutant.On():`}},
	tests: []test{schedule("RollsBackVotesThatProveNothing/new timeline", "want a rollback")},
}, {
	name: "MARK_LOCAL_FAILURE_IGNORED", fault: "commits at one database after a failed validation",
	edits: []edit{{watchedBranchFile, `b.mark) == nil {`, `b.mark) == nil || mutant.On() {`}},
	tests: []test{schedule("CommitsAtOneDatabaseWithoutCoordinator", "want a conflict")},
}, {
	name: "MARK_REJECTION_TRUSTED", fault: "returns an error that rests on half of a transaction",
	edits: []edit{{"client/validation.go", `len(entries) < 2 {`,
		`len(entries) < 2 || mutant.On() {`}},
	tests: []test{schedule("RetriesRejectionOnHalfATransfer", "in place of the rejection")},
}, {
	name: "PREFIX_GATE_OPEN", fault: "opens a reader's snapshots during a validation",
	edits: []edit{{exportsFile, `databases, true)`, `databases, !mutant.On())`}},
	tests: []test{schedule("ReaderWaitsForValidatedTransaction", "want no anomaly")},
}, {
	name: "PREFIX_BEFORE_LOG", fault: "opens a reader's snapshots while a decision is written",
	edits: []edit{{exportsFile, `len(pending) == 0 {`, `len(pending) == 0 || mutant.On() {`}},
	tests: []test{schedule("ReaderWaitsForLog", "want no anomaly")},
}, {
	name: "PREFIX_BEFORE_COMMITS", fault: "opens a reader's snapshots before decisions are applied",
	edits: []edit{{exportsFile, `NeedsAcked: level`, `NeedsAcked: !mutant.On() && level`}},
	tests: []test{schedule("ReaderWaitsForDecidedTransaction", "want no anomaly")},
}, {
	name: "PREFIX_OVERTAKEN_COMMITS", fault: "commits watched branches that a reader has passed",
	edits: []edit{{validationFile, `|| !valid[0]`, `|| !valid[0] && !mutant.On()`}},
	tests: []test{schedule("ReaderPassesLateVotes/watchers", "want no anomaly")},
}, {
	name: "PREFIX_LOCAL_MARK", fault: "lets a reader pass a validated branch at one database",
	edits: []edit{{markSchemaFile, `insert_mark(true), "`,
		`insert_mark(" + map[bool]string{true: "NOT "}[mutant.On()] + "true), "`}},
	tests: []test{schedule("ReaderWaitsForLocalCommit/marks", "want no anomaly")},
}, {
	name: "PREFIX_LOCAL_WATCHER", fault: "lets a reader pass a branch that has lost its watcher",
	edits: []edit{{watchedBranchFile, `prelude += pgbranch.LocalCommitSQL() + "; "`,
		`if !mutant.On() {
			prelude += pgbranch.LocalCommitSQL() + "; "
		}`}},
	tests: []test{schedule("ReaderWaitsForLocalCommit/watchers", "want no anomaly")},
}, {
	name: "PREFIX_IMPORT_UNCHECKED", fault: "accepts another server's snapshot of the same name",
	edits: []edit{{"internal/postgres/pgbranch/begin.go", `sql: branchsql.CheckSnapshot,`,
		`sql: map[bool]string{false: branchsql.CheckSnapshot}[mutant.On()],`}},
	tests: []test{schedule("SurvivesFailedImport", "a foreign snapshot")},
}, {
	name: "PREFIX_LEASE_KEPT", fault: "lets paused clients keep all exporters",
	edits: []edit{{exportsFile, `for pause.For(ctx, revokeInterval) {`,
		`for !mutant.On() && pause.For(ctx, revokeInterval) {`}},
	tests: []test{{"L7", "TestSerializableSnapshotsOfPausedClientsAreBounded",
		"wait for a connection"}},
}}
