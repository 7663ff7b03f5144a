package mutants

// sqltxTest is a subtest of the Go SDK at a MariaDB with markers.
func sqltxTest(promise, name, says string) []test {
	return []test{{promise, "TestDelegateAtMariaDB/" + name, says}}
}

const (
	delegateSession = "client/sqltx/maria_delegate.go"
	delegateBranch  = "internal/mysql/xabranch/delegate.go"
)

// ordinaryMutants break the rules by which the Go SDK decides with an ordinary MySQL transaction.
var ordinaryMutants = []mutant{{
	name: "GO_TRUSTS_PLAIN_COMMIT", fault: "votes Committed without a proof of the session",
	edits: []edit{{delegateBranch, `if err == nil {
		err = d.releaseLock(ctx)`, `if err == nil && !mutant.On() {
		err = d.releaseLock(ctx)`}},
	tests: append(sqltxTest("S1", "unproven", "want an AbortedError"),
		sqltxTest("S1", "refusal", "none of its changes remain")...),
}, {
	name: "GO_REFUSED_COMMIT_IS_UNKNOWN", fault: "leaves a COMMIT in doubt that was refused",
	edits: []edit{{delegateBranch, `== branchsql.ReadOnly {`,
		`== branchsql.ReadOnly && !mutant.On() {`}},
	tests: sqltxTest("L1", "switchover", "after a switchover before COMMIT"),
}, {
	name: "UNLOCK_NEEDS_WRITABLE", fault: "leaves a COMMIT in doubt that a switchover has awaited",
	edits: []edit{{"internal/mysql/xabranch/session.go",
		`func (b *Branch) releaseLock(ctx context.Context) error {`,
		`func (b *Branch) releaseLock(ctx context.Context) error {
	if mutant.On() {
		return exec(ctx, b.conn, b.fillSQL("SET @check = ~0 + (RELEASE_LOCK($1) <= @@read_only)"))
	}`}},
	tests: sqltxTest("L1", "switchover", "after a switchover before RELEASE_LOCK"),
}, {
	name: "GO_IGNORES_BULK_UNDO", fault: "commits after MariaDB has undone earlier statements",
	edits: []edit{{"internal/mysql/xabranch/bulk.go", `if check == "" ||`,
		`if mutant.On() || check == "" ||`}},
	tests: []test{{"S1", "TestNativeAtMariaDB/undone", "its work was undone"}},
}, {
	name: "GO_ROLLBACK_UNGUARDED", fault: "reports a rollback without a check of the guard",
	edits: []edit{{delegateSession, `if s.delegate != nil {
		_ = s.checkGuard`, `if s.delegate != nil && !mutant.On() {
		_ = s.checkGuard`}},
	tests: sqltxTest("S17", "disguised commit", "after DO 1, ending 0"),
}, {
	name: "GO_TRUSTS_TEXT", fault: "takes a lost guard for a rollback if the texts look harmless",
	edits: []edit{{delegateBranch, `return d.mayBeRolledBackByCall ||`,
		`return mutant.On() || d.mayBeRolledBackByCall ||`}},
	tests: sqltxTest("S17", "disguised commit", "the commit was not reported"),
}, {
	name: "GO_CALL_NEEDS_SAVEPOINT", fault: "refuses a CALL after a read of an Aria table",
	edits: []edit{{"internal/mysql/xabranch/calls.go", `Number(err) != branchsql.NoSavepoints {`,
		`(Number(err) != branchsql.NoSavepoints || mutant.On()) {`}},
	tests: sqltxTest("S17", "Aria", "support SAVEPOINT"),
}, {
	name: "GO_LOST_MARKER_COMMIT_IS_NO", fault: "votes No after the response to COMMIT was lost",
	edits: []edit{{delegateBranch, `return Verdict{Err: err, SQLState: SQLState(err),`,
		`if mutant.On() {
			return Verdict{Vote: txn.VoteNo, Err: err}
		}
		return Verdict{Err: err, SQLState: SQLState(err),`}},
	tests: sqltxTest("S1", "unproven", "none of its changes remain"),
}, {
	name: "GO_COMMITS_WITHOUT_MARKER", fault: "commits although the marker's INSERT has failed",
	edits: []edit{{delegateBranch, `at, decision); err != nil {`,
		`at, decision); err != nil && (!mutant.On() || Number(err) != numDuplicate) {`}},
	tests: sqltxTest("S1", "no marker", "want a conflict"),
}, {
	name: "GO_MARKER_ROWS_IGNORED", fault: "commits although the marker's INSERT wrote no row",
	edits: []edit{{delegateBranch, `n != 1 {`, `n != 1 && !mutant.On() {`}},
	tests: sqltxTest("S1", "no marker", "the marker has no row"),
}, {
	name: "GO_MARKER_ANYWHERE", fault: "commits the marker at another database than the grant's",
	edits: []edit{{delegateBranch, `at.Identity != d.evidence.Identity {`,
		`at.Identity != d.evidence.Identity && !mutant.On() {`}},
	tests: sqltxTest("S1", "no marker", "the grant is for another database"),
}, {
	name: "GO_DELEGATE_WITHOUT_ROW", fault: "omits the row by which a restore is noticed",
	edits: []edit{{delegateBranch, `v := d.writeRow(ctx, o)`,
		`v := Verdict{Vote: txn.VoteYes,
		Evidence: txn.Evidence{Identity: d.place.Identity, Position: d.place.Position}}
	if !mutant.On() {
		v = d.writeRow(ctx, o)
	}`}},
	tests: sqltxTest("S5", "transfers", "sent INSERT INTO gavel.branch 0 times"),
}, {
	name: "GO_MARKER_BLOCKS_BACKUP_LOCK", fault: "lets the insert of a marker block all writes",
	edits: []edit{{delegateBranch, `return rowwatch.Run(ctx,`, `if mutant.On() {
		ctx = rowwatch.NewContext(ctx,
			func(c context.Context, f func(context.Context) error) error { return f(c) })
	}
	return rowwatch.Run(ctx,`}},
	tests: sqltxTest("S4", "pending backup", "want a deadlock"),
}, {
	name: "GO_KEEPS_LATE_DELEGATE", fault: "reuses a connection that the adapter may kill",
	edits: []edit{{delegateBranch, `> lateCommit {`, `> lateCommit && !mutant.On() {`}},
	tests: sqltxTest("S4", "late", "the pool has kept"),
}, {
	name: "GO_DELEGATE_UNGUARDED", fault: "commits the rest of a delegate that has ended",
	edits: []edit{{delegateSession, `case isOpen:`, `case isOpen || mutant.On():`}},
	tests: append(sqltxTest("S1", "hidden commit", "has voted after a hidden commit"),
		sqltxTest("S1", "hidden deadlock", "want a conflict")...),
}, {
	name: "GO_GUARD_AFTER_PREPARE", fault: "prepares the other branches before the guard's check",
	edits: []edit{{delegateSession, `if s == nil || r.Finding`,
		`if mutant.On() || s == nil || r.Finding`}},
	tests: sqltxTest("S1", "hidden commit", "has voted after a hidden commit"),
}, {
	name: "GO_HIDDEN_COMMIT_IS_ROLLBACK", fault: "reports a rollback after a procedure's COMMIT",
	edits: []edit{{"client/grant.go", `if !ok || !b.MayHaveCommitted() {`,
		`if !ok || !b.MayHaveCommitted() || mutant.On() {`}},
	tests: sqltxTest("S17", "hidden commit", "the hidden commit was not reported"),
}, {
	name: "GO_AUTOCOMMIT_UNNOTICED", fault: "reports a rollback after a procedure's SET autocommit",
	edits: []edit{{"internal/mysql/xabranch/calls.go", `counters += name + count`,
		`if name != "Com_set_option" || !mutant.On() {
			counters += name + count
		}`}},
	tests: sqltxTest("S17", "hidden commit", "CALL switches(), ending 0"),
}, {
	name: "GO_RUNS_WITH_AUTOCOMMIT", fault: "runs statements after a procedure's autocommit",
	edits: []edit{{"internal/mysql/xabranch/calls.go", `autocommit != 0 {`,
		`autocommit != 0 && !mutant.On() {`}},
	tests: sqltxTest("S17", "hidden commit", "has run with autocommit on"),
}, {
	name: "GO_DELEGATE_RUNS_DDL", fault: "lets a statement commit a part of a delegate",
	edits: []edit{{delegateSession, `case ends:`, `case ends && !mutant.On():`}},
	tests: sqltxTest("S1", "statements", "was not refused"),
}, {
	name: "GO_DELEGATE_UNNAMED", fault: "hides a delegate from deadlock detection until its commit",
	edits: []edit{{"client/grant.go", `if !isDue ||`, `if !isDue || mutant.On() ||`}},
	tests: sqltxTest("S4", "across databases", "want one that gives way"),
}, {
	name: "GO_ASSUMES_GRANT", fault: "names a delegate to a coordinator that cannot grant",
	edits: []edit{{delegateSession, `if g.MayDelegate || s.readOnly {`,
		`if g.MayDelegate || s.readOnly || mutant.On() {`}},
	tests: sqltxTest("S1", "cannot grant", "want a conflict"),
}, {
	name: "GO_LONE_DELEGATE_SURVIVES", fault: "leaves the locks of a cancelled statement's session",
	edits: []edit{{"client/sqltx/kill.go", `if s.delegate != nil &&`,
		`if s.delegate != nil && !mutant.On() &&`}},
	tests: sqltxTest("S4", "kill", "the row is free"),
}}
