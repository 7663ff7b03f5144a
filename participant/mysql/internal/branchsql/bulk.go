package branchsql

// With unique_checks and foreign_key_checks off, MariaDB 10.6 and later fill an empty table or
// partition in bulk. The bulk insert lasts until a statement other than INSERT uses a table. An
// error within it undoes more than its own statement:
//
//	an error of InnoDB, such as a duplicate key     all work of the transaction
//	an error in [BadRows], such as a NULL           the statements since the bulk insert began
//
// The transaction, its XA state and its savepoints remain, and only an account with the privilege
// PROCESS could see the loss. But the table is empty again. So a client remembers the targets of
// its statements. After an error at MariaDB, it sends CHECK_NO_BULK. If that
// fails, CHECK_FILLED must succeed for each target, or the transaction must roll back.

const (
	catalogCharset = "CHARSET utf8mb3 COLLATE utf8mb3_general_ci"

	// A quote or backslash in a name makes the target unknown, so a name is safe in a literal.
	targetName = "(?:`[^`'\"\\\\.]+`|\"\\w+\"|[^\\s`'\"\\\\.(/]+)"
)

// The patterns and statements of the check. [BulkTexts] describes each of them.
const (
	BulkTarget = `(?:INSERT|LOAD)\b(?:[^(]*?\bINTO\b\s*(?:TABLE\b\s*)?(` + targetName + `(?:\.` +
		targetName + `)?)(?:\s*\(|\s+\w|\s*$))?`
	UnknownTarget   = `<unknown>`
	WritesNothing   = `(?:SET|SAVEPOINT)\b`
	OverridesChecks = `SET\s+STATEMENT\b.*\b(?:unique|foreign_key)_checks\b`

	// Unlike a SELECT or SET, this statement keeps FOUND_ROWS() and the result of COUNT_COMMITS.
	CheckNoBulk = `IF 0 /*M!100600 OR NOT (@@unique_checks OR @@foreign_key_checks) */ THEN ` +
		`SIGNAL SQLSTATE '22003' SET MYSQL_ERRNO = 1690; END IF`

	// An account without the privilege TRIGGER cannot read a trigger's body. The text has no empty
	// literal, because an sql_mode can turn that into NULL.
	CheckFilled = "BEGIN NOT ATOMIC DECLARE path, db, name VARCHAR(255) " + catalogCharset +
		" DEFAULT REPLACE(REPLACE('$1', '`', SPACE(0)), '\"', SPACE(0)); " +
		"DECLARE code LONGTEXT " + catalogCharset + "; " +
		"SET db = IF(LOCATE('.', path), SUBSTRING_INDEX(path, '.', 1), DATABASE()), " +
		"name = SUBSTRING_INDEX(path, '.', -1); " +
		"SET code = IF(name = '<unknown>', name, " +
		"(SELECT GROUP_CONCAT(IF(LENGTH(action_statement), action_statement, '<unknown>')) " +
		"FROM information_schema.triggers WHERE event_object_schema = db " +
		"AND event_object_table = name AND event_manipulation = 'INSERT')); " +
		"FOR t IN (SELECT table_name, COALESCE(subpartition_name, partition_name) AS part " +
		"FROM information_schema.partitions WHERE table_schema = db AND table_name = name " +
		"UNION ALL SELECT table_name, NULL FROM information_schema.tables " +
		"WHERE table_schema = db AND table_name = name AND table_type = 'VIEW' " +
		"UNION ALL SELECT table_name, NULL FROM information_schema.tables " +
		"WHERE code IS NOT NULL AND table_schema = db AND engine = 'InnoDB' " +
		"AND (LOCATE('<unknown>', code) OR LOCATE(table_name, code))) DO " +
		"EXECUTE IMMEDIATE CONCAT('IF (SELECT 1 FROM `', REPLACE(db, '`', '``'), '`.`', " +
		"REPLACE(t.table_name, '`', '``'), " +
		"IF(t.part IS NULL, '`', CONCAT('` PARTITION (`', REPLACE(t.part, '`', '``'), '`)')), " +
		"' LIMIT $2, 1) IS NULL THEN SIGNAL SQLSTATE ''22003'' SET MYSQL_ERRNO = 1690; END IF'); " +
		"END FOR; END"

	BulkUndone = "MariaDB may have undone earlier statements of the transaction, as it does " +
		"after an error while an empty table is filled with unique_checks and " +
		"foreign_key_checks off: leave unique_checks on"
)

// BadRows are errors that the server raises before InnoDB gets the row.
var BadRows = []uint16{1048, 1054, 1064, 1136, 1142, 1264, 1265, 1292, 1364, 1366, 1406, 4025}

// BulkErrors are the errors of a bulk insert that fails within the statement that began it. Any
// statement can begin one, through a trigger or a stored function.
var BulkErrors = []uint16{1030, 1180}

// BulkClasses returns the clients' sets of error numbers for the check after an error.
func BulkClasses() []Constant[[]uint16] {
	return []Constant[[]uint16]{
		{"BAD_ROWS", BadRows, "InnoDB has not seen the row, so only a bulk insert of an earlier " +
			"statement can be undone."},
		{"BULK_ERRORS", BulkErrors, "A trigger or stored function may have begun the bulk " +
			"insert, so UNKNOWN_TARGET needs the check too."},
	}
}

// BulkTexts returns the clients' patterns and statements for the check after an error.
func BulkTexts() []Constant[string] {
	return []Constant[string]{
		{"BULK_TARGET", BulkTarget, "Matches a statement that can begin or continue a bulk " +
			"insert. The group is its target. Without the group, and for a text with at least " +
			"the effect HIDES, the target is UNKNOWN_TARGET."},
		{"UNKNOWN_TARGET", UnknownTarget, "Stands for all tables of the current database."},
		{"WRITES_NOTHING", WritesNothing, "A transaction with only such statements has no work " +
			"that an error could undo."},
		{"OVERRIDES_CHECKS", OverridesChecks, "CHECK_NO_BULK proves nothing for this statement."},
		{"CHECK_NO_BULK", CheckNoBulk,
			"Fails with CHECK_FAILED if the session allows bulk inserts."},
		{"CHECK_FILLED", CheckFilled, "Takes a target, and the number of rows " +
			"written since the error. Fails with CHECK_FAILED if the table, one of its " +
			"partitions, or a table that its triggers name has no other rows."},
		{"BULK_UNDONE", BulkUndone, "Is the message after CHECK_FILLED has failed."},
	}
}
