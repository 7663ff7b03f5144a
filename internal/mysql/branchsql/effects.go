package branchsql

// A client finds the effect of a text as follows:
//
//  1. Turn the executable comments that the server skips into ordinary comments.
//  2. Split the text at semicolons. Replace each comment with a space, and each literal with ''.
//     The content of an executable comment counts as SQL. Keep `names` and "words".
//  3. Remove [Prefix] from each statement. The first rule that matches gives its effect.
//  4. Take the greatest effect. After a statement that matches [Conditional], the effect of
//     later statements is at most [Calls].
//
// Patterns match at the start of a statement, ignore case, and let "." match a line break. They
// must be valid in Go, Python, JavaScript and Java, so they have no lookaround.
// clients/testdata/mysql_statements.json has the test vectors.

// Effect is what a statement does to an ordinary transaction.
type Effect int

// The effects, in ascending order. [Effects] describes each of them.
const (
	Plain Effect = iota
	Keeps
	Hides
	Calls
	Ends
	XA
)

// Effects returns the clients' names of the effects.
func Effects() []Constant[Effect] {
	return []Constant[Effect]{
		{"PLAIN", Plain, "The statement cannot commit, and may run without a branch name."},
		{"KEEPS", Keeps, "The statement cannot commit, but may change its session."},
		{"HIDES", Hides, "The text does not show whether the statement commits."},
		{"CALLS", Calls, "Is HIDES for a statement that may run a handler for errors."},
		{"ENDS", Ends, "The statement commits or rolls back. XA refuses it."},
		{"XA", XA, "The statement could end even an XA branch."},
	}
}

// Rule gives the statements that match a pattern their effect.
type Rule struct {
	Effect  Effect
	Pattern string
}

const (
	// A single "@" marks a user variable.
	assignsAutocommit = "(?:\\b.*(?:[^\\w$@`\"]|@@))?[`\"]?autocommit[`\"]?\\s*:?="
	rollbackTo        = `ROLLBACK\s+(?:WORK\s+)?TO\b`
)

// Rules returns the table of effects. The last rule matches every statement.
func Rules() []Rule {
	return []Rule{
		{Plain, `(?:SELECT|INSERT|UPDATE|DELETE|REPLACE|WITH|VALUES|TABLE|DO|SHOW|EXPLAIN|` +
			`DESCRIBE|DESC|SAVEPOINT|RELEASE)\b|` + rollbackTo},
		// Django's loaddata sends this statement.
		{Plain, `SET foreign_key_checks=[01]$`},

		// Turning autocommit on commits, even if the same statement turns it off again.
		{Ends, `SET` + assignsAutocommit + `.*` + "\\bautocommit[`\"]?\\s*:?="},
		{Keeps, `SET` + assignsAutocommit + `\s*(?:0|OFF|FALSE)\s*(?:,|$)`},
		{Ends, `SET` + assignsAutocommit + `|SET\s+(?:PASSWORD|DEFAULT\s+ROLE)\b`},

		{Keeps, `(?:SET|USE|PREPARE|DEALLOCATE|DROP\s+PREPARE|GET|SIGNAL|KILL|HELP|` +
			`LOAD\s+(?:DATA|XML)|DROP\s+TEMPORARY|` +
			`CREATE\s+(?:OR\s+REPLACE\s+)?TEMPORARY\s+TABLE)\b`},
		// MariaDB also has ANALYZE SELECT, and blocks that start with BEGIN.
		{Ends, `BEGIN(?:\s+WORK)?$|(?:COMMIT|ROLLBACK|START|STOP|LOCK|CREATE|ALTER|DROP|RENAME|` +
			`TRUNCATE|IMPORT|GRANT|REVOKE|CHECK|OPTIMIZE|REPAIR|FLUSH|RESET|INSTALL|UNINSTALL|` +
			`ANALYZE\s+(?:(?:LOCAL|NO_WRITE_TO_BINLOG)\s+)?TABLES?|CACHE|LOAD\s+INDEX|CHANGE|` +
			`BACKUP|SHUTDOWN)\b`},
		{XA, `XA\b`},
		{Calls, `.*\b(?:CALL|EXECUTE|BEGIN)\b`},
		{Hides, ``},
	}
}

// The other patterns of a scanner. [Patterns] describes each of them.
const (
	SkippedByMariaDB = `/\*(?:!(?:5[7-9]|[6-9]\d)\d{3}|M?![2-9]\d{5})`
	SkippedByMySQL   = `/\*(?:M!|!99999)`

	Prefix      = `[(\s]*(?:SET\s+STATEMENT\b.*?\bFOR\b[(\s]*)*`
	Conditional = `(?:BEGIN\s+(?:NOT\s+ATOMIC\s+)?)?(?:IF|CASE|WHILE|FOR)\b`
	RollbackTo  = rollbackTo
)

// Patterns returns the clients' other patterns.
func Patterns() []Constant[string] {
	return []Constant[string]{
		{"SKIPPED_BY_MARIADB", SkippedByMariaDB, "Starts a comment that only MySQL executes, " +
			"or no server. It is case-sensitive, and matches anywhere."},
		{"SKIPPED_BY_MYSQL", SkippedByMySQL, "Is SKIPPED_BY_MARIADB for MySQL."},
		{"PREFIX", Prefix, "Precedes the first keyword. SET STATEMENT can run any statement."},
		{"CONDITIONAL", Conditional, "The statements after this statement may never run, so " +
			"their effect is at most CALLS."},
		{"ROLLBACK_TO", RollbackTo, "Rolls back to a savepoint."},
	}
}
