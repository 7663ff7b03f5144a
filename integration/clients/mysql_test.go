//go:build integration || soak

package clients

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// postgresOnly has the rows that do not run at MySQL and MariaDB, by reason.
var postgresOnly = map[string]string{
	"the feature is refused: see mysql-refusals": `isolation-by-sql lock-table serializable-lock
		opening-in-text deadlock-of-tables lock-token plain-lock lock-after-notify publish`,
	"the coordinator always decides: see mysql-alone": `plain-commit plain-errors plain-timeout
		plain-in-doubt has-work database-outage`,
	"a row of mysqlBehaviours replaces it": `timeout isolation reader-ends-last unknown-database
		session-reset changed-identity failure-reports`,
	"a prepared branch has no owner":                   "no-finisher",
	"the row is about PostgreSQL's errors":             "cannot-prepare",
	"the row has its own route to PostgreSQL":          "silent-database",
	"poolers are not supported":                        "pgbouncer moved-database",
	"the coordinator executes only at PostgreSQL":      "execute gateway-reply",
	"the row counts messages of PostgreSQL's protocol": "round-trips",
	"the Go driver needs PostgreSQL: see mysql-services": `caller caller-faults callee
		callee-faults callee-killed`,
}

// mysqlContract returns the rows that apply if a bank is at MySQL or MariaDB.
func mysqlContract() []behaviour {
	rows := append(mysqlBehaviours(), behaviours()...)
	for _, names := range postgresOnly {
		rows = slices.DeleteFunc(rows, func(b behaviour) bool {
			return slices.Contains(strings.Fields(names), b.name)
		})
	}
	return rows
}

func TestSampledMySQL(t *testing.T) {
	sample := strings.Fields(`commits error-ignored prepare-fails stray-commit ended-by-hand
		deadlock mysql-refusals mysql-alone killed-after-prepare`)
	isChosen := func(l *library, b behaviour) bool {
		return l.name == "jdbc" && slices.Contains(sample, b.name) ||
			l.name == "bare-jdbc" && b.name == "mysql-session"
	}
	newMixedWorld(t, "mariadb-mysql").runRows(t, mysqlContract(), isChosen)
}

// mysqlMutants are for the layout mariadb-mysql.
func mysqlMutants() []mutant {
	const branch, moved = "MysqlBranch", "changed by -30 and +30"
	return []mutant{
		javaPooled("error-ignored", branch, "if (firstError != null) {", "if (false) {", moved),
		javaPooled("mysql-savepoints", branch, "earlier != null && (", "false && (", moved),
		javaPooled("mysql-timeout", branch, "statement.cancel();", "", "stays locked"),
		javaPooled("paused-process", branch, "() + 2)", "() + 600)", "stays locked"),
		javaPooled("mysql-hidden-commit", branch, "state == State.OPEN && firstError == null",
			"false", "whose update remains"),
		javaPooled("mysql-addresses", branch, `registered.has("system")`, "false", "is registered"),
		javaPooled("mysql-alone", "Transaction", "isPlain = isTest;", "", "prepared is false"),
		javaPooled("retries", "MysqlErrors", "1020, ", "", "led to 1 attempts"),
		javaClient("mysql-session", branch, "= server.waitTimeout();", "= 600;",
			"the session after a rollback"),
		javaClient("mysql-reuse-in-doubt", branch, "mode = 1", "mode = 0", "the next work"),
		javaClient("mysql-session", branch, `.contains("0")`, " != null", "an attached branch"),
		javaClient("mysql-session", branch, "*/, 0, CONNECTION_ID()", "*/, 0, 0", "session 0"),
		javaPooled("mysql-settings", branch, "checkCanPrepare(current);", "", "a crash could lose"),
		javaPooled("deadlock", branch, "server == null ?", "true ?", "deadline exceeded"),
	}
}

func TestMySQLMutantsFit(t *testing.T) {
	for _, m := range mysqlMutants() {
		if _, _, err := m.apply(filepath.Join(root, "clients", "java")); err != nil {
			t.Errorf("%s: %v", m.behaviour, err)
		}
	}
}
