package mutants

// coordinatorMutants are the mutants of the coordinator and its log in files.
var coordinatorMutants = []mutant{{
	name: "READY_UNREAD", fault: "starts without reading what the log holds",
	edits: []edit{{"coordinator/coordinator.go",
		`r, err := record.Decode(e.Record)
	if err != nil {`,
		`if mutant.On("READY_UNREAD") {
		return nil
	}
	r, err := record.Decode(e.Record)
	if mutant.On("UNKNOWN_RECORD_SKIPPED") && errors.Is(err, record.ErrUnknownType) {
		return nil
	}
	if err != nil {`}},
	tests: []test{
		{"S5", "TestCrashBetweenDecisionAndPhaseTwo", "an acknowledged commit is lost"},
		{"L3", "TestSnapshots", "Outcome:UNKNOWN"},
	},
}, {
	name: "UNKNOWN_RECORD_SKIPPED", fault: "reads over a record that a newer version wrote",
	// It shares an edit of READY_UNREAD.
	tests: []test{{"S19", "TestRecordOfANewerVersion", "version safety"}},
}, {
	name:  "SNAPSHOT_GOES_ON",
	fault: "writes a snapshot with outcomes from after its place in the log",
	edits: []edit{{"coordinator/protocol/bitmap.go", `if r.shared {`,
		`if r.shared && !mutant.On() {`}},
	tests: []test{{"S5", "TestFrozenBitmap", "a frozen set has"}},
}, {
	name:  "SNAPSHOT_OF_THE_TAIL",
	fault: "labels a snapshot with what is durable instead of what it holds",
	edits: []edit{{"internal/coordinator/core/append.go", `s.tables = slices.Clone(`,
		`if mutant.On() {
		lsn = c.log.LSN()
	}
	s.tables = slices.Clone(`}},
	tests: []test{{"S5", "TestSnapshotIsOfWhatWasReported", "decision 2 is lost"}},
}, {
	name: "ABORT_ON_LOG_ERROR", fault: "tells a client that a failed append is a rollback",
	edits: []edit{{"coordinator/coordinator.go", `if err := c.Err(); err != nil {`,
		`if err := c.Err(); err != nil && mutant.On() {
		return txn.Refusef(txn.ReasonRolledBack, "", "the log failed")
	} else if err != nil {`}},
	tests: []test{{"S10", "TestLogFailureStops", "the answer to a commit whose append failed"}},
}, {
	name: "FSYNC_RETRY", fault: "tries a failed sync again and believes it",
	edits: []edit{{"txlog/writer.go", `if err != nil {`,
		`if err != nil && mutant.On() {
		err = w.seg.file.Datasync()
	}
	if err != nil {`}},
	tests: []test{{"S10", "TestFailEveryCall", "calls for the log's files followed"}},
}, {
	name: "TRUNCATE_ON_ANY_CRC_ERROR", fault: "takes every damaged frame for a torn one",
	edits: []edit{{"txlog/scanner.go", `return seg.corruptionAt(s.off, s.frameErr)`,
		`if mutant.On() {
		return nil
	}
	return seg.corruptionAt(s.off, s.frameErr)`}},
	tests: []test{{"S11", "txlog.TestJudge", "want complete frame with a wrong checksum"}},
}, {
	name: "TAIL_NOT_ZEROED", fault: "leaves what is after a cut",
	edits: []edit{{"txlog/open.go",
		`if err := writeFull(t.seg.file, make([]byte, reach), t.off); err != nil {`,
		`if mutant.On() {
		reach = 0
	}
	if err := writeFull(t.seg.file, make([]byte, reach), t.off); err != nil {`}},
	tests: []test{{"S12", "TestEveryCrash", "after recovery and one more append"}},
}, {
	name: "PAGE_CACHE_TRUST", fault: "believes the last frame without writing it again",
	edits: []edit{{"txlog/open.go", `if last.seg != nil {`,
		`if last.seg != nil && !mutant.On() {`}},
	tests: []test{{"S5", "TestPageCacheLies", "a later frame shows that this place was durable"}},
}, {
	name: "EMPTY_LOG_IS_FRESH", fault: "makes a log in an empty directory at start",
	edits: []edit{{"coordinator/log.go", `log, err := txlog.Open(txlog.Options{`,
		`if mutant.On() {
		_, _ = Init(d.fs, d.dir)
	}
	log, err := txlog.Open(txlog.Options{`}},
	tests: []test{{"S13", "TestLostLog", "an empty directory opens"}},
}, {
	name:  "NO_LEAP",
	fault: "begins an epoch with the sequence after the last one that the log knows of",
	edits: []edit{{"coordinator/protocol/sequences.go", `if m.cfg.Leap == 0 {`,
		`if m.cfg.Leap == 0 || mutant.On() {`}},
	tests: []test{{"S13", "TestOlderLog", "lost to the older log"}},
}, {
	name:  "TABLE_AFTER_SNAPSHOT",
	fault: "leaves keys out of a snapshot whose table is not written yet",
	edits: []edit{{"internal/coordinator/core/keys.go",
		`func (s *Snapshot) Write(log SnapshotWriter, tables *keytable.Tables) error {`,
		`func (s *Snapshot) Write(log SnapshotWriter, tables *keytable.Tables) error {
	if mutant.On() {
		if err := log.Snapshot(s.LSN, s.Records); err != nil {
			return err
		}
	}`}},
	tests: []test{{"S14", "TestCrashWhileKeysMove", "stands for"}},
}, {
	name: "TABLE_DROPPED_EARLY", fault: "forgets tables whose keys are still retained",
	edits: []edit{{"coordinator/protocol/keys.go", `return t.Last < s.Low })`,
		`return t.Last < s.Low || mutant.On() })`}},
	tests: []test{{"S14", "TestKeysCountWhereverTheyAre", "stands for"}},
}, {
	name: "WORKING_UNSEEN", fault: "replaces a log on which a coordinator works",
	edits: []edit{{"coordinator/lost.go", `for _, c := range l.Coordinators {`,
		`for _, c := range l.Coordinators {
		if mutant.On() {
			break
		}`}},
	tests: []test{{"S13", "TestRebuildBesideItsCoordinator", "want 4"}},
}, {
	name: "DEADLOCK_BY_HEARSAY", fault: "ends a transaction because of what another client says",
	edits: []edit{
		{"coordinator/internal/deadlock/graph.go", `!isVerified && next.Client != w.Client {`,
			`!isVerified && next.Client != w.Client && !mutant.On() {`},
		{"coordinator/internal/deadlock/graph.go", `(isVerified || s.first.Client == w.Client) {`,
			`(isVerified || s.first.Client == w.Client || mutant.On()) {`},
	},
	tests: []test{{"S4", "TestClientsGiveWayByTheWordOfDatabases", "gave way"}},
}, {
	name:  "READER_WAITS",
	fault: "lets a client that may only read say what a transaction waits for",
	edits: []edit{{"coordinator/deadlocks.go", `case !caller.isAllowed(r.Principal, ActJoin):`,
		`case !caller.isAllowed(r.Principal, ActJoin) && !mutant.On():`}},
	tests: []test{{"S4", "TestOthersCannotTouchATransaction", "may only read says"}},
}, {
	name: "WAITS_UNSHARED", fault: "lets one client use up the room for waits",
	edits: []edit{{"coordinator/internal/deadlock/graph.go",
		`if g.waitsByClient[w.Client] >= maxWaits-g.size {`,
		`if g.waitsByClient[w.Client] >= maxWaits-g.size && !mutant.On() ||
		g.size >= maxWaits {`}},
	tests: []test{{"S4", "TestNoClientTakesAllWaits", "no room was left"}},
}, {
	name: "SET_BACK_RETRIED", fault: "lets a log be opened again that a resource has seen further",
	edits: []edit{{"coordinator/coordinator.go", `case errors.Is(err, participant.ErrSetBack),`,
		`case mutant.On():
	case errors.Is(err, participant.ErrSetBack),`}},
	tests: []test{{"S13", "TestALogThatWasSetBackStaysRefused", "the second start"}},
}, {
	name: "WITNESS_UNHEARD", fault: "goes on with a log that its witness has seen further",
	edits: []edit{{"coordinator/witness.go", `if c.cfg.Witness == nil || `,
		`if c.cfg.Witness == nil || mutant.On() || `}},
	tests: []test{{"S13", "TestWitnessRefusesALogThatWasSetBack", "the snapshot: <nil>"}},
}, {
	name: "RIGHTS_NOT_AWAITED", fault: "recovers before every resource refuses older epochs",
	edits: []edit{{"internal/coordinator/core/takeover.go",
		`if !mon.helloAccepted && !mon.helloTried`,
		`if !mutant.On() && !mon.helloAccepted && !mon.helloTried`}},
	tests: []test{{"S9", "TestRightsComeBeforeRecovery", "before b was told"}},
}, {
	name:  "RESOURCE_OVERSLEEPS",
	fault: "looks at a resource only when something has happened there",
	edits: []edit{{"internal/coordinator/core/scheduler.go", `if rq.wakeAt = until; until != 0 {`,
		`if rq.wakeAt = until; until != 0 && !mutant.On() {`}},
	tests: []test{{"L1", "TestEveryResourceIsLookedAt", "0 listings in a second"}},
}, {
	name:  "DESCRIBE_STARVES",
	fault: "gives every Describe the same time, however often it has run out of it",
	edits: []edit{{"coordinator/call_timeout.go", `if call.What != core.Describe {`,
		`if call.What != core.Describe || mutant.On() {`}},
	tests: []test{{"L1", "TestSlowDescribeLeavesNoOrphan", "waited for nothing in doubt"}},
}, {
	name:  "OWNER_UNASKED",
	fault: "names a resource in a transaction before it has said who must own its branches",
	edits: []edit{{"internal/coordinator/core/begin.go", `case mon.described && `,
		`case (mon.described || mutant.On()) && `}},
	tests: []test{{"L1", "TestBeginAfterRestartWaitsForTheOwner", "want RESOURCE_UNAVAILABLE"}},
}, {
	name:  "UNREACHABLE_ADMITTED",
	fault: "admits new work at a resource that the coordinator cannot reach",
	edits: []edit{{"internal/coordinator/core/outage.go", `mon.contact.isLost = true`,
		`mon.contact.isLost = !mutant.On()`}},
	tests: []test{{"L1", "TestUnreachableResourceTakesNoWork", "want RESOURCE_UNAVAILABLE"}},
}, {
	name: "AUDIT_TOLD_EARLY", fault: "tells an operator of an act before it is on record",
	edits: []edit{{"coordinator/protocol/audit.go", `a.deferredReplies[r.Req]; !ok {`,
		`a.deferredReplies[r.Req]; !ok || mutant.On() {`}},
	tests: []test{world("S6", "an operator rolls back", "log before send")},
}, {
	name: "RESOLVED_UNLOGGED", fault: "carries out an operator's order before it is durable",
	edits: []edit{{"coordinator/protocol/resolve.go",
		`	m.append(rec, true)
`,
		`	m.append(rec, true)
	for _, b := range rec.Branches {
		if mutant.On() {
			m.sendOrder(rec, b)
		}
	}
`}},
	tests: []test{world("S6", "an operator resolves what does not answer", "presumed abort")},
}, {
	name: "RESOLVED_SILENTLY", fault: "records no contradiction of an operator's order to the log",
	edits: []edit{{"coordinator/protocol/resolve.go",
		`against := l.conflictWithLog(r.Commit) != ""`,
		`against := l.conflictWithLog(r.Commit) != "" &&
			!mutant.On()`}},
	tests: []test{world("S16", "an operator resolves what does not answer", "no masked heuristic")},
}, {
	name:  "CLOSED_UNSEEN",
	fault: "lets an operator close one whose branches no listing has shown to have ended",
	edits: []edit{{"coordinator/protocol/heuristic.go",
		`case b.missedListings < requiredMissedListings && `,
		`case !mutant.On() &&
			b.missedListings < requiredMissedListings && `}},
	tests: []test{{"S8", "protocol.TestHistories/forget", "may still be prepared at a"}},
}, {
	name:  "ORPHAN_UNASKED",
	fault: "does not ask how an orphan ended that is gone before it was rolled back",
	edits: []edit{{"coordinator/protocol/sweep.go", `if e.Partial || len(r.suspects) == 0 {`,
		`if e.Partial || len(r.suspects) == 0 || mutant.On() {`}},
	tests: []test{{"S16", "protocol.TestHistories/shown", "send b ROLLBACK 4.2 xid 704"}},
}, {
	name:  "CLOSED_IS_ENDED",
	fault: "goes on with branches of a transaction that an operator has closed",
	edits: []edit{{"coordinator/protocol/recovery_table.go",
		`d != nil && !d.mustRollBack(n.Branch) {`,
		`d != nil && !d.mustRollBack(n.Branch) && !mutant.On() {`}},
	tests: []test{{"S7", "protocol.TestHistories/forget", "note ALARM @X 1.1"}},
}, {
	name:  "NEXT_BEGIN_UNCHECKED",
	fault: "skips the permissions for a Begin that comes with a Commit",
	edits: []edit{{"internal/coordinator/server/web/next_begin.go", `beginIfSlotsAreFree(s)))`,
		`beginIfSlotsAreFree(s)))
	if mutant.On() {
		begin = beginIfSlotsAreFree(s)
	}`}},
	tests: []test{{"S18", "TestFailedNextBeginDoesNotAffectCommit", "began a transaction"}},
}, {
	name: "EXECUTE_TRUSTS_OK", fault: "takes a response without an outcome for a commit",
	edits: []edit{{"client/remote/execute.go", `if outcome ==`, `if mutant.On() || outcome ==`}},
	tests: []test{{"S17", "remote.TestExecute", "committed after 1 calls"}},
}, {
	name:  "UNUSED_ANYHOW",
	fault: "forgets a transaction that its client calls unused although it commits",
	edits: []edit{{"coordinator/protocol/prefetch.go",
		`if t == nil || !m.seemsUnused(t) {`,
		`if t == nil || !m.seemsUnused(t) && !mutant.On() {`}},
	tests: []test{{"S5", "TestUnusedComesTooLate", "became durable of no transaction"}},
}, {
	name: "ANYONE_DECIDES", fault: "lets each client act on the transactions of all others",
	edits: []edit{{"coordinator/caller.go", `if c.isAllowed(m.Principal(id), act) {`,
		`if mutant.On() || c.isAllowed(m.Principal(id), act) {`}},
	tests: []test{{"S18", "TestOthersCannotTouchATransaction", "a stranger may commit: <nil>"}},
}, {
	name: "NAMES_ALL_RESOURCES", fault: "names resources that the client may not use",
	edits: []edit{{"coordinator/configured.go", `if caller.MayUse == nil ||`,
		`if mutant.On() || caller.MayUse == nil ||`}},
	tests: []test{{"S18", "TestNotConfiguredNamesOnlyPermittedResources", "bank_a, vault"}},
}, {
	name:  "KEY_OF_ANYONE",
	fault: "answers a client by the transaction of another one that has the same key",
	edits: []edit{{"coordinator/protocol/keys.go", `if r.Principal != "" {`,
		`if r.Principal != "" && !mutant.On() {`}},
	tests: []test{{"S18", "TestQuotaAndKeysOfClients", "the key of another client: <nil>"}},
}, {
	name: "DOWN_FOR_ALL", fault: "stops asking every resource when one does not answer",
	edits: []edit{{"internal/coordinator/core/resource_queue.go",
		`for rq.runningCalls < maxCalls {`,
		`if mutant.On() &&
		slices.ContainsFunc(rq.c.queues, (*resourceQueue).isDown) {
		return
	}
	for rq.runningCalls < maxCalls {`}},
	tests: []test{{"L2", "TestDeadResourceHarmsNobodyElse", "result {"}},
}, {
	name: "ROOM_IGNORED", fault: "takes on work while the disk is full",
	edits: []edit{{"coordinator/protocol/begin.go", `case !m.logHasRoom:`,
		`case !m.logHasRoom && !mutant.On():`}},
	tests: []test{{"L4", "protocol.TestHistories/limits", "refused LOG_FULL"}},
}, {
	name: "STALL_UNNOTICED", fault: "calls a coordinator healthy whose disk has stopped",
	edits: []edit{{"internal/coordinator/core/core.go", `if len(c.appender.unsynced) == 0 {`,
		`if len(c.appender.unsynced) == 0 || mutant.On() {`}},
	tests: []test{{"L6", "TestStalledDiskIsNoticed", "stall unnoticed"}},
}, {
	name: "NO_LIMIT", fault: "takes on work for a dead resource without end",
	edits: []edit{{"coordinator/protocol/begin.go", `case r.pending >= m.cfg.MaxPending:`,
		`case r.pending >= m.cfg.MaxPending && !mutant.On():`}},
	tests: []test{{"L7", "protocol.TestHistories/limits", "refused RESOURCE_UNAVAILABLE"}},
}, {
	name: "NO_DEADLINE", fault: "never rolls back an abandoned transaction",
	edits: []edit{{"coordinator/protocol/begin.go",
		`timeout := cmp.Or(Instant(e.Request.Timeout), m.cfg.DefaultTimeout)
`,
		`timeout := cmp.Or(Instant(e.Request.Timeout), m.cfg.DefaultTimeout)
	if mutant.On() {
		timeout = 1 << 60
	}
`}},
	tests: []test{{"L8", "coordinator.TestDeadline", "rolled back 0, want 0 and 1"}},
}, {
	name: "DEATH_UNNOTICED", fault: "waits for a dead client until the timeout",
	edits: []edit{{"coordinator/clients.go", `case a.IsDead &&`,
		`case a.IsDead && !mutant.On() &&`}},
	tests: []test{{"L8", "TestOnlyLostClientsAreRolledBack", "still prepared"}},
}, {
	name: "SILENCE_IS_DEATH", fault: "rolls back a silent client that blocks no session",
	edits: []edit{{"coordinator/clients.go", `return w.Total > 0`,
		`return w.Total > 0 || mutant.On()`}},
	tests: []test{{"L8", "TestOnlyLostClientsAreRolledBack", "want COMMITTED"}},
}, {
	name: "ABANDON_SKIPS_PLAN", fault: "rolls back a lost client without asking its delegate",
	edits: []edit{{"coordinator/protocol/abandon.go", `t != nil && t.awaitsClient() {`,
		`t != nil && t.awaitsClient() {
		if mutant.On() {
			m.startRollback(t)
			return
		}`}},
	tests: []test{world("S1", "delegate, the client seems dead", "presumed abort")},
}, {
	name: "GIVES_UP", fault: "stops asking a resource that has failed some times",
	edits: []edit{{"internal/coordinator/core/resource_queue.go", `return act.Lasting() && `,
		`return !mutant.On() && act.Lasting() && `}},
	tests: []test{{"L9", "TestBentAnswers", "State:COMMITTING"}},
}}
