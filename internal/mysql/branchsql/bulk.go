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
//	the same, if several do  SET_BULK_GUARD, COUNT_BULKS, the text, and CHECK_BULKS after
//	                         BULK_ERRORS
//	a CALL, or a later text  CHECK_CALL_BULKS after BULK_ERRORS
//	end                      RESTORE_CHECKS if overridden
//
// OVERRIDE_CHECKS precedes COUNT_COMMITS, and the other statements follow CHECK_CALL_GUARD, so no
// SET counts as a procedure's SET.
//
// The last two rows rely on the counter Innodb_bulk_operations, which exists since 10.6.19, 10.11.9
// and 11.4.3. An unchanged counter proves that no bulk insert has begun. COUNT_ENDS and
// COUNT_COMMITS save the counter, so a CALL needs no further statement. The counter includes other
// sessions. So CHECK_CALL_BULKS also requires both checks to be off, and a restore of a dump does
// not fail ordinary procedures. A bulk insert continues across texts and counts only once, so
// SET_BULK_GUARD must end it before a text that COUNT_BULKS precedes.

// The patterns and statements that prevent a bulk insert. [BulkTexts] describes each of them.
const (
	SetsChecks = `\s*(?:SET|IF|ELSE|ELSEIF|CASE|WHEN|WHILE|FOR|LOOP|REPEAT)\b` +
		`.*\bunique_checks\b`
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

	bulkCount = `(SELECT variable_value + 0 FROM information_schema.global_status ` +
		`WHERE variable_name = 'INNODB_BULK_OPERATIONS')`
	// saveBulks ends the condition of a SHOW STATUS. It adds no row.
	saveBulks = ` /*M! OR Variable_name = 'Innodb_bulk_operations' ` +
		`AND (@gavel_bulks := Value + 0) < 0 */`
	CountBulks = `DO @gavel_bulks := ` + bulkCount
	CheckBulks = `IF ` + bulkCount + ` > @gavel_bulks THEN SIGNAL SQLSTATE '45000' ` +
		`SET MESSAGE_TEXT = 'a bulk insert has begun'; END IF`
	// With a check on, the statement opens no table, so SHOW WARNINGS still has the last error.
	CheckCallBulks = `IF NOT (@@unique_checks OR @@foreign_key_checks) THEN ` + CheckBulks +
		`; END IF`

	BulkUndone = "MariaDB may have undone earlier statements of the transaction, as it does " +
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
			"The client sends nothing before a text that starts so, and the count stays."},
		{"REQUIRE_CHECKS", RequireChecks, "Makes the statement after it fail with CHECK_FAILED " +
			"if MariaDB's unique_checks is off. Nothing has changed then."},
		{"OVERRIDE_CHECKS", OverrideChecks, "Saves the program's setting, and turns it on."},
		{"RESTORE_CHECKS", RestoreChecks, "Undoes OVERRIDE_CHECKS."},
		{"SET_BULK_GUARD", SetBulkGuard,
			"Ends an earlier bulk insert. It may fail with NO_SAVEPOINTS."},
		{"CHECK_BULK_GUARD", CheckBulkGuard, "Fails if work before SET_BULK_GUARD is undone. " +
			"Only one write may lie between the two, and it must have failed."},
		{"COUNT_BULKS", CountBulks, "Saves the server's number of bulk inserts."},
		{"CHECK_BULKS", CheckBulks, "Fails if any session has begun a bulk insert since " +
			"COUNT_BULKS, COUNT_ENDS or COUNT_COMMITS."},
		{"CHECK_CALL_BULKS", CheckCallBulks, "Is CHECK_BULKS if the session's checks are off."},
		{"BULK_UNDONE", BulkUndone, "Is the message after one of the three checks has failed."},
	}
}
