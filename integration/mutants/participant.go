package mutants

// participantMutants are the mutants of the adapters, of services with a journal, and of sessions.
var participantMutants = []mutant{{
	name: "FENCE_IGNORED", fault: "lets a deposed coordinator act",
	edits: []edit{{"internal/base/fence/fence.go", `case f.Epoch < seen.Epoch:`,
		`case f.Epoch < seen.Epoch && !mutant.On():`}},
	tests: []test{
		{"S9", "kv.TestConformance/an older epoch is fenced", "want ErrFenced"},
		{"S9", "TestConformanceBeside/an older epoch is fenced", "want ErrFenced"},
	},
}, {
	name: "FAILED_SYNC_FORGIVEN", fault: "goes on with a store after any error of its disk",
	edits: []edit{{"internal/base/disk/disk.go", `return ok && `,
		`return err != nil && mutant.On() || ok && `}},
	tests: []test{{"S10", "TestFailedCommit", "the failed call: "}},
}, {
	name: "VOTE_BEFORE_DURABLE", fault: "votes Yes before the branch is on the disk",
	edits: []edit{
		{"participant/kv/resource.go",
			`return participant.Vote{}, err
	}
	if err := v.putCounted("prepared", name, encodeRecord(r)); err != nil {`,
			`return participant.Vote{}, err
	}
	if mutant.On() {
		return participant.Vote{Vote: txn.VoteYes, Evidence: r.toEvidence(s.identity)}, nil
	}
	if err := v.putCounted("prepared", name, encodeRecord(r)); err != nil {`},
		{"participant/service/prepare.go",
			`e, err = b.putBranch(s.name, phasePrepared, f.Epoch, r.cfg.Now())
		return err`,
			`if mutant.On() {
			return nil
		}
		e, err = b.putBranch(s.name, phasePrepared, f.Epoch, r.cfg.Now())
		return err`},
	},
	tests: []test{
		{"S3", "kv.TestConformance/prepared work survives a crash", "want COMMITTED"},
		{"S3", "TestConformanceBeside/prepared work survives a crash", "want PREPARED"},
	},
}, {
	name: "ROWS_UNCHECKED", fault: "lets a statement affect another number of rows than it must",
	edits: []edit{
		{"internal/postgres/pgbranch/work.go", `if exactly < 0 || `,
			`if exactly < 0 || mutant.On() || `},
		{"internal/session/branch.go", `if err == nil {`, `if err == nil && !mutant.On() {`},
	},
	tests: []test{
		{"S3", "TestQueuedRowsAreCounted", "error <nil>"},
		{"S3", "TestRowsAreCounted", "error <nil>, want"},
	},
}, {
	name:  "UNCOUNTED_IS_UNKNOWN",
	fault: "leaves a vote open although the rows that matter were never counted",
	edits: []edit{{"internal/postgres/pgbranch/prepare.go",
		`if v.Vote == txn.VoteUnknown && !unsent && o.hasRowChecks() {`,
		`if v.Vote == txn.VoteUnknown && !unsent && o.hasRowChecks() &&
		!mutant.On() {`}},
	tests: []test{{"S3", "TestUncountedRowsAreNoYes", "error <nil>"}},
}, {
	name: "ROLLBACK_TAG", fault: "takes PREPARE's answer ROLLBACK for success",
	edits: []edit{{"internal/postgres/pgbranch/prepare.go",
		`case r.results[at].tag != tagPrepared:`,
		`case r.results[at].tag != tagPrepared && !mutant.On():`}},
	tests: []test{{"S3", "TestTagRollbackIsNo", "vote YES"}},
}, {
	name: "WARNING_IS_FINE", fault: "takes a PREPARE that may not be replicated for a Yes",
	edits: []edit{{"internal/postgres/pgbranch/prepare.go", `case r.results[at].warning != "":`,
		`case r.results[at].warning != "" && !mutant.On():`}},
	tests: []test{{"S3", "TestWarningOfACancelledReplicationWaitIsUnknown", "vote YES"}},
}, {
	name: "DUP_GID_IGNORED", fault: "takes a name that is in use for a Yes",
	edits: []edit{{"internal/postgres/pgbranch/prepare.go",
		`v := Verdict{Vote: txn.VoteNo, SQLState: r.err.Code, `,
		`if mutant.On() && r.err.Code == codeDuplicateObject {
		return Verdict{Vote: txn.VoteYes}
	}
	v := Verdict{Vote: txn.VoteNo, SQLState: r.err.Code, `}},
	tests: []test{{"S14", "TestRefusalsAreNoWithTheirReason/ready=true/name taken", "vote YES"}},
}, {
	name:  "XID_NULL_IS_READONLY",
	fault: "takes a transaction without a number for one that only read",
	edits: []edit{{"internal/postgres/pgbranch/reader.go", `if callsOut {`,
		`if callsOut && !mutant.On() {`}},
	tests: []test{{"S3", "TestADatabaseThatCallsOutHasNoReaders", "want [YES YES]"}},
}, {
	name:  "RAISED_WITHIN",
	fault: "raises the token of a lock in the transaction that works under it",
	edits: []edit{
		{"internal/postgres/pgbranch/begin.go", `add("gavel.check_fence(?, ?)"`,
			`if mutant.On() {
			add("gavel.raise_fence(?, ?)", l.Name, int64(l.Token))
		}
		add("gavel.check_fence(?, ?)"`},
		{"internal/postgres/pgbranch/fence.go", `	sql := []string{"BEGIN`,
			`	if mutant.On() {
		return nil
	}
	sql := []string{"BEGIN`},
		{"internal/postgres/pgbranch/fence.go",
			`	return statements
}
`,
			`	if mutant.On("SCHEMA_FENCE_UNSHARED") {
		for i, s := range statements {
			statements[i] = strings.ReplaceAll(s, " FOR SHARE", "")
		}
	}
	return statements
}

func checkText() string {
	if mutant.On("RAISED_WITHIN") {
		return "gavel.raise_fence($1, $2), gavel.check_fence($1, $2)"
	}
	return "gavel.check_fence($1, $2)"
}
`},
	},
	tests: []test{{"S9", "TestNewHolderSeesWhatOlderOneCommits",
		"the new holder has seen 100, want 70"}},
}, {
	name:  "SCHEMA_FENCE_UNSHARED",
	fault: "checks the token of a lock, and lets others raise it before the end",
	// It shares an edit of RAISED_WITHIN.
	edits: []edit{{"internal/postgres/pgbranch/fence.go",
		`sql: branchsql.CheckFence`, `sql: "SELECT " + checkText()`}},
	tests: []test{{"S9", "TestPausedHolderIsEnded", "error <nil> (<nil>), want an AbortedError"}},
}, {
	name: "BORROWER_CLOSES_LOCK", fault: "frees a resolver lock that another name still uses",
	edits: []edit{{"participant/internal/sqlresource/resolverlock.go", `if !lock.isBorrowed {`,
		`if !lock.isBorrowed || mutant.On() {`}},
	tests: []test{{"S9", "TestTwoNamesShareOneDatabase/postgres/fence", "got <nil>, want"}},
}, {
	name: "ANY_SESSION_WAITS", fault: "shows a client what the sessions of others wait for",
	edits: []edit{{"participant/mysql/blockers.go", `owners[holder{session: waiter}] == w.ID {`,
		`owners[holder{session: waiter}] == w.ID || mutant.On() {`}},
	tests: []test{{"S4", "mysql.TestBlockers", "a session of another transaction"}},
}, {
	name: "BACKUP_IS_OUTAGE", fault: "fails a listing whose write waits for a backup's lock",
	edits: []edit{{"participant/mysql/resource.go", `== numLockTimeout {`,
		`== numLockTimeout && !mutant.On() {`}},
	tests: []test{{"S4", "TestListingSucceedsBehindABackupLock", "Error 1205"}},
}, {
	name: "GRANTED_LOCK_IS_CYCLE", fault: "rolls back a branch that only waits for a backup",
	edits: []edit{{"participant/mysql/backup_lock.go", `s.QueryContext(ctx, backupCycleSQL)`,
		`s.QueryContext(ctx, map[bool]string{false: backupCycleSQL,
			true: "SELECT id FROM information_schema.processlist WHERE " + awaitsGlobalLock,
		}[mutant.On()])`}},
	tests: []test{{"S4", "TestRowBehindAGrantedBackupLockWaits", "reported as a deadlock"}},
}, {
	name: "KILL_AFTER_RESTART", fault: "kills the session of that number at a restarted server",
	edits: []edit{{"internal/mysql/branchsql/statements.go", `var b strings.Builder`,
		`var b strings.Builder
		if mutant.On() {
			statement = strings.Replace(statement, "$3 + 8388607", "~0", 1)
		}`}},
	tests: []test{{"S4", "TestKillSessionSparesTheSessionsOfARestartedServer",
		"has found a session"}},
}, {
	name:  "LOCK_CACHE_STALE",
	fault: "asks InnoDB for lock waits so often that it never refreshes its answer",
	edits: []edit{{"participant/mysql/lockcache.go", `return wait <= 0 ||`,
		`return wait <= 0 || mutant.On() ||`}},
	tests: []test{{"S4", "TestFrequentQuestionsSeeANewWait", "show no holder"}},
}, {
	name: "OWNER_UNCHECKED", fault: "prepares a branch whatever role it belongs to",
	edits: []edit{{"internal/postgres/pgbranch/backend.go", `switch isMarked :=`,
		`if mutant.On() {
		owner, finisher = "", ""
	}
	switch isMarked :=`}},
	tests: []test{{"L1", "TestYesOnlyIfTheFinisherCanFinish/ready=true/the finisher is no member",
		"vote YES"}},
}, {
	name: "PREPARED_ANYWHERE", fault: "prepares a branch at a database that is not registered",
	edits: []edit{{"client/internal/branches/branch.go", `{ b.registered = id }`,
		`{
	if !mutant.On() {
		b.registered = id
	}
}`}},
	tests: []test{{"L1", "TestUnregisteredDatabasePreparesNothing", "stays prepared"}},
}, {
	name: "BACKEND_UNASKED", fault: "believes that a known backend is still as it was",
	edits: []edit{{"internal/postgres/pgbranch/backend.go", `if o.canUseBriefEvidence(conn) {`,
		`if o.canUseBriefEvidence(conn) && mutant.On() {
		return statement{sql: "SELECT pg_catalog.pg_current_xact_id()::text, NULL, NULL"}
	}
	if o.canUseBriefEvidence(conn) {`}},
	tests: []test{{"L1", "TestABranchOfOneMessage/none", "vote YES"}},
}, {
	name:  "MARIADB_BRANCH_DETACHED",
	fault: "detaches each MariaDB branch, which loses its metadata locks",
	edits: []edit{{"client/attached.go", `if len(all) == 0 {`, `if len(all) == 0 || mutant.On() {
		all.detach()`}},
	tests: []test{{"S1", "TestMigrationsUnderLoad/healthy clients", "payments are lost"}},
}, {
	name:  "OLD_MARIADB_IS_FINE",
	fault: "prepares branches at a MariaDB that loses them with their session",
	edits: []edit{{"internal/mysql/xabranch/branch.go",
		`p.Outdated(o.Experimental); err != nil {`,
		`p.Outdated(o.Experimental); err != nil && !mutant.On() {`}},
	tests: []test{
		{"S5", "TestOldMariaDBIsRefused", "vote YES"},
		{"S5", "TestOldMySQLIsRefused", "vote YES"},
	},
}, {
	name:  "STATEMENT_LOG_IS_FINE",
	fault: "prepares branches at a MariaDB whose binary log holds statements",
	edits: []edit{{"internal/mysql/xabranch/branch.go", `return p.checkBinlogFormat()`,
		`if mutant.On() {
		return nil
	}
	return p.checkBinlogFormat()`}},
	tests: []test{{"L1", "TestStatementLogVotesNo", "server STATEMENT, session ROW: vote YES"}},
}, {
	name: "DELEGATE_ASYNCHRONOUS", fault: "lets a marker be seen that is not on the disk",
	edits: []edit{{"internal/postgres/pgbranch/decide.go",
		`return statement{sql: insertMarkerSQL + fixSettingsColumn(true), `,
		`settings := fixSettingsColumn(true)
	if mutant.On() {
		settings = "NULL"
	}
	return statement{sql: insertMarkerSQL + settings, `}},
	tests: []test{{"S6", "TestADecisionIsDurableWhateverTheSessionSays",
		"with synchronous_commit off the commit is not on the disk"}},
}, {
	name:  "DELEGATE_ANYWHEN",
	fault: "commits with a marker on a timeline that the coordinator has not seen",
	edits: []edit{{"internal/postgres/pgbranch/decide.go", `ready, _ := conn.CustomData()`,
		`if mutant.On() {
		o.Timeline = 0
	}
	ready, _ := conn.CustomData()`}},
	tests: []test{{"S1", "TestDecideKeepsToItsTimeline", "vote COMMITTED, want NO"}},
}, {
	name: "MARKER_ONLY_READ", fault: "looks for a marker and writes none",
	edits: []edit{
		{"internal/postgres/pgbranch/marker.go", `ensureMarkersSQL(ids, batchLockTimeout)`,
			`onlyRead(ensureMarkersSQL(ids, batchLockTimeout))`},
		{"internal/postgres/pgbranch/marker.go",
			`return found, nil
}`,
			`for _, id := range ids {
		if _, exists := found[id]; !exists && mutant.On() {
			found[id] = Marker{Never: true}
		}
	}
	return found, nil
}

// onlyRead leaves out the INSERT.
func onlyRead(sql string) string {
	if !mutant.On() {
		return sql
	}
	before, rest, _ := strings.Cut(sql, "INSERT ")
	_, after, _ := strings.Cut(rest, ";")
	return before + after
}`},
	},
	tests: []test{{"S1", "postgres.TestConformance/a delegate without its marker never commits",
		"commit by the client: vote COMMITTED"}},
}, {
	name: "FENCE_NOT_KEPT", fault: "lets a coordinator in without remembering its epoch",
	edits: []edit{{"participant/service/journaltx.go",
		`if err != nil {
		return raised, err`,
		`if err != nil || mutant.On() {
		return raised, err`}},
	tests: []test{{"S9", "TestFencesOutliveACrash", "want ErrFenced"}},
}, {
	name:  "END_BEFORE_EFFECT",
	fault: "notes that a branch is committed before its service has committed it",
	edits: []edit{{"participant/service/finish.go",
		`err := r.runAndRecord(ctx, &f, s.name, seen, r.svc.Commit,
		outcomeRecord{outcome: outcomeCommitted})`,
		`if mutant.On() {
		err := r.updateJournal(ctx, &f, func(_ context.Context, b *journalTx) error {
			return b.recordOutcome(s.name, outcomeRecord{outcome: outcomeCommitted}, 
r.cfg.MaxEnded)
		})
		if err != nil {
			return participant.Finding{}, err
		}
	}
	err := r.runAndRecord(ctx, &f, s.name, seen, r.svc.Commit,
		outcomeRecord{outcome: outcomeCommitted})`}},
	tests: []test{{"S5", "TestACommitIsToldOnlyWhenItIsDone", "0 effects, want 1"}},
}, {
	name: "OWNER_IGNORED", fault: "goes on with a journal that another process has taken over",
	edits: []edit{{"participant/service/pgjournal/pgjournal.go",
		`if errors.Is(err, pgx.ErrNoRows) || err == nil && !bytes.Equal(token, j.token) {`,
		`mine := bytes.Equal(token, j.token) || mutant.On()
		if errors.Is(err, pgx.ErrNoRows) || err == nil && !mine {`}},
	tests: []test{{"S9", "TestOneProcessOwnsTheJournal", "want ErrTaken"}},
}, {
	name: "SEEN_ONCE", fault: "acts on what a branch was before the transaction",
	edits: []edit{{"participant/service/journaltx.go",
		`if err == nil && (now.entry.phase != seen.entry.phase || `,
		`if mutant.On() {
		return err
	}
	if err == nil && (now.entry.phase != seen.entry.phase || `}},
	tests: []test{{"S14", "TestACommitThatLandsLate", "2 effects, want 1"}},
}, {
	name: "PREPARE_UNANNOUNCED", fault: "asks a service to prepare before the journal says so",
	edits: []edit{{"participant/service/prepare.go",
		`if v = r.checkPreparedLimit(b, seen); v.Vote == txn.VoteNo {
			return nil
		}
		if err := b.checkUnchanged(s.name, seen); err != nil {
			return err
		}
		e, err = b.putBranch(s.name, phasePreparing,`,
		`if mutant.On() {
			return nil
		}
		if v = r.checkPreparedLimit(b, seen); v.Vote == txn.VoteNo {
			return nil
		}
		if err := b.checkUnchanged(s.name, seen); err != nil {
			return err
		}
		e, err = b.putBranch(s.name, phasePreparing,`}},
	tests: []test{{"L1", "TestAPrepareThatWasCutOff", "which the service may have prepared"}},
}, {
	name: "LATE_PREPARE_TAKEN", fault: "forgets a rollback that came before the branch's work",
	edits: []edit{{"participant/service/finish.go",
		`r.rollbackAndRecord(ctx, &f, s, seen, outcomeRecord{outcome: outcomeRolledBack})
	}
	// The branch is unknown, so record the rollback without calling the service.`,
		`r.rollbackAndRecord(ctx, &f, s, seen, outcomeRecord{outcome: outcomeRolledBack})
	case mutant.On():
		return outcomeRecord{outcome: outcomeRefused}.toFinding(), nil
	}
	// The branch is unknown, so record the rollback without calling the service.`}},
	tests: []test{{"L1", "TestARollbackThatComesFirstIsKept", "work that came late"}},
}, {
	name:  "LOSSLESS_ASSUMED",
	fault: "uses a server without WAL positions, although nothing was declared",
	edits: []edit{{"internal/postgres/pgbranch/lossless.go", `return place, fmt.Errorf(`,
		`if mutant.On() {
		return place, nil
	}
	return place, fmt.Errorf(`}},
	tests: []test{{"S16", "TestManagedServerWithoutPositionsNeedsTheDeclaration",
		"without the declaration, Open returns"}},
}, {
	name:  "STALE_TIMELINE",
	fault: "votes with a timeline from before failovers were declared lossless",
	edits: []edit{{"internal/postgres/pgbranch/prepare.go",
		`position.LSN == 0 && position.Timeline != 0 {`,
		`position.LSN == 0 && position.Timeline != 0 &&
		!mutant.On() {`}},
	tests: []test{{"S16", "TestManagedDeclarationChanges", "a timeline without a position"}},
}, {
	name:  "RECALL_WITHOUT_POSITION",
	fault: "believes the number of a transaction at a server that may be restored",
	edits: []edit{{"participant/postgres/recall.go", `if status != "aborted" {`,
		`if status != "aborted" && !mutant.On() {`}},
	tests: []test{{"S16", "TestManagedRecallProvesNoCommit", "branch 0: "}},
}, {
	name: "ZERO_POSITION_SEEN", fault: "lets a session take the position of a server that has none",
	edits: []edit{{"client/internal/postgres/read.go", `err == nil && at.Timeline == 0 {`,
		`err == nil && at.Timeline == 0 && !mutant.On() {`}},
	tests: []test{{"S21", "TestManagedSessionReadsNoReplica", "does not read its own write"}},
}, {
	name:  "PREPARED_WHILE_RUNNING",
	fault: "prepares a session one of whose statements has not ended",
	edits: []edit{{"internal/session/branch.go", `case b.mu.state == stateOpen:`,
		`case b.mu.state == stateOpen,
		b.mu.state == stateRunning && mutant.On():`}},
	tests: []test{{"S3", "TestPrepareWhileAStatementRuns", "vote YES (), want NO"}},
}, {
	name: "SESSION_OUTLIVES_EPOCH", fault: "leaves the sessions of an older epoch alone",
	edits: []edit{{"internal/session/resource.go",
		`return err
	}
	for _, b := range older {`,
		`return err
	}
	if mutant.On() {
		return nil
	}
	for _, b := range older {`}},
	tests: []test{{"S9", "TestANewerEpochEndsOlderSessions", "is alive in epoch 2"}},
}, {
	name:  "BROKEN_STREAM_KEPT",
	fault: "keeps the session of a client that has left in the middle of its work",
	edits: []edit{{"internal/session/branch.go", `keep := b.mu.finished`,
		`keep := b.mu.finished || mutant.On()`}},
	tests: []test{{"L8", "TestABrokenCallRollsBack", "vote YES (), want NO"}},
}}
