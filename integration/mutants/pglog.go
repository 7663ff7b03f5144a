package mutants

// pglogMutants are the mutants of the log in PostgreSQL, its tables of keys, and the replicas that
// share it.
var pglogMutants = []mutant{{
	name:  "PG_READS_BEFORE_LOCK",
	fault: "checks conditions in the snapshot from before the wait for the head row (rule P1)",
	edits: []edit{{"txlog/pglog/session.go",
		`row, err := queryText(ctx, conn, fmt.Sprintf(settingsSQL`,
		`if mutant.On() {
		level += "; SET default_transaction_isolation = 'repeatable read'"
	}
	row, err := queryText(ctx, conn, fmt.Sprintf(settingsSQL`}},
	tests: []test{{"S9", "TestWaitingCallSeesTakeover", "the old owner appends after a takeover"}},
}, {
	name:  "PG_PAUSED_SESSION_KEPT",
	fault: "waits for a session whose process has stopped inside a call (rule P2)",
	edits: []edit{{"txlog/pglog/watchdog.go", `_, err = probe.Exec(ctx, endPausedBlockersSQL,`,
		`if mutant.On() {
			return nil
		}
		_, err = probe.Exec(ctx, endPausedBlockersSQL,`}},
	tests: []test{{"L9", "TestStandbyEndsOwnerThatStopsInsideACall", "the log cannot be taken"}},
}, {
	name:  "PG_VISIBLE_IS_DURABLE",
	fault: "does not wait for the standby if the conditions fail (rule P3)",
	edits: []edit{
		{"txlog/pglog/setup.go", `"math/rand/v2"`, `"math/rand/v2"; "strings"`},
		{"txlog/pglog/setup.go", `b.ExecParams(schemaSQL,`,
			`sql := schemaSQL
	if mutant.On("PG_VISIBLE_IS_DURABLE") {
		sql = strings.Replace(sql, "outcome := 'else';",
			"outcome := 'else'; SET LOCAL synchronous_commit = off;", 1)
	}
	b.ExecParams(sql,`},
	},
	tests: []test{{"S5", "TestCancelledWaitIsNoAcknowledgement",
		"a frame that the standby lacks is answered"}},
}, {
	name: "PG_READ_WITHOUT_BARRIER", fault: "answers a read without a synchronous write (rule P4)",
	edits: []edit{{"txlog/pglog/kv.go", `queueBarrier(&b)`,
		`if !mutant.On() {
			queueBarrier(&b)
		}`}},
	tests: []test{{"S9", "TestFaultOldPrimaryConfirmsNothing",
		"the old primary confirms a deposed owner"}},
}, {
	name:  "PG_WARNING_IGNORED",
	fault: "takes a cancelled wait for the standby for an acknowledgement (rule P5)",
	edits: []edit{{"txlog/pglog/pool.go", `&& s.session.hasWarned {`,
		`&& s.session.hasWarned && !mutant.On() {`}},
	tests: []test{{"S5", "TestCancelledWaitIsNoAcknowledgement",
		"a frame that the standby lacks is answered"}},
}, {
	name:  "PG_FAILOVER_UNDECLARED",
	fault: "goes on after a failover that is not declared lossless (rule P7)",
	edits: []edit{{"txlog/pglog/failover.go", `|| !h.isLossless ||`,
		`|| !h.isLossless && !mutant.On() ||`}},
	tests: []test{{"S13", "TestEventPromotionContinuesOnlyIfLossless", "the log has not stopped"}},
}, {
	name: "PG_WITNESS_IGNORED", fault: "goes on after a failover whatever the witnesses answer",
	edits: []edit{{"txlog/pglog/failover.go", `err = askWitnesses(ctx, tip.Fence)`,
		`err = askWitnesses(ctx, tip.Fence)
	if mutant.On() {
		err = nil
	}`}},
	tests: []test{{"S13", "TestLosslessFailoverWaitsForWitnesses",
		"the log goes on after 1 questions"}},
}, {
	name: "PG_OLD_TIMELINE_USED", fault: "returns to a primary that was replaced",
	edits: []edit{{"txlog/pglog/session.go", `s.timeline < seen {`,
		`s.timeline < seen && !mutant.On() {`}},
	tests: []test{{"S9", "TestFaultOlderTimelineIsRefused", "the old primary is used again"}},
}, {
	name:  "BACKOFF_IGNORES_VACANCY",
	fault: "keeps a deposed process from competing while the log has no owner",
	edits: []edit{{"internal/node/standby.go", `wasVacant = err == nil`,
		`wasVacant = err == nil && !mutant.On()`}},
	tests: []test{{"L9", "TestBackoffEndsWhenTheLogStaysVacant", "while the log has no owner"}},
}, {
	name:  "INIT_AFTER_FAILED_READ",
	fault: "creates a log without asking the witnesses, if its first read fails",
	edits: []edit{{"cmd/gavel/internal/command/log/lost.go", `unread = err`,
		`if !mutant.On() {
				unread = err
			}`}},
	tests: []test{{"S13", "TestLostLogIsNotReplacedAfterAFailedRead", "a lost log is replaced"}},
}, {
	name:  "ACCEPT_GROWS_LOST_LOG",
	fault: "appends an audit entry to a log against which a witness objects",
	edits: []edit{{"cmd/gavel/internal/command/log/accept.go", `&& !a.mustNotWrite {`,
		`&& (!a.mustNotWrite || mutant.On()) {`}},
	tests: []test{{"S13", "TestAcceptAtHiddenTimelineAsksWitnesses",
		"has grown by an audit entry"}},
}, {
	name: "KEYS_UNFENCED", fault: "lets a deposed owner write and remove rows of keys",
	edits: []edit{{"txlog/pglog/keycalls.go", `if k.fence.Key != "" {`,
		`if k.fence.Key != "" && mutant.On("KEYS_AT_ANY_SERVER") {
			b.Queue("SELECT gavel.log_keys_fence(name, system, database, timeline, $1, $2) "+
				"FROM gavel.log_head", []byte(k.fence.Key), k.fence.Value)
		} else if k.fence.Key != "" && !mutant.On("KEYS_UNFENCED") {`}},
	tests: []test{{"S9", "TestKeyStoreRefusesDeposedOwner", "is not as it was written"}},
}, {
	name:  "KEYS_AT_ANY_SERVER",
	fault: "changes rows of keys at another server than that of the log",
	// It shares an edit of KEYS_UNFENCED.
	tests: []test{{"S13", "TestKeyStoreStopsAtAnotherServer", "is not as it was written"}},
}, {
	name: "KEYS_LATE_WRITE_WINS", fault: "takes the oldest of several tables with one number",
	edits: []edit{{"txlog/pglog/keys.go",
		`for _, s := range slots {
		_, isKnown`,
		`if mutant.On() {
		slices.Reverse(slots)
	}
	for _, s := range slots {
		_, isKnown`}},
	tests: []test{{"S9", "TestKeyStoreIgnoresWriteThatEndsLate", "is not as it was written"}},
}, {
	name: "KEYS_ID_REUSED", fault: "gives all tables of a slot the same id",
	edits: []edit{{"txlog/pglog/keys.go", `if s.Size, err = k.writeRows(`,
		`if mutant.On() {
		s.ID = -int64(s.Slot)
		_, _ = callFenced(ctx, k, func(b *pgx.Batch, _ *struct{}) {
			b.Queue("UPDATE gavel.log_keys SET id = -slot WHERE slot = $1", s.Slot)
		})
	}
	if s.Size, err = k.writeRows(`}},
	tests: []test{{"S14", "TestKeyStoreSurvivesLateRemoval", "is not as it was written"}},
}, {
	name: "KEYS_PART_COUNTS", fault: "takes a table whose write was interrupted",
	edits: []edit{{"txlog/pglog/keys.go", `s.Size > 0 &&`, `(s.Size > 0 || mutant.On()) &&`}},
	tests: []test{{"S14", "TestKeyStoreIgnoresInterruptedWrite", "is not as it was written"}},
}, {
	name: "KEYS_WITHOUT_BARRIER", fault: "lets a replaced primary say which tables there are",
	edits: []edit{{"txlog/pglog/keycalls.go", `queueBarrier(&b)`,
		`if !mutant.On() {
			queueBarrier(&b)
		}`}},
	tests: []test{{"S14", "TestKeyStoreBelievesNoReplacedPrimary",
		"the replaced primary is believed"}},
}, {
	name: "KEYS_MISS_BELIEVED", fault: "lets a replaced primary say that rows of keys are missing",
	edits: []edit{{"txlog/pglog/keys.go", `if err != nil || len(data) == size {`,
		`if err != nil || len(data) == size || mutant.On() {`}},
	tests: []test{{"S14", "TestKeyStoreBelievesNoReplacedPrimary",
		"the replaced primary is believed"}},
}, {
	name: "KEY_UNKNOWN_IS_NEW", fault: "takes a key for new if its lookup has no answer",
	edits: []edit{{"coordinator/keys.go", `return c.keys.FindContext(ctx, key)`,
		`e, newest, err := c.keys.FindContext(ctx, key)
		if err != nil && mutant.On() {
			return nil, 1 << 62, nil
		}
		return e, newest, err`}},
	tests: []test{{"S14", "TestUnansweredKeyLookupIsRetryable", "stands for {"}},
}, {
	name: "KEYS_LEFT_BEHIND", fault: "moves a log without its tables",
	edits: []edit{{"coordinator/move.go", `first.LSN, first.Epoch = info.Tail, info.Epoch`,
		`if mutant.On() {
		first.WriteKeys = nil
	}
	first.LSN, first.Epoch = info.Tail, info.Epoch`}},
	tests: []test{{"S14", "TestKilledMoveKeepsEveryKey", "stands for"}},
}, {
	name: "KEYS_SHARE_SESSIONS", fault: "looks keys up in the sessions of the appends",
	edits: []edit{{"txlog/pglog/keys.go",
		`data, err := callWithRetry(ctx, r.store, r.store.c.keyReads,`,
		`sessions := r.store.c.keyReads
	if mutant.On() {
		sessions = r.store.c.durable
	}
	data, err := callWithRetry(ctx, r.store, sessions,`}},
	tests: []test{{"L2", "TestUnansweredKeyLookupIsRetryable", "lookups delay a commit"}},
}, {
	name: "ANY_KEY_IS_A_REPLICA", fault: "accepts every certificate as that of a replica",
	edits: []edit{{"internal/node/replicatls/replicatls.go", `if len(s.PeerCertificates) == 0 ||`,
		`if mutant.On() {
				return nil
			}
			if len(s.PeerCertificates) == 0 ||`}},
	tests: []test{{"S18", "TestOnlyProcessesOfTheLogGetIn", "another log's certificate is let in"}},
}, {
	name: "COPY_SHARES_REPLICA_KEY", fault: "derives the key of replicas without the id of the log",
	edits: []edit{{"internal/node/replicatls/replicatls.go", `seed, err := hkdf.Key(`,
		`if mutant.On() {
		log = 0
	}
	seed, err := hkdf.Key(`}},
	tests: []test{{"S18", "TestOnlyProcessesOfTheLogGetIn", "an adopted copy is let in"}},
}, {
	name:  "HANDOVER_ADMITS_NONE",
	fault: "holds new transactions, and their rows, for the whole drain",
	edits: []edit{{"internal/node/owner.go", `!o.awaitIdle(ctx, round) &&`,
		`!mutant.On() && !o.awaitIdle(ctx, round) &&`}},
	tests: []test{{"S4", "TestCloseFailsNoTransaction", "was rolled back"},
		{"S4", "TestDrainAdmitsTheHolderOfARow/binary", "has failed a transaction"}},
}}
