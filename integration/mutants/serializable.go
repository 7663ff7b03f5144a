package mutants

const (
	watchedBranchFile = "client/internal/serializable/branch.go"
	watcherFile       = "client/internal/serializable/watcher.go"
)

// schedule is a fixed schedule of serializable transactions.
func schedule(name, says string) test {
	return test{"S25", "TestSerializable" + name, says}
}

func watcherTest(promise, name, says string) []test {
	return []test{{promise, name, says}}
}

// serializableMutants are the mutants of serializable transactions across databases.
var serializableMutants = []mutant{{
	name: "WATCHER_READ_ONLY", fault: "declares the watcher READ ONLY",
	edits: []edit{{watcherFile, `if s.isStale.Swap(false) {`, `if mutant.On() {
			sql = strings.Replace(sql, "READ WRITE", "READ ONLY", 1)
		}
		if s.isStale.Swap(false) {`}},
	tests: []test{schedule("RefusesWriteSkewAtEachStep", "found G2"),
		{"S25", "TestShortStormIsSerializable", "is not serializable"}},
}, {
	name: "WATCHER_UNCONFIRMED", fault: "commits although a watcher was lost",
	edits: []edit{{"client/serializable.go", `ConfirmWatcher(ctx); err != nil {`,
		`ConfirmWatcher(ctx); err != nil && !mutant.On() {`}},
	tests: []test{schedule("SurvivesLostWatcherAtEachStep", "found G2"),
		schedule("SurvivesRestartAtEachStep", "committed without its watcher")},
}, {
	name: "WATCHER_CONFIRMED_EARLY", fault: "confirms a watcher after its own branch's PREPARE",
	edits: []edit{{"client/serializable.go", `v.castVote(ctx, id)`, `v.castVote(ctx, id)
		if mutant.On() && v.branch.(watchedBranch).ConfirmWatcher(ctx) != nil {
			v.veto(context.Canceled)
		}`}, {"client/serializable.go", `if findFailedVoter(voters) == nil {`,
		`if findFailedVoter(voters) == nil && !mutant.On() {`}},
	tests: []test{schedule("SurvivesLostWatcherAtEachStep", "found G2")},
}, {
	name: "WATCHER_ANSWER_REUSED", fault: "relies on a confirmation from before the call",
	edits: []edit{{watcherFile, `if w.lastPing > earlier {`,
		`if w.lastPing > earlier || mutant.On() && w.lastPing > 0 {`}},
	tests: watcherTest("S25", "TestConfirmNeedsFreshAnswerOfSameTransaction", "a lost watcher"),
}, {
	name: "WATCHER_REPLACED", fault: "accepts the answer of another transaction",
	edits: []edit{{watcherFile, `(w.key, 10) {`, `(w.key, 10) && !mutant.On() {`}},
	tests: watcherTest("S25", "TestConfirmNeedsFreshAnswerOfSameTransaction", "a lost watcher"),
}, {
	name: "WATCHER_ELSEWHERE", fault: "accepts a watcher at another server",
	edits: []edit{{watchedBranchFile, `!= "t":`, `!= "t" && !mutant.On():`}},
	tests: watcherTest("S25", "TestProtectRejectsWatcherElsewhere", "a lost watcher"),
}, {
	name: "WATCHER_WITHOUT_LOCK", fault: "accepts a watcher that has no predicate lock",
	edits: []edit{{watcherFile, `!= "t" {`, `!= "t" && !mutant.On() {`}},
	tests: watcherTest("S25", "TestWatcherNeedsLockOnTable", "want a missing lock"),
}, {
	name: "WATCHER_AFTER_BRANCH", fault: "lets branches take all backends of a pooler",
	edits: []edit{{"client/internal/postgres/watcher.go", `|| !pooled {`,
		`|| !pooled || mutant.On() {`}},
	tests: []test{{"S4", "TestSerializableTransfersCommit", "a backend before its watcher"}},
}, {
	name: "WATCHED_LEVEL_UNCHECKED", fault: "accepts a branch below SERIALIZABLE",
	edits: []edit{{watchedBranchFile, `!= "serializable":`, `!= "serializable" && !mutant.On():`}},
	tests: watcherTest("S25", "TestProtectRejectsLowerLevel", "want a changed level"),
}, {
	name: "WATCHED_SNAPSHOT_LATE", fault: "lets a branch get its XID before its snapshot",
	edits: []edit{{watchedBranchFile, `+ "; SELECT"`, `+ "; SELECT"
		if mutant.On() {
			sql = pgbranch.BeginSQL(o)
		}`}},
	tests: []test{schedule("SeesWriterWithLeadingLock", "found G-single")},
}, {
	name: "WATCHED_TRIGGERS_LATE", fault: "runs deferred triggers after the insert",
	edits: []edit{{watchedBranchFile, `return b.protect(ctx, conn, runTriggersSQL)`,
		`if mutant.On() {
			return b.protect(ctx, conn, "")
		}
		return b.protect(ctx, conn, runTriggersSQL)`}},
	tests: []test{schedule("RunsDeferredWorkBeforeCommit", "has not run before COMMIT")},
}, {
	name: "WATCHED_TRIGGERS_ONCE", fault: "lets a deferred trigger defer more work to COMMIT",
	edits: []edit{{watchedBranchFile, `if b.isLocal {`, `if mutant.On() {
			prelude = "SET CONSTRAINTS ALL IMMEDIATE; "
		}
		if b.isLocal {`}},
	tests: []test{schedule("RunsDeferredWorkBeforeCommit", "triggers that keep deferring")},
}, {
	name: "WATCHED_QUEUE_LATE", fault: "runs queued statements after the insert",
	edits: []edit{{"client/pgxtx/branch.go", `if err := b.flushQueue(ctx);`, `if mutant.On() {
		} else if err := b.flushQueue(ctx);`}},
	tests: []test{schedule("RunsDeferredWorkBeforeCommit", "has not run before COMMIT")},
}, {
	name: "WATCHED_READER_COMMITS", fault: "commits a reader before the writer has voted",
	edits: []edit{{"client/internal/branches/watcher.go", `return client.Review{`,
		`if mutant.On() && !b.HasWritten() {
			return client.Review{Finding: client.FoundReader}
		}
		return client.Review{`}},
	tests: []test{schedule("RefusesWriteSkewAtEachStep/between the votes", "found G2")},
}, {
	name: "WATCHED_ONLY_IF_SEVERAL", fault: "gives a transaction at one database no watcher",
	edits: []edit{{"client/finish.go", `if registered || t.`,
		`if registered || !mutant.On() && t.`}},
	tests: []test{schedule("OrdersReaderAtOneDatabase", "want no anomaly")},
}, {
	name: "WATCHED_ANY_PLAN", fault: "allows plans that decide before the confirmation",
	edits: []edit{{"client/client.go", `if s.global.isSerializable() {`,
		`if s.global.isSerializable() && !mutant.On() {`}},
	tests: []test{schedule("SurvivesLostWatcherAtEachStep/delegate", "found G2")},
}, {
	name: "WATCHED_VOTE_UNKNOWN", fault: "lets the coordinator resolve an unknown vote",
	edits: []edit{{"client/serializable.go", `failed.vote.Vote != txn.VoteNo {`,
		`failed.vote.Vote != txn.VoteNo {
			if mutant.On() {
				return nil
			}`}},
	tests: []test{schedule("RollsBackUnknownVote", "found G2")},
}, {
	name: "WATCHED_NEW_TIMELINE", fault: "accepts a primary that the coordinator did not know",
	edits: []edit{{"client/serializable.go", `checkIdentity(true)`, `checkIdentity(!mutant.On())`}},
	tests: []test{schedule("SurvivesLiveOldPrimary", "found G2")},
}, {
	name: "WATCHED_FOREIGN_BRANCH", fault: "commits a branch that another process has enlisted",
	edits: []edit{{"client/finish.go", `r.Complete = t.`, `r.Complete = !mutant.On() && t.`}},
	tests: []test{schedule("RefusesWhatItCannotCover", "has not received")},
}, {
	name: "WATCHED_CALL_SENT", fault: "carries a serializable transaction to a service",
	edits: []edit{{"client/lock_token.go", `isSerializable():`,
		`isSerializable() && !mutant.On():`}},
	tests: []test{schedule("RefusesWhatItCannotCover", "called services")},
}, {
	name: "WATCHED_ANY_BRANCH", fault: "accepts a branch without a watcher",
	edits: []edit{{"client/transaction.go", `&& o.Watched {`, `&& o.Watched && !mutant.On() {`},
		{"client/validation.go", `e.branch.(watchedBranch).SetValidation(`,
			`if mutant.On() && !hasWatcher(e.branch) {
				continue
			}
			e.branch.(watchedBranch).SetValidation(`}},
	tests: []test{schedule("RefusesWhatItCannotCover", "read-only resources")},
}}
