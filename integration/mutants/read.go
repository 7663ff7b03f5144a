package mutants

// readMutants are the mutants of consistent reads across databases.
var readMutants = []mutant{{
	name:  "HALF_READ",
	fault: "accepts snapshots of which one lacks a transaction that another one shows",
	edits: []edit{{"coordinator/protocol/internal/readtracker/compare.go",
		`case missing != 0 && (count[seen] > 0 || f.hasUnlistedCommit): // (half)`,
		`case missing != 0 && mutant.On():
	case missing != 0 && (count[seen] > 0 || f.hasUnlistedCommit): // (half)`}},
	tests: []test{
		world("S21", "read, classic", "consistent read"),
		{"S21", "TestRandomReads", "atomic: "},
		{"S21", "TestLevels/REPEATABLE_READ", "vanished transaction: "},
	},
}, {
	name:  "READ_DELEGATE_UNAWAITED",
	fault: "takes a transaction for undecided that its delegate may have decided",
	edits: []edit{{"coordinator/protocol/internal/readtracker/compare.go",
		`if c.isStrict && branches > 0 || decides && branches > 1 {`,
		`if mutant.On() {
	} else if c.isStrict && branches > 0 || decides && branches > 1 {`}},
	tests: []test{
		world("S21", "read, delegate", "consistent read"),
		{"S21", "TestRandomReads", "atomic: "},
	},
}, {
	name:  "READ_UNORDERED",
	fault: "accepts snapshots without a transaction that another one may have followed",
	edits: []edit{{"coordinator/protocol/internal/readtracker/compare.go",
		`case missing != 0 && f.since < prefixEnd: // (missing)`,
		`case missing != 0 && f.since < prefixEnd && !mutant.On():`}},
	tests: []test{
		world("S21", "strict read, classic", "strict read"),
		{"S21", "TestRandomReads", "prefix: "},
	},
}, {
	name:  "READ_UNPROVEN",
	fault: "accepts snapshots without the proof that this coordinator still owns the log",
	edits: []edit{{"coordinator/protocol/internal/readtracker/check.go", `NeedsProof: v.stale == 0`,
		`NeedsProof: v.stale == 0 && !mutant.On()`}},
	tests: []test{
		world("S21", "strict read, a deposed owner", "strict read"),
		{"S21", "TestReadOfADeposedCoordinator", "ok without a proof"},
		{"S21", "TestPartitions/the owner, cut off", `"read: yes"`},
	},
}, {
	name: "DELEGATE_UNHELD", fault: "lets delegates commit during the hold of a read",
	edits: []edit{{"coordinator/protocol/internal/readtracker/hold.go", `return r.hold.isActive &&`,
		`return !mutant.On() && r.hold.isActive &&`}},
	tests: []test{
		world("S21", "read with a hold, delegate", "read hold"),
		{"S21", "TestHoldStopsDelegates", "a delegate may commit during the hold"},
	},
}, {
	name:  "READ_TOKEN_UNCHECKED",
	fault: "accepts the token of a read from before what is remembered",
	edits: []edit{{"coordinator/protocol/internal/readtracker/token.go",
		`case !r.isRecording || at < r.oldestToken:`,
		`case (!r.isRecording || at < r.oldestToken) &&
		!mutant.On():`}},
	tests: []test{{"S21", "TestReadMemoryIsBounded", "behind b after too many transactions"}},
}, {
	name: "READ_EPOCH_UNCHECKED", fault: "accepts the token of another epoch",
	edits: []edit{{"coordinator/protocol/internal/readtracker/token.go",
		`case formatToken(env, at, strictFrom) != token || at > r.lastMoment:`,
		`case (formatToken(env, at, strictFrom) != token || at > r.lastMoment) &&
		!mutant.On():`}},
	tests: []test{{"S21", "TestReadAfterARestart", "with the token of an earlier epoch"}},
}, {
	name: "READ_AFTER_LOSS", fault: "reads from a database that has lost commits in a failover",
	edits: []edit{{"coordinator/protocol/internal/readtracker/history.go", `h.lacksCommit = true`,
		`h.lacksCommit = !mutant.On()`}},
	tests: []test{
		{"S21", "TestReadAfterAFailover", "a read begins while a commit is missing"},
		{"S21", "TestReadAfterALateAnswerOfTheOldPrimary",
			"a read begins while a commit is missing"},
	},
}, {
	name: "SNAPSHOTS_UNCHECKED", fault: "reads whatever snapshots it has opened",
	edits: []edit{{"internal/base/snapshotset/set.go", `stale = s.findStale(names)`,
		`stale = s.findStale(names)
		if mutant.On() {
			return nil
		}`}},
	tests: []test{
		{"S21", "TestRepeatableReadIsNeverHalf", "alice has 70 and bob 100"},
		{"S21", "TestLevels/REPEATABLE_READ", "vanished transaction: "},
		{"S21", "TestSnapshotsOfLaggingDatabaseAreRetryable",
			"the function ran on half of a transfer"},
	},
}, {
	name:  "LOOKED_AT_ONCE",
	fault: "takes snapshots for those of one moment that were opened one after the other",
	edits: []edit{{"internal/base/snapshotset/set.go", `if !s.IsStrict {`,
		`if !s.IsStrict || mutant.On() {`}},
	tests: []test{{"S21", "TestStrictReadHasTheCause", "alice has 100 and bob 130"}},
}, {
	name:  "HOUSEKEEPING_HIDES_ALL",
	fault: "leaves out every commit of a server at which housekeeping has committed",
	edits: []edit{{"internal/postgres/pgbranch/snapshot.go",
		`return queryBool(ctx, conn, fmt.Sprintf(committedSinceSQL,`,
		`sql := committedSinceSQL
	if mutant.On("HOUSEKEEPING_HIDES_ALL") {
		sql = strings.Replace(sql, "xid::text::int8 NOT IN", "NOT EXISTS", 1)
	}
	return queryBool(ctx, conn, fmt.Sprintf(sql,`}},
	tests: []test{{"S21", "TestHousekeepingIsNoCommit", "a local commit is missed"}},
}, {
	name:  "ACKNOWLEDGED_UNSEEN",
	fault: "leaves out of a strict read what is decided and not applied",
	edits: []edit{{"internal/base/snapshotset/set.go", `Strict: s.NeedsAcked}`,
		`Strict: s.NeedsAcked && !mutant.On()}`}},
	tests: []test{{"S21", "TestStrictReadHasWhatWasAcknowledged", "alice has 100 and bob 100"}},
}, {
	name: "REPLICA_ANYHOW", fault: "reads at a replica that lacks what its reader has seen",
	edits: []edit{{"client/internal/postgres/read.go", `case at.LSN < seen.LSN:`,
		`case at.LSN < seen.LSN && !mutant.On():`}},
	tests: []test{{"S21", "TestReplicas", "want 70 at bank_a"}},
}, {
	name:  "TIMELINE_IGNORED",
	fault: "compares positions in the log from before and after a failover",
	edits: []edit{{"client/internal/postgres/read.go", `case at.Timeline != seen.Timeline:`,
		`case at.Timeline != seen.Timeline && !mutant.On():`}},
	tests: []test{{"S21", "TestReplicas", "want 70 at bank_a"}},
}}
