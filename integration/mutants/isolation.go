package mutants

// isolationMutants are the mutants of barriers, and of isolation for writers.
var isolationMutants = []mutant{{
	name:  "BARRIER_SKIPS_DECIDED",
	fault: "does not wait for a transaction that is decided (rule B1)",
	edits: []edit{{"coordinator/protocol/internal/readtracker/barrier.go", `case Committing:`,
		`case Committing:
			if mutant.On() {
				continue
			}`}},
	tests: []test{world("S24", "barrier, classic", "read committed")},
}, {
	name:  "BARRIER_AWAITS_UNDECIDED",
	fault: "waits for a transaction whose delegate has not committed (rule B2)",
	edits: []edit{{"coordinator/protocol/internal/readtracker/barrier.go",
		`r.addDelegated(env, id, t)`,
		`r.addDelegated(env, id, t)
			if mutant.On() {
				r.addUnapplied(env, id, t)
			}`}},
	tests: []test{world("L10", "barrier, delegate", "barrier progress")},
}, {
	name: "BARRIER_SKIPS_LOOKUP", fault: "asks no delegate for its markers (rule B3)",
	edits: []edit{{"coordinator/protocol/internal/readtracker/lookup.go",
		`if len(d.undecided) == 0 {`, `if len(d.undecided) == 0 || mutant.On() {`}},
	tests: []test{world("S24", "barrier, delegate", "read committed")},
}, {
	name:  "BARRIER_SKIPS_HISTORY",
	fault: "does not wait for the listing after a failover (rule B4)",
	edits: []edit{{"coordinator/protocol/internal/readtracker/barrier.go",
		`&& h.isComplete(b.Target):`, `&& (h.isComplete(b.Target) || mutant.On()):`}},
	tests: []test{world("S24", "barrier, a failover", "read committed")},
}, {
	name:  "BARRIER_UNPROVEN",
	fault: "is passed without the proof of ownership of the log (rule B5)",
	edits: []edit{{"coordinator/protocol/internal/readtracker/barrier.go", `NeedsProof: true`,
		`NeedsProof: !mutant.On()`}},
	tests: []test{world("S24", "barrier, a deposed owner", "read committed")},
}, {
	name:  "BARRIER_TIMELINE_IGNORED",
	fault: "takes a vote from another timeline than that of the barrier (rule B6)",
	edits: []edit{{"coordinator/protocol/barrier.go", `case b.barrier.isSet &&`,
		`case b.barrier.isSet && !mutant.On() &&`}},
	tests: []test{world("S24", "barrier, a failover, one writer", "read committed")},
}, {
	name:  "BARRIER_PART_UNCHECKED",
	fault: "takes the vote of a called process that has asked for no barrier (rule B7)",
	edits: []edit{{"coordinator/protocol/barrier.go", `case t.partsNeedBarrier &&`,
		`case t.partsNeedBarrier && !mutant.On() &&`}},
	tests: []test{world("S24", "barrier, a part skips it", "read committed")},
}, {
	name:  "BARRIER_SKIPS_RESUMED",
	fault: "does not wait for transactions from before the first barrier",
	edits: []edit{{"coordinator/protocol/internal/readtracker/barrier.go",
		`all.unsorted = slices.Clone(env.TransactionIDs())`,
		`if !mutant.On() {
			all.unsorted = slices.Clone(env.TransactionIDs())
		}`}},
	tests: []test{world("S24", "barrier, a crash", "read committed")},
}, {
	name: "LOOKUP_TOO_OLD", fault: "lets a barrier rely on a lookup that began before its call",
	edits: []edit{{"coordinator/protocol/internal/readtracker/lookup.go",
		`d.wanted = d.started + 1`,
		`d.wanted = d.started + 1
			if mutant.On() {
				d.wanted = d.ended + 1
			}`}},
	tests: []test{world("S24", "barrier, two share lookups", "read committed")},
}, {
	name: "LOOKUP_FAILURE_IS_NONE", fault: "takes a failed lookup for one that has found no marker",
	edits: []edit{{"coordinator/protocol/internal/readtracker/lookup.go", `if err != nil {`,
		`if err != nil && !mutant.On() {`}},
	tests: []test{world("S24", "barrier, delegate", "read committed")},
}, {
	name: "FOUND_MARKER_UNAWAITED", fault: "does not wait for a transaction whose marker was found",
	edits: []edit{{"coordinator/protocol/internal/readtracker/lookup.go", `t.Phase != Invisible {`,
		`t.Phase != Invisible && !mutant.On() {`}},
	tests: []test{world("S24", "barrier, delegate", "read committed")},
}, {
	name:  "FOUND_MARKER_KEEPS_DEADLINE",
	fault: "waits for the client of a committed delegate until its deadline",
	edits: []edit{{"coordinator/protocol/barrier.go", `t.delegateNo != 0 && t.isUndecided() {`,
		`t.delegateNo != 0 && t.isUndecided() &&
			!mutant.On() {`}},
	tests: []test{world("L10", "barrier, delegate", "barrier progress")},
}, {
	name:  "ONE_PHASE_AFTER_BARRIER",
	fault: "commits a transaction in one phase although its votes have to be checked",
	edits: []edit{{"coordinator/protocol/onephase.go", `t.needsVoteCheck() {`,
		`t.needsVoteCheck() && !mutant.On() {`}},
	tests: []test{world("S24", "barrier, a failover, one writer", "read committed")},
}, {
	name:  "INTENT_AFTER_BARRIER",
	fault: "writes an intent for a transaction whose votes have to be checked",
	edits: []edit{{"coordinator/protocol/parallel.go", `t.needsVoteCheck() {`,
		`t.needsVoteCheck() && !mutant.On() {`}},
	tests: []test{
		world("S24", "barrier, a failover and a crash", "read committed"),
		{"S24", "TestBarrierLeavesOnlyTheClassicPlan", "plan PARALLEL"},
	},
}, {
	name:  "UNDONE_AHEAD_OF_RECORD",
	fault: "overlooks a commit that a failover undoes before COMMIT is durable",
	edits: []edit{{"coordinator/protocol/reads.go", `t.commitRecord == recordPending &&`,
		`t.commitRecord == recordPending && !mutant.On() &&`}},
	tests: []test{
		world("S24", "barrier, delegate, a failover", "read committed"),
		{"S24", "TestBarrierAwaitsACommitUndoneAheadOfItsRecord", "ok, want waits"},
	},
}, {
	name:  "BARRIER_BY_NAME",
	fault: "waits only for the branches under its own name of the database",
	edits: []edit{{"coordinator/protocol/internal/readtracker/barrier.go",
		`hasFailedOver := h != nil`,
		`if isBehind && mutant.On() {
		isBehind = r.describe(env, queue[0].id).Branches[queue[0].no-1].RM == b.Target.RM
	}
	hasFailedOver := h != nil`}},
	tests: []test{{"S24", "TestBarrierKnowsADatabaseUnderTwoNames", "ok, want waits"}},
}, {
	name:  "BARRIER_SKIPS_RESUMED_DELEGATE",
	fault: "asks only the delegates at which its caller has been",
	edits: []edit{{"coordinator/protocol/internal/readtracker/lookup.go",
		`|| r.hasResumedBranch(env, d, used) {`,
		`|| r.hasResumedBranch(env, d, used) &&
			!mutant.On() {`}},
	tests: []test{{"S24", "TestBarrierAsksTheDelegateOfAnEarlierEpoch", "ok, want waits"}},
}, {
	name:  "LOOKUP_ELSEWHERE",
	fault: "takes the answer of a resource that leads to another database",
	edits: []edit{{"coordinator/protocol/barrier.go", `if e.Err == nil {`,
		`if e.Err == nil && !mutant.On() {`}},
	tests: []test{{"S24", "TestLookupAtAnotherDatabaseIsRefused", "ok, want "}},
}, {
	name:  "BARRIER_IGNORES_OTHER_LOG",
	fault: "is passed although another log works at the databases",
	edits: []edit{{"internal/coordinator/core/barrier.go", `isStale := func(`,
		`if mutant.On() {
		queues = nil
	}
	isStale := func(`}},
	tests: []test{{"S24", "TestBarrierIsRefusedWhileAnotherLogWorks", "passes with another log"}},
}, {
	name:  "DELEGATE_TIMELINE_IGNORED",
	fault: "lets a delegate commit after a branch with barriers has failed over",
	edits: []edit{{"client/delegate.go", `hasFailedOver && !isExact:`,
		`hasFailedOver && (!isExact || mutant.On()):`}},
	tests: []test{{"S24", "TestBarriersRefuseANewerTimeline", "want an AbortedError"}},
}, {
	name:  "READER_ENDS_FIRST",
	fault: "frees the locks of a branch that only read before the others commit",
	edits: []edit{{"client/readers.go", `v.review.Finding == FoundReader {`,
		`v.review.Finding == FoundReader && !mutant.On() {`}},
	tests: []test{
		{"S24", "TestReaderKeepsLockUntilWriterHasCommitted", "the lock is free before"},
		{"S24", "TestReaderKeepsLockUntilCommitIsApplied", "the lock is free before"},
	},
}, {
	name:  "LOCK_HOLDER_UNPREPARED",
	fault: "does not prepare a branch that only read under read committed over databases",
	edits: []edit{{"client/readers.go", `&& !v.readOnly {`, `&& !v.readOnly && !mutant.On() {`}},
	tests: []test{{"S24", "TestLockHolderIsPreparedWithReadCommitted", "State:READ_ONLY"}},
}, {
	name: "BARRIER_UNASKED", fault: "sends a statement at another database at once",
	edits: []edit{{"client/barrier.go", `if !isNeeded {`, `if !isNeeded || mutant.On() {`}},
	tests: []test{{"S24", "TestEveryKindOfStatementWaits", "want an AbortedError"}},
}, {
	name:  "BARRIER_ERROR_FORGOTTEN",
	fault: "does not make the transaction roll back after a failed barrier",
	edits: []edit{{"client/barrier.go", `t.fail(err)`,
		`if !mutant.On() {
			t.fail(err)
		}`}},
	tests: []test{{"S24", "TestEveryKindOfStatementWaits", "want an AbortedError"}},
}, {
	name:  "OPEN_ROWS_UNCOUNTED",
	fault: "asks for no barrier while rows are open at another database",
	edits: []edit{{"client/barrier.go", `isNeeded || isBusy`,
		`isNeeded || isBusy && !mutant.On()`}},
	tests: []test{{"S24", "TestBarrierIsAskedOnlyAfterWorkElsewhere", "(bb)bb: barriers"}},
}, {
	name: "CALLS_UNANNOUNCED", fault: "lets a called process take part without barriers",
	edits: []edit{{"client/barrier.go", `|| t.callsAnnounced.Load()`,
		`|| t.callsAnnounced.Load() || mutant.On()`}},
	tests: []test{{"S24", "TestBarrierCoversCalledProcesses", "want an AbortedError"}},
}, {
	name:  "COMMIT_WAIT_UNREPORTED",
	fault: "keeps the wait of a plain COMMIT from the search for deadlocks",
	edits: []edit{{"client/internal/lockwatch/report.go", `w.mu.timer == nil`,
		`w.mu.committing && mutant.On() || w.mu.timer == nil`}},
	tests: []test{{"L10", "TestDeadlockThroughReaderIsFound", "the older one"}},
}, {
	name:  "CONNECTIONS_UNORDERED",
	fault: "lets snapshots take the connections of all pools at once",
	edits: []edit{{"client/pool_timeout.go", `if turn.previous != nil {`,
		`if turn.previous != nil && !mutant.On() {`}},
	tests: []test{{"L10", "TestSnapshotsTakeConnectionsInOrder", "taken before the first"}},
}, {
	name:  "SNAPSHOT_BEFORE_LOCK",
	fault: "tags a branch before its leading LOCK TABLE, which takes the snapshot",
	edits: []edit{{"internal/postgres/pgopening/opening.go", `if !PrecedesSnapshot(texts...) ||`,
		`if mutant.On() || !PrecedesSnapshot(texts...) ||`}},
	tests: []test{{"S23", "TestSnapshotFollowsLeadingLock", "the snapshot is older than the lock"}},
}, {
	name:  "POSTPONED_FENCE_SKIPPED",
	fault: "ends a branch whose postponed check of the fence has not run",
	edits: []edit{{"internal/postgres/pgopening/opening.go", `if o.guard.Fence == nil ||`,
		`if mutant.On() || o.guard.Fence == nil ||`}},
	tests: []test{{"S9", "TestPostponedFenceStopsPausedHolder", "the older holder has committed"}},
}, {
	name:  "UNFENCED_COMMIT_SENT",
	fault: "sends SQL that rolls back the check of the fence and then commits",
	edits: []edit{{"internal/postgres/pgopening/opening.go",
		`slices.ContainsFunc(texts, endsTransaction) {`,
		`slices.ContainsFunc(texts, endsTransaction) && !mutant.On() {`}},
	tests: []test{{"S9", "TestPostponedFenceCannotBeBypassed/stray commit",
		"the older holder was not fenced"}},
}, {
	name:  "FENCE_CHECKED_READ_ONLY",
	fault: "checks the fence without a lock after a writer has become read-only",
	edits: []edit{{"internal/postgres/pgopening/opening.go", `o.guard.Fence != nil && !o.isOpen {`,
		`o.guard.Fence != nil && !o.isOpen && !mutant.On() {`}},
	tests: []test{{"S9", "TestPostponedFenceCannotBeBypassed/read only",
		"the older holder was not fenced"}},
}, {
	name:  "STATEMENT_NAME_UNRESOLVED",
	fault: "treats the name of a prepared LOCK TABLE as a query",
	edits: []edit{{"client/internal/postgres/pgx_private.go", `; d.IsValid() {`,
		`; d.IsValid() && !mutant.On() {`}},
	tests: []test{{"S23", "TestSnapshotFollowsLeadingLock", "the snapshot is older than the lock"}},
}, {
	name:  "EARLY_NUMBER_PREPARED",
	fault: "prepares a SERIALIZABLE branch that got its number before its snapshot",
	edits: []edit{{"internal/postgres/pgopening/prepare.go", `if o.hasEarlyNumber {`,
		`if o.hasEarlyNumber && !mutant.On() {`}},
	tests: []test{{"L9", "TestSerializableLockLeavesNoPredicateLocks", "predicate locks stay"}},
}}
