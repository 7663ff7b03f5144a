//go:build integration || soak

package clients

import (
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
)

// markersTexts: each client acts on its scanner's result. clients/testdata has the full list.
func markersTexts(c *trial, bank string) {
	commits := []string{"/*! COMMIT */", "DO 1; COMMIT", "SET autocommit = 1, autocommit = 0"}
	harmless := []string{"/*!99999 COMMIT */ DO 1", "SET autocommit = 0", "SET @autocommit = 1",
		"CREATE /*!32302 TEMPORARY */ TABLE " + newName() + " (n INT)"}
	if productOf(c.mysql[bank]) == "mariadb" {
		commits = append(commits, "SET STATEMENT sql_notes = 0 FOR DROP TABLE IF EXISTS absent",
			"CREATE TEMPORARY SEQUENCE "+newName())
		harmless = append(harmless, "/*!80000 COMMIT */ DO 1", "IF 0 THEN DO 1; ROLLBACK; END IF",
			"SET STATEMENT sql_notes = 0 FOR DO 1")
	} else {
		commits = append(commits, "/*!80000 COMMIT */")
		harmless = append(harmless, "/*M! COMMIT */ DO 1")
	}
	for _, text := range commits {
		o := c.attemptOnly(c.transferThen(sql(bank, text)))
		c.expect(o, text, rolledBack...)
		c.expectRollback(o)
	}
	for _, text := range harmless {
		c.openAccount()
		o := c.attemptOnly(c.transferThen(sql(bank, text)))
		c.expect(o, text, ok)
		c.expectCommit(o)
	}
}

// bulkImport runs statements that ignore their errors. In its texts, EMPTY and FILLED stand for
// new tables. FILLED has the row 9.
type bulkImport struct {
	name       string
	setUp      []string
	statements []string
	// isUndone is true if MariaDB undoes earlier statements.
	isUndone bool
	// rows is the sum of the ids in both tables after a commit.
	rows int
}

const (
	intoEmpty, intoFilled = "INSERT INTO EMPTY VALUES ", "INSERT INTO FILLED VALUES "
	withoutChecks         = "SET STATEMENT unique_checks = 0, foreign_key_checks = 0 FOR "
	// This statement fails unless the program sees unique_checks = 0.
	requireChecksOff = "SET @off = ~0 + @@unique_checks"
)

// listBulkImports returns imports for a session without checks. Each of them must commit whole.
func listBulkImports() []bulkImport {
	const empty, filled = intoEmpty, intoFilled
	partitions := []string{`ALTER TABLE FILLED PARTITION BY RANGE (id) (
		PARTITION a VALUES LESS THAN (10), PARTITION b VALUES LESS THAN MAXVALUE)`}
	trigger := func(event, rows string) []string {
		return []string{"CREATE TRIGGER FILLED AFTER " + event + " ON FILLED FOR EACH ROW " + rows}
	}
	return []bulkImport{
		// On a plain connection, MariaDB undoes earlier work at these errors.
		{"a duplicate", nil, []string{empty + "(1)", empty + "(1)", empty + "(2)"}, false, 12},
		{"a duplicate within a statement", nil, []string{empty + "(1), (1)"}, false, 9},
		{"a duplicate in the next table", nil, []string{empty + "(1)", filled + "(9)"}, false, 10},
		{"a NULL", nil, []string{empty + "(1)", empty + "(NULL)"}, false, 10},
		{"an empty partition", partitions, []string{filled + "(20)", filled + "(20)"}, false, 29},
		{"a trigger", trigger("INSERT", empty+"(NEW.id)"),
			[]string{filled + "(1)", filled + "(1)"}, false, 11},
		{"a procedure", []string{"CREATE PROCEDURE EMPTY() " + empty + "(1)"},
			[]string{"CALL EMPTY()", "CALL EMPTY()"}, false, 10},

		// On a plain connection, MariaDB undoes work without an error.
		{"INSERT IGNORE", nil,
			[]string{empty + "(1)", "INSERT IGNORE INTO EMPTY VALUES (1), (2)"}, false, 12},
		{"a handler", []string{"CREATE PROCEDURE EMPTY() BEGIN DECLARE CONTINUE HANDLER FOR " +
			"SQLEXCEPTION DO 0; " + empty + "(1); " + empty + "(1); END"},
			[]string{"CALL EMPTY()"}, false, 10},
		{"a trigger of an UPDATE", trigger("UPDATE", "INSERT IGNORE INTO EMPTY VALUES (1), (1)"),
			[]string{"UPDATE FILLED SET id = 8"}, false, 9},
		{"a function", []string{"CREATE FUNCTION EMPTY_row() RETURNS INT DETERMINISTIC BEGIN " +
			empty + "(1); RETURN 20; END"},
			slices.Repeat([]string{filled + "(EMPTY_row())"}, 2), false, 30},

		// These errors undo only their statement, although a table or partition is empty.
		{"a filled partition", partitions, []string{filled + "(1)", filled + "(1)"}, false, 10},
		{"an emptied table", nil,
			[]string{empty + "(1)", "DELETE FROM EMPTY", filled + "(9)"}, false, 9},
		{"a duplicate after a CALL", []string{"CREATE PROCEDURE FILLED() DO 0"},
			[]string{"CALL FILLED()", filled + "(9)"}, false, 9},
		{"sql_mode=ORACLE", nil, []string{"SET sql_mode = ORACLE", filled + "(1)", filled + "(1)",
			"SET sql_mode = DEFAULT"}, false, 10},
	}
}

// listSettingImports returns imports that turn MariaDB's checks off within the transaction.
func listSettingImports() []bulkImport {
	const one, two = withoutChecks + intoEmpty + "(1)", withoutChecks + intoEmpty + "(1), (1)"
	const off = "SET foreign_key_checks = 0, unique_checks = 0; "
	const on = "SET unique_checks = 1, foreign_key_checks = 1"
	const twiceEmpty = intoEmpty + "(1); " + intoEmpty + "(1); "
	const twiceFilled = intoFilled + "(1); " + intoFilled + "(1); "
	const call = "CALL EMPTY()"
	procedure := func(body string) []string {
		return []string{"CREATE PROCEDURE EMPTY() BEGIN " + off + body + "END"}
	}
	return []bulkImport{
		{"SET", nil, []string{"SET foreign_key_checks = 0, unique_checks = 0", intoEmpty + "(1)",
			intoEmpty + "(1)", "SET unique_checks = 1, foreign_key_checks = 1"}, false, 10},
		{"SET STATEMENT twice", nil, []string{one, one}, false, 10},
		{"SET STATEMENT", nil, []string{two}, true, 9},
		{"a rollback to a savepoint", nil,
			[]string{"SAVEPOINT s", two, "ROLLBACK TO s", intoEmpty + "(2)"}, true, 9},
		{"SET in its text", nil, []string{off + intoEmpty + "(1), (1); " + on, on}, true, 9},
		{"SET in the text of a filled table", nil,
			[]string{off + intoFilled + "(1); " + on, off + intoFilled + "(1); " + on, on},
			false, 10},
		{"SET in a text with two inserts", nil, []string{off + twiceFilled + on, on}, false, 10},
		{"SET in a text that fills a table", nil, []string{off + twiceEmpty + on, on}, true, 9},
		{"SET STATEMENT twice in a text", nil,
			[]string{one + "; " + withoutChecks + intoFilled + "(9)"}, true, 9},
		{"SET in two texts", nil, []string{off + intoEmpty + "(1); " + on,
			off + intoEmpty + "(2); " + intoFilled + "(9); " + on, on}, false, 12},
		{"SET in a text with ROW_COUNT()", nil,
			[]string{off + twiceEmpty + "DO ROW_COUNT()", on}, true, 9},
		{"SET before a text with ROW_COUNT()", nil, []string{off + "SET @n = 0",
			intoEmpty + "(1); DO ROW_COUNT(); " + intoEmpty + "(1)", on}, false, 10},
		{"SET within IF", nil, []string{"IF 1 THEN " + off + twiceEmpty + "END IF", on}, true, 9},
		{"SET in a procedure", procedure(twiceEmpty), []string{call, on}, true, 9},
		{"SET in a procedure of a filled table", procedure(twiceFilled), []string{call, on},
			false, 10},
		{"SET in an earlier procedure", procedure(""),
			[]string{call, intoEmpty + "(1)", intoEmpty + "(1)", on}, true, 9},
		{"SET in an earlier procedure, and a filled table", procedure(""),
			[]string{call, intoFilled + "(1)", intoFilled + "(1)", on}, false, 10},
		{"a procedure that succeeds", procedure(intoEmpty + "(1); " + on + "; "),
			[]string{call, intoFilled + "(9)"}, false, 10},
	}
}

// prepareImport creates the tables. It returns the steps, and a check of the tables.
func (c *trial) prepareImport(bank string, i bulkImport) (steps []step, expectRows func(int)) {
	names := strings.NewReplacer("EMPTY", newName(), "FILLED", newName())
	for _, text := range append([]string{"CREATE TABLE EMPTY (id INT PRIMARY KEY)",
		"CREATE TABLE FILLED (id INT PRIMARY KEY) SELECT 9 AS id"}, i.setUp...) {
		c.exec(bank, names.Replace(text))
	}
	for _, text := range i.statements {
		steps = append(steps, ignore(sql(bank, names.Replace(text))))
	}
	return steps, func(want int) {
		if got := c.number(bank, names.Replace(`SELECT sum(id) FROM
			(SELECT id FROM EMPTY UNION ALL SELECT id FROM FILLED) AS ids`)); got != want {
			c.errorf("after %s, the ids add up to %d, want %d", i.name, got, want)
		}
	}
}

const checksOff = "&sessionVariables=unique_checks=0,foreign_key_checks=0"

// importSkipsRows: an import without checks catches its errors. It commits whole, or fails.
func importSkipsRows(c *trial, bank string) {
	defer c.withMySQL(c.settings.Databases)
	imports := listBulkImports()
	if productOf(c.mysql[bank]) == "mariadb" {
		c.expectSettingImports(bank)
	} else {
		imports = imports[:2]
	}
	c.settings.Databases[bank] += checksOff
	for _, i := range imports {
		c.expectImport(bank, i)
	}
	c.openAccount()
	seesOwnValue := transaction(sql(bank, "DO 0"), sql(bank, requireChecksOff), sql(bank, "DO 0"))
	c.expect(c.attemptOnly(c.transferThen(), seesOwnValue, seesOwnValue.over(bank), seesOwnValue),
		"a check of the session's setting", ok)
}

// bulkMutex keeps a trial from seeing another trial's bulk inserts in the server's counter.
var bulkMutex sync.Mutex

func (c *trial) expectSettingImports(bank string) {
	bulkMutex.Lock()
	defer bulkMutex.Unlock()
	for _, i := range listSettingImports() {
		c.expectImport(bank, i)
	}
	// The error of the first statement has no earlier work to undo.
	steps, expectRows := c.prepareImport(bank, listSettingImports()[2])
	c.openAccount()
	c.expectCommit(c.attemptOnly(transaction(append(steps, c.debit, c.credit)...)))
	expectRows(9)
}

func (c *trial) expectImport(bank string, i bulkImport) {
	c.openAccount()
	steps, expectRows := c.prepareImport(bank, i)
	o := c.attemptOnly(c.transferThen(steps...))
	if i.isUndone {
		c.expect(o, "an import with "+i.name, rolledBack...)
		c.expectAdvice(o, "leave unique_checks on")
		expectRows(9)
	} else {
		c.expect(o, "an import with "+i.name, ok)
		c.expectCommit(o)
		expectRows(i.rows)
	}
}

// importWithoutMarkers is native-import for Go, which runs only in worlds with markers.
func importWithoutMarkers(c *trial, bank string) {
	m, user := c.mysql[bank], newName()
	c.must(m.Exec(c.t.Context(), append([]string{"CREATE USER " + user,
		"GRANT ALL ON " + bank + ".* TO " + user}, xabranch.ApplicationGrants(user)...)...))
	c.settings.Databases[bank] = formatJDBC(m, productOf(m), user, bank)
	importSkipsRows(c, bank)
	c.expectMarker(bank, false)
}

// importBeforeJoin: a framework's transaction is unchecked until the second database joins.
func importBeforeJoin(c *trial, bank string) {
	defer c.withMySQL(c.settings.Databases)
	c.settings.Databases[bank] += checksOff
	i := listBulkImports()[0]
	steps, expectRows := c.prepareImport(bank, i)
	own, other := c.debit, c.credit
	if bank == bankB {
		own, other = other, own
	}
	// The query makes an ORM flush the change.
	steps = slices.Concat([]step{own, sql(bank, "SELECT count(*) FROM acct")}, steps,
		[]step{join(other.At), other})
	o := c.attemptOnly(transaction(steps...).over(bank))
	c.expectCommit(o)
	expectRows(i.rows)
}

// listTextMutants need a delegate at MariaDB. The mutants of Go are in package mutants.
func listTextMutants() map[*language][]mutant {
	const imports, texts = "markers-import", "markers-texts"
	const commits, half = "/*! COMMIT */ ended with", "after a duplicate, the ids add up"
	const afterSet, undone = "after SET, the ids add up", "an import with SET STATEMENT ended with"
	const kept = "a check of the session's setting ended with"
	const inText, inCall = "a text that fills a table ended with", "in a procedure ended with"
	python, node, java := pythonMySQLMutant, nodeMutant, javaPooled
	return map[*language][]mutant{pythonClient: {
		python(imports, "_mysql/bulk", "sql.REQUIRE_CHECKS + ", "", half),
		python(imports, "_mysql/bulk", "|= not is_lone", "= False", afterSet),
		python(imports, "_mysql/bulk", "in sql.BULK_ERRORS", "in ()", undone),
		python(imports, "_mysql/bulk", "elif writes:", "elif False:", inText),
		python(imports, "_mysql/bulk", "(has_called and", "(False and", inCall),
		python(imports, "_mysql/bulk", "sql.RESTORE_CHECKS", `"DO 0"`, kept),
		python(texts, "_mysql/guard", "effect == sql.ENDS", "False", commits),
	}, typeScript: {
		node(imports, "mysql/bulk", "sql.REQUIRE_CHECKS + ", "", half),
		node(imports, "mysql/bulk", "||= !isLone", "= false", afterSet),
		node(imports, "mysql/bulk", "sql.BULK_ERRORS", "[]", undone),
		node(imports, "mysql/bulk", "writes > 0", "false", inText),
		node(imports, "mysql/bulk", "||= effect === sql.CALLS", "= false", inCall),
		node(texts, "mysql/branch", "effect === text.ENDS", "false", commits),
	}, javaLanguage: {
		java(imports, "BulkInserts", "MysqlSql.REQUIRE_CHECKS + ", "", half),
		java(imports, "BulkInserts", "|= !isLone", "= false", afterSet),
		java(imports, "BulkInserts", "check == null ||", "true ||", undone),
		java(imports, "BulkInserts", "GUARD : MysqlSql.CHECK_BULKS", "GUARD : null", inText),
		java(imports, "BulkInserts", "|= text.mayCall()", "= false", inCall),
		java(texts, "DelegateBranch", "text.effect == MysqlSql.ENDS", "false", commits),
	}}
}

func TestTextMutantsFit(t *testing.T) {
	for l, mutants := range listTextMutants() {
		dir := clientFolder(t, l)
		for _, m := range mutants {
			if _, _, err := m.apply(dir); err != nil {
				t.Errorf("%s, %s: %v", l.name, m.behaviour, err)
			}
		}
	}
}
