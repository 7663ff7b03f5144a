//go:build integration || soak

package clients

import (
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/participant/mysql/xabranch"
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

func listBulkImports() []bulkImport {
	const empty, filled = "INSERT INTO EMPTY VALUES ", "INSERT INTO FILLED VALUES "
	return []bulkImport{
		{"a duplicate", nil, []string{empty + "(1)", empty + "(1)", empty + "(2)"}, true, 12},
		{"a duplicate within a statement", nil, []string{empty + "(1), (1)"}, true, 9},
		{"a duplicate in the next table", nil, []string{empty + "(1)", filled + "(9)"}, true, 10},
		{"a NULL", nil, []string{empty + "(1)", empty + "(NULL)"}, true, 10},
		{"an empty partition", []string{`ALTER TABLE FILLED PARTITION BY RANGE (id) (
			PARTITION a VALUES LESS THAN (10), PARTITION b VALUES LESS THAN MAXVALUE)`},
			[]string{filled + "(20)", filled + "(20)"}, true, 29},
		{"a trigger", []string{"CREATE TRIGGER FILLED AFTER INSERT ON FILLED FOR EACH ROW " +
			empty + "(NEW.id)"}, []string{filled + "(1)", filled + "(1)"}, true, 11},
		{"a view", []string{"CREATE VIEW EMPTY_view AS SELECT * FROM EMPTY"},
			slices.Repeat([]string{"INSERT INTO EMPTY_view VALUES (1)"}, 2), true, 10},
		{"a procedure", []string{"CREATE PROCEDURE EMPTY() " + empty + "(1)"},
			[]string{"CALL EMPTY()", "CALL EMPTY()"}, true, 10},
		{"a trigger of a DELETE", []string{"CREATE TRIGGER FILLED AFTER DELETE ON FILLED " +
			"FOR EACH ROW " + empty + "(1), (1)"}, []string{"DELETE FROM FILLED"}, true, 9},

		{"no error", nil, []string{empty + "(1)", empty + "(2)"}, false, 12},
		{"a filled table", nil,
			[]string{filled + "(1)", filled + "(1)", filled + "(9)"}, false, 10},
		{"a bad first row", nil, []string{empty + "(NULL)", filled + "(9)"}, false, 9},
		{"a read before the duplicate", nil,
			[]string{empty + "(1)", "SELECT * FROM EMPTY", empty + "(1)"}, false, 10},
		{"a rollback to a savepoint", nil,
			[]string{"SAVEPOINT s", empty + "(1)", "ROLLBACK TO s", filled + "(9)"}, false, 9},
		{"unique checks", nil, []string{"SET unique_checks = 1", empty + "(1), (1)",
			"SET unique_checks = 0"}, false, 9},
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
	isMariaDB := productOf(c.mysql[bank]) == "mariadb"
	imports := listBulkImports()
	if isMariaDB {
		const off = "SET STATEMENT unique_checks = 0, foreign_key_checks = 0 FOR "
		c.expectImport(bank, bulkImport{name: "SET STATEMENT", isUndone: true,
			statements: slices.Repeat([]string{off + "INSERT INTO EMPTY VALUES (1)"}, 2)})
	} else {
		imports = imports[:2]
	}
	c.settings.Databases[bank] += checksOff
	for _, i := range imports {
		i.isUndone = i.isUndone && isMariaDB
		c.expectImport(bank, i)
	}
	// The error of the first statement has no earlier work to undo.
	steps, expectRows := c.prepareImport(bank, imports[1])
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
	steps, _ := c.prepareImport(bank, listBulkImports()[0])
	own, other := c.debit, c.credit
	if bank == bankB {
		own, other = other, own
	}
	// The query makes an ORM flush the change.
	steps = slices.Concat([]step{own, sql(bank, "SELECT count(*) FROM acct")}, steps,
		[]step{join(other.At), other})
	o := c.attemptOnly(transaction(steps...).over(bank))
	if productOf(c.mysql[bank]) == "mariadb" {
		c.expectRollback(o)
	} else {
		c.expectAtomic(o)
	}
}

// listTextMutants need a delegate at MariaDB. The mutants of Go are in package mutants.
func listTextMutants() map[*language][]mutant {
	const imports, texts = "markers-import", "markers-texts"
	const half, commits = "an import with a duplicate ended with", "/*! COMMIT */ ended with"
	const trigger = "an import with a trigger of a DELETE ended with"
	python, node, java := pythonMySQLMutant, nodeMutant, javaPooled
	return map[*language][]mutant{pythonClient: {
		python(imports, "_mysql/bulk", "not driver.try_run(sql.CHECK_NO_BULK, sql.CHECK_FAILED)",
			"False", half),
		python(imports, "_mysql/bulk", "in sql.BULK_ERRORS", "in ()", trigger),
		python(texts, "_mysql/guard", "effect == sql.ENDS", "False", commits),
	}, typeScript: {
		node(imports, "mysql/bulk", "(await session.tryRun(sql.CHECK_NO_BULK, sql.CHECK_FAILED))",
			"true", half),
		node(imports, "mysql/bulk", "sql.BULK_ERRORS", "[]", trigger),
		node(texts, "mysql/branch", "effect === text.ENDS", "false", commits),
	}, javaLanguage: {
		java(imports, "BulkInserts", "&& hasChecksOn(session)", "", half),
		java(imports, "BulkInserts", "MysqlSql.BULK_ERRORS.contains(error.getErrorCode())", "false",
			trigger),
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
