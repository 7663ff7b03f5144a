package mutants

// helperMutants break the rules by which the SDK keeps the helpers of a branch apart.
var helperMutants = []mutant{{
	name:  "GO_LEAKS_LOCAL_SETTING",
	fault: "lets a local setting outlive its Tx",
	edits: []edit{{"internal/postgres/pglocal/settings.go",
		`if err != nil || c.Sender.Loan == nil {`,
		`if err != nil || c.Sender.Loan == nil || mutant.On() {`}},
	tests: []test{
		{"S4", "TestLocalSettingsEndWithTheirTx/row security", `u => 1: got "3"`},
		{"S4", "TestLocalSettingEndsWithItsInnerTransaction", `the tenant is "a"`},
	},
}, {
	name:  "GO_KEEPS_FIRST_TENANT",
	fault: "lets a call use a connection that PrepareConn has set up for another tenant",
	edits: []edit{{"client/pgxtx/prepare_conn.go", `if !reflect.DeepEqual(value, ctx.Value(key)) {`,
		`if !reflect.DeepEqual(value, ctx.Value(key)) && !mutant.On() {`}},
	tests: []test{
		{"S4", "TestCallWithAnotherTenantIsRefused", "want a refusal of the other tenant"},
	},
}, {
	name:  "GO_KEEPS_UNDONE_SETTING",
	fault: "keeps a session-wide value after ROLLBACK TO",
	edits: []edit{{"internal/postgres/pglocal/senders.go", `past.undo(name, value)`,
		`if !mutant.On() {
		past.undo(name, value)
	}`}},
	tests: []test{
		{"S4", "TestLocalSettingsEndWithTheirTx/savepoint undoes a session value", `got "2"`},
	},
}, {
	name:  "GO_TRIGGERS_LOSE_SETTINGS",
	fault: "runs deferred triggers with the outer settings",
	edits: []edit{{"internal/postgres/pglocal/settings.go",
		`return s.switchTo(ctx, conn, s.latest,`,
		`if mutant.On() {
		return nil
	}
	return s.switchTo(ctx, conn, s.latest,`}},
	tests: []test{
		{"S4", "TestLocalSettingsEndWithTheirTx/deferred trigger", "trigger has lost its settings"},
		{"S4", "TestLocalSettingsEndWithTheirTx/watched trigger", "trigger has lost its settings"},
	},
}, {
	name:  "GO_MISSES_SETTING_OF_FUNCTION",
	fault: "ignores the effects of stored functions",
	edits: []edit{{"internal/postgres/pglocal/catalog.go", `len(code.effects) == 0 {`,
		`len(code.effects) == 0 || mutant.On() {`}},
	tests: []test{
		{"S4", "TestLocalSettingsEndWithTheirTx/function", `got "2"`},
	},
}, {
	name:  "GO_SHARES_HELD_CONNECTION",
	fault: "lets a held Conn change the settings of other code",
	edits: []edit{{"client/sqltx/open.go", `if !c.isHeld {`,
		`if !c.isHeld || mutant.On() {`}},
	tests: []test{
		{"S4", "TestEachMethodOfAConnStartsAHelper", `got "1"`},
	},
}, {
	name:  "GO_KEEPS_STAGED_ROWS",
	fault: "ignores ON COMMIT at the end of a Tx",
	edits: []edit{{"internal/postgres/pglocal/objects.go", `return len(tx.cleanup) > 0`,
		`return len(tx.cleanup) > 0 && !mutant.On()`}},
	tests: []test{
		{"S4", "TestObjectsEndWithTheirTx/ON COMMIT DROP", `got "30"`},
	},
}, {
	name:  "GO_HELPERS_IGNORE_LOCKS",
	fault: "lets concurrent helpers lock the same row",
	edits: []edit{{"client/internal/turns/turns.go", `if needs(h.Turn) {`,
		`if needs(h.Turn) && !mutant.On() {`}},
	tests: []test{
		{"S4", "TestConcurrentNestedBlocksKeepTheirLocks/PostgreSQL", "want 100 and 70"},
		{"S4", "TestConcurrentInnerTransactionsKeepTheirLocks", "want 70 and 100"},
	},
}, {
	name:  "GO_FUNCTION_PASSES_CLAIM",
	fault: "lets a function change the rows that another helper has changed",
	edits: []edit{{"client/internal/helpers/turns.go", `part.hidesTable)`,
		`part.hidesTable) && !mutant.On()`}},
	tests: []test{
		{"S4", "TestChangesOfFunctionsTakeTurns", `got "102"`},
	},
}, {
	name:  "GO_REPEATS_LOCK_ATTEMPT",
	fault: "gives a job or a lock to two open helpers of one goroutine",
	edits: []edit{{"client/internal/turns/turns.go", `h.Kind == LockedKey) &&`,
		`h.Kind == LockedKey) && !mutant.On() &&`}},
	tests: []test{
		{"S4", "TestObjectsEndWithTheirTx/job of an open Tx", `want "would get the locks"`},
	},
}, {
	name:  "GO_UNDOES_OTHER_WORK",
	fault: "commits after a Tx's rollback has undone the work of others",
	edits: []edit{{"client/internal/helpers/savepoints.go", `case worker == t:`,
		`case worker == t || mutant.On():`}},
	tests: []test{
		{"S4", "TestTxIsASavepoint/PostgreSQL/rolled back around work of others",
			"want an AbortedError"},
	},
}, {
	name:  "GO_COMMITS_AFTER_CONSEQUENT_ERROR",
	fault: "commits without a statement that another's error has failed",
	edits: []edit{{"client/internal/helpers/statement.go", `if s.failure.hasVictim {`,
		`if s.failure.hasVictim && !mutant.On() {`}},
	tests: []test{
		{"S4", "TestConsequentErrorPreventsCommit", "want an AbortedError"},
	},
}}
