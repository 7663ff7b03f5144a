package branchsql

// With unique_checks and foreign_key_checks off, MariaDB 10.6 and later fill an empty table or
// partition in bulk. An error then undoes more than its own statement, even if no error reaches the
// client, as with INSERT IGNORE:
//
//	an error of InnoDB, such as a duplicate key     all work of the transaction
//	a bad value, such as a NULL                     the statements since the bulk insert began
//
// The transaction, its XA state and its savepoints remain. Only an account with the privilege
// PROCESS could see the loss afterwards. ROLLBACK TO fails if work before its savepoint is gone,
// but otherwise it destroys the later work. So a branch prevents the bulk insert. unique_checks = 0
// is only a hint, and the branch overrides it:
//
//	begin                    REQUIRE_CHECKS precedes XA START or SET_GUARD; after CHECK_FAILED,
//	                         OVERRIDE_CHECKS and the statement again
//	a text with SETS_CHECKS  RESTORE_CHECKS if overridden, the text, and OVERRIDE_CHECKS before
//	                         the next text; neither for a lone SET STATEMENT
//	the same, if exactly one SET_BULK_GUARD, the text, and CHECK_BULK_GUARD after BULK_ERRORS
//	statement MAY_WRITE
//	end                      RESTORE_CHECKS if overridden
//
// OVERRIDE_CHECKS precedes COUNT_COMMITS, and the other statements follow CHECK_CALL_GUARD, so no
// SET counts as a procedure's SET. A bulk insert remains possible if a procedure turns the checks
// off, or if one text or batch turns them off and has several inserts.

// The patterns and statements that prevent a bulk insert. [BulkTexts] describes each of them.
const (
	SetsChecks       = `\s*SET\b.*\bunique_checks\b`
	SetsForStatement = `\s*SET\s+STATEMENT\b`
	MayWrite         = `\s*(?:[^\sS]|S[^E]|SE[^T]|SET\s+STATEMENT\b|.*\()`
	ReadsRowCount    = `.*\bROW_COUNT\b`

	// The overflow is an error in every sql_mode. The prefix does not count as a SET.
	RequireChecks = `/*M!100600 SET STATEMENT ` +
		`unique_checks = ~0 + (NOT @@unique_checks) > 0 FOR */ `
	OverrideChecks = `SET @gavel_unique_checks = @@unique_checks, unique_checks = 1`
	// The variable is NULL after a reconnect.
	RestoreChecks = `SET unique_checks = (@gavel_unique_checks IS NOT FALSE AND @@unique_checks)`

	SetBulkGuard   = `SAVEPOINT gavel_bulk`
	CheckBulkGuard = `ROLLBACK TO SAVEPOINT gavel_bulk`

	BulkUndone = "MariaDB has undone earlier statements of the transaction, as it does " +
		"after an error while an empty table is filled with unique_checks and " +
		"foreign_key_checks off: leave unique_checks on"
)

// BulkErrors are the errors of a duplicate key within the statement that began a bulk insert.
var BulkErrors = []uint16{1030, DuplicateKey, 1180}

// BulkTexts returns the clients' patterns and statements that prevent a bulk insert.
func BulkTexts() []Constant[string] {
	return []Constant[string]{
		{"SETS_CHECKS", SetsChecks, "Matches a statement that may read or change the setting."},
		{"SETS_FOR_STATEMENT", SetsForStatement, "The setting ends with the statement."},
		{"MAY_WRITE", MayWrite, "Matches each statement but a SET without function calls."},
		{"READS_ROW_COUNT", ReadsRowCount,
			"The client sends nothing before this statement, so the count stays."},
		{"REQUIRE_CHECKS", RequireChecks, "Makes the statement after it fail with CHECK_FAILED " +
			"if MariaDB's unique_checks is off. Nothing has changed then."},
		{"OVERRIDE_CHECKS", OverrideChecks, "Saves the program's setting, and turns it on."},
		{"RESTORE_CHECKS", RestoreChecks, "Undoes OVERRIDE_CHECKS."},
		{"SET_BULK_GUARD", SetBulkGuard,
			"Ends an earlier bulk insert. It may fail with NO_SAVEPOINTS."},
		{"CHECK_BULK_GUARD", CheckBulkGuard, "Fails if work before SET_BULK_GUARD is undone. " +
			"Only one write may lie between the two, and it must have failed."},
		{"BULK_UNDONE", BulkUndone, "Is the message after CHECK_BULK_GUARD has failed."},
	}
}
