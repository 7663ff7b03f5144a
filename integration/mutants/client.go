package mutants

// clientMutants are the mutants of the SDK.
var clientMutants = []mutant{{
	name: "ENDED_BRANCH_REOPENED", fault: "runs statements outside of any transaction",
	edits: []edit{{"client/internal/branches/branch.go", `known := b.mu.failure != nil &&`,
		`known := !mutant.On() && b.mu.failure != nil &&`}},
	tests: []test{{"S1", "TestEndedBranchTakesNoStatementAfterRollback",
		"the next statement: <nil>"}},
}, {
	name: "LEASE_COUNTED_LATE", fault: "counts the lease of a lock from the arrival of the answer",
	edits: []edit{
		{"client/lock_lease.go", `leaseEnd: sent.Add(grant.Left)}`,
			`leaseEnd: lateOr(sent).Add(grant.Left)}`},
		{"client/lock_lease.go", `var errLeaseExpired =`,
			`func lateOr(sent time.Time) time.Time {
	if mutant.On() {
		return time.Now()
	}
	return sent
}

var errLeaseExpired =`},
	},
	tests: []test{{"S9", "TestLockIsLostHereFirst",
		"the coordinator has taken the lock away before"}},
}, {
	name: "ANY_SESSION_ENDS", fault: "ends a session of MariaDB by its number alone",
	edits: []edit{{"client/sqltx/kill.go", `sessions[0] != uint64(s.seat.Session) {`,
		`sessions[0] != uint64(s.seat.Session) && !mutant.On() {`}},
	tests: []test{{"S4", "TestOnlyTheSessionOfTheBranchIsEnded", "of another branch was ended"}},
}, {
	name:  "GO_COMMITS_UNRELEASED",
	fault: "takes the outcome for the permission to commit an attached branch",
	edits: []edit{{"client/attached.go",
		`&& b.Released`,
		`&& (b.Released || mutant.On())`}},
	tests: []test{{"S6", "TestClientDetachesWithoutRelease/no release",
		"sent XA COMMIT 1 times"}},
}, {
	name:  "GO_ROLLS_BACK_IN_DOUBT",
	fault: "rolls an attached branch back without an outcome",
	edits: []edit{{"client/attached.go",
		`r.Outcome != txn.OutcomeRolledBack {`,
		`r.Outcome != txn.OutcomeRolledBack && !mutant.On() {`}},
	tests: []test{{"S1", "TestServiceDetachesWithoutAnOutcome", "the databases may disagree"}},
}, {
	name:  "GO_TRUSTS_UNKNOWN_XID",
	fault: "ignores an error of its own XA COMMIT",
	edits: []edit{{"internal/mysql/xabranch/commit.go",
		`verb+xidLiteral(b.name)); err != nil {`,
		`verb+xidLiteral(b.name)); err != nil && !mutant.On() {`}},
	tests: []test{{"S17", "TestUnknownXIDProvesNoCommit", "the pool has kept the connection"}},
}, {
	name:  "GO_NO_IDLE_LIMIT",
	fault: "lets a paused client keep its attached branch",
	edits: []edit{{"internal/mysql/xabranch/session.go",
		`if timeout > 0 {`,
		`if timeout > 0 && !mutant.On() {`}},
	tests: []test{{"S4", "TestPausedClientLosesItsBranchWithoutKill", "the idle limit is"}},
}, {
	name:  "GO_KEEPS_BLOCKED_POOL",
	fault: "keeps attached branches although their transactions wait for the pool",
	edits: []edit{{"client/internal/xa/parking.go",
		`&& p.holdsAll(pool.Stats()) {`,
		`&& p.holdsAll(pool.Stats()) && !mutant.On() {`}},
	tests: []test{{"S4", "TestParkedBranchesYieldOnlyToABlockedPool", "deadlock: 0 yielded"}},
}, {
	name:  "GO_ONE_PHASE_WITH_BINLOG",
	fault: "commits in one phase at a MariaDB with a binary log",
	edits: []edit{{"internal/mysql/xabranch/commit.go",
		`|| !b.place.BinaryLog`,
		`|| !b.place.BinaryLog || mutant.On()`}},
	tests: []test{{"S5", "TestNativeAtMariaDBWithBinaryLog/phases", "sent ONE PHASE 1 times"}},
}, {
	name:  "GO_CONTINUES_AFTER_ROLLBACK",
	fault: "continues after a timeout that has rolled the transaction back",
	edits: []edit{{"internal/mysql/xabranch/branch.go",
		`Number(probeErr) == numInTransaction {`,
		`Number(probeErr) == numInTransaction || mutant.On() {`}},
	tests: []test{{"S17", "TestNativeAtMariaDBWithBinaryLog/ordinary timeout", "want a conflict"}},
}, {
	name:  "GO_ORDINARY_UNGUARDED",
	fault: "commits the rest of an ordinary transaction that has ended",
	edits: []edit{{"internal/mysql/xabranch/commit.go",
		`b.conn, end); err != nil {`,
		`b.conn, end); err != nil && !mutant.On() {`}},
	tests: []test{{"S1", "TestOrdinaryTransactionNoticesHiddenRollback", "half of the work"}},
}, {
	name:  "GO_ORDINARY_RUNS_DDL",
	fault: "lets a statement commit a part of an ordinary transaction",
	edits: []edit{{"client/sqltx/maria.go",
		`xabranch.MayEnd(text) {`,
		`xabranch.MayEnd(text) && !mutant.On() {`}},
	tests: []test{{"S1", "TestNativeAtMariaDB/ordinary caught", "was not refused"}},
}, {
	name:  "GO_LOST_COMMIT_IS_ROLLBACK",
	fault: "reports a rollback after the response to ONE PHASE was lost",
	edits: []edit{{"internal/mysql/xabranch/commit.go",
		`case Unsent(err),`,
		`case mutant.On(), Unsent(err),`}},
	tests: []test{{"S17", "TestNativeAtMariaDB/phases", "after a lost response"}},
}, {
	name: "DELEGATE_DECIDES_FIRST", fault: "commits the delegate's branch while the others prepare",
	edits: []edit{
		{"client/delegate.go", `runParallel(voters, func(v *voter) {`,
			`first := mutant.On()
	if first {
		d.commitWithMarker(callCtx, begun.ID, nil)
	}
	runParallel(voters, func(v *voter) {`},
		{"client/delegate.go", `d.commitWithMarker(callCtx, begun.ID, others)`,
			`if !first {
		d.commitWithMarker(callCtx, begun.ID, others)
	}`},
	},
	tests: []test{{"S3", "TestTheDelegateDecidesLast", "has not voted"}},
}, {
	name:  "FAILED_CALL_FORGOTTEN",
	fault: "lets a transaction commit although a call within it failed",
	edits: []edit{{"client/call.go", `if t.mu.failure == nil {`,
		`if t.mu.failure == nil && !mutant.On() {`}},
	tests: []test{{"S1", "TestASwallowedFailedCallRollsBack/a failure", "error <nil>"}},
}, {
	name: "CALL_UNDER_WAY", fault: "lets one commit while a call within it has not ended",
	edits: []edit{{"client/transaction.go", `if t.mu.pendingCalls > 0 {`,
		`if t.mu.pendingCalls > 0 && !mutant.On() {`}},
	tests: []test{{"S3", "TestACallUnderWayRollsBack", "error <nil>"}},
}, {
	name: "NO_TRAILER_IS_YES", fault: "takes a call without votes for one that did nothing",
	edits: []edit{{"client/internal/callfields/answer.go", `case len(a.Votes) == 0:`,
		`case len(a.Votes) == 0 && mutant.On():
		return nil, nil
	case len(a.Votes) == 0:`}},
	tests: []test{{"S3", "TestAFailedCallRollsBack/the service has no interceptor and no database",
		"error <nil>"}},
}, {
	name: "HIDDEN_ERROR_IS_YES", fault: "sends the votes of a part that has failed without a No",
	edits: []edit{{"client/internal/callfields/answer.go", `if failed != nil && !no {`,
		`if failed != nil && !no && !mutant.On() {`}},
	tests: []test{{"S3", "TestAFailedCallRollsBack/an error is called a success", "error <nil>"}},
}, {
	name: "STATUS_PRESUMED", fault: "answers 200 for a handler that has written nothing yet",
	edits: []edit{{"client/httptx/response_buffer.go",
		`a.state, a.code, a.outcome = stateDeferred, 0, nil`,
		`a.state, a.code, a.outcome = stateDeferred, 0, nil
	if mutant.On() {
		a.WriteHeader(http.StatusOK)
	}`}},
	tests: []test{{"S3", "TestAStatusThatIsWrittenLater/by a framework, an error", "error <nil>"}},
}, {
	name:  "RETURNED_ERROR_IS_YES",
	fault: "votes for the work of a web handler that has returned an error",
	edits: []edit{{"client/httptx/server.go", `if handlerErr != nil {`,
		`if handlerErr != nil && !mutant.On() {`}},
	tests: []test{{"S3", "TestReturnedErrorRollsBack/the framework says nothing", "error <nil>"}},
}, {
	name:  "OUTCOME_UNREAD",
	fault: "takes every call of gRPC and Connect for a success that has the status 200",
	edits: []edit{{"client/httptx/outcome.go", `if status := fieldOf(`,
		`if mutant.On() {
		return nil
	}
	if status := fieldOf(`}},
	tests: []test{{"S3", "httptx.TestConnect/gRPC-Web one refused", "error <nil>"}},
}, {
	name:  "VOTES_COPIED",
	fault: "sends the votes home that a handler has copied from another answer",
	edits: []edit{{"client/httptx/response_buffer.go", `delete(a.Header(), votesKey)`,
		`if mutant.On() {
		return
	}
	delete(a.Header(), votesKey)`}},
	tests: []test{{"S3", "TestARefusalThatIsHidden/a panic behind them", "error <nil>"}},
}, {
	name: "LATER_HANDLER_IS_YES", fault: "votes for a handler that has not run yet",
	edits: []edit{{"client/httptx/server.go", `&& !isFromNetHTTP(r) {`,
		`&& !isFromNetHTTP(r) && !mutant.On() {`}},
	tests: []test{{"S3", "TestAnAdaptorOfAnotherServer/it is called later on", "error <nil>"}},
}, {
	name:  "UNANSWERED_IS_UNDONE",
	fault: "takes a change whose answer was lost for one that was not made",
	edits: []edit{{"client/remote/mutation.go", `unanswered = true`, `unanswered = !mutant.On()`}},
	tests: []test{{"S17", "TestUnansweredChangeIsUnconfirmed", "unconfirmed is false"}},
}, {
	name:  "TIMEOUT_MEANS_ABORTED",
	fault: "tells an application that an unanswered commit was rolled back",
	edits: []edit{{"client/outcome.go",
		`result), err
		}
		if err := c.waitToRetry(ctx, callCtx, try, result, err); err != nil {`,
		`result), err
		}
		if err := c.waitToRetry(ctx, callCtx, try, result, err); err != nil {
			if mutant.On() {
				return txn.Result{ID: r.ID, Outcome: txn.OutcomeRolledBack}, nil
			}`}},
	tests: []test{{"S17", "TestInDoubt", "want ErrInDoubt"}},
}, {
	name:  "CLIENT_ROLLS_BACK_AFTER_COMMIT_SENT",
	fault: "finishes prepared branches from the application after Commit was sent",
	edits: []edit{{"client/finish.go",
		`result, err := t.requestDecision(ctx, r)
	if err != nil {`,
		`result, err := t.requestDecision(ctx, r)
	if err != nil && mutant.On() {
		_, writers := splitReadersWriters(voters)
		runParallel(writers, func(v *voter) { v.branch.Finish(ctx, false) })
	}
	if err != nil {`}},
	tests: []test{{"S17", "TestInDoubt", "client truth"}},
}, {
	name: "GO_ALLOWS_BULK", fault: "leaves unique_checks off, so an error undoes earlier work",
	edits: []edit{{"internal/mysql/xabranch/bulk.go", `if !b.bulk.needsOverride ||`,
		`if mutant.On() || !b.bulk.needsOverride ||`}},
	tests: []test{{"S1", "TestNativeAtMariaDB/import", "without its first statement"}},
}}
