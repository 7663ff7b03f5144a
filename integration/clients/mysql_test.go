//go:build integration || soak

package clients

import (
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

// takesJDBC is for a client whose databases have JDBC URLs.
const takesJDBC trait = "JDBC URLs"

// onlyMySQL is for a library that would repeat another library's rows at PostgreSQL.
const onlyMySQL trait = "only at MySQL"

func (w *world) suits(l *library) bool {
	return len(w.mysql) > 0 || !slices.Contains(l.has, onlyMySQL)
}

// A language joins the tests at MySQL with these lists, and the tables of TestMySQLContract and
// listMySQLMutants. At these servers, the library pg stands for mysql2.
const (
	// mysqlDrivers has one bare driver of each language.
	mysqlDrivers = "jdbc pg pymysql mysqlclient"
	// mysqlSessions has the drivers whose next step gets the last connection.
	mysqlSessions = "bare-jdbc pg pymysql mysqlclient"
	// mysqlCallees serve calls with a pool of 10 connections.
	mysqlCallees = oneOfEachStarter + " pg sqlalchemy-session django"
)

// postgresOnly has the rows that do not run at MySQL and MariaDB, by reason.
var postgresOnly = map[string]string{
	"the feature is refused: see mysql-refusals": `isolation-by-sql lock-table serializable-lock
		opening-in-text deadlock-of-tables lock-token plain-lock lock-after-notify publish`,
	"XA needs a name from the coordinator: see native-alone": `plain-commit plain-errors
		plain-timeout plain-in-doubt has-work database-outage join-after-rollback`,
	"a row of mysqlBehaviours replaces it": `timeout isolation reader-ends-last unknown-database
		session-reset changed-identity failure-reports barrier-waits`,
	"a prepared branch has no owner":                   "no-finisher",
	"the row is about PostgreSQL's errors":             "cannot-prepare",
	"the row has its own route to PostgreSQL":          "silent-database pool-in-outage",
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
	t.Parallel()
	sample := strings.Fields(`commits error-ignored prepare-fails stray-commit ended-by-hand
		deadlock mysql-refusals mysql-alone killed-after-prepare attached-metadata-lock
		attached-no-release attached-lost-reply attached-migration aftermath native-caught-error
		native-import`)
	isChosen := func(l *library, b behaviour) bool {
		return l.isIn(mysqlDrivers) && l.can(b) && slices.Contains(sample, b.name) ||
			l.isIn(mysqlSessions) && b.name == "mysql-session"
	}
	w := newMixedWorld(t, "mariadb-mysql")
	w.runRows(t, mysqlContract(), isChosen)
	t.Run("python", func(t *testing.T) {
		python := w.setUpPythonAtMySQL(t, copyClient(t, t.TempDir(), pythonClient), "mysqldb")
		languages.Output(t, python(djangoAtMySQL)...)
		languages.Output(t, python(sessionsAtMySQL)...)
	})
	t.Run("java", func(t *testing.T) {
		checks := append(junit(".ReconnectChecks", ".StateChecks", ".ImportChecks",
			".VariableChecks"), "--exclude-tag=soak")
		languages.Output(t, w.javaSessionChecks(t, checks)...)
	})
	t.Run("node", func(t *testing.T) {
		t.Log(languages.Output(t, w.mysqlNodeCommand(t, copyClient(t, t.TempDir(), typeScript))...))
	})
}

func listMySQLMutants() map[*language][]mutant {
	return map[*language][]mutant{javaLanguage: mysqlMutants(), typeScript: nodeMySQLMutants(),
		pythonClient: append(pythonMySQLMutants(), markerMutants()...)}
}

// mysqlMutants are for the layout mariadb-mysql.
func mysqlMutants() []mutant {
	const branch, xa, moved = "MysqlBranch", "XaBranch", "changed by -30 and +30"
	return slices.Concat(attachedMutants(), nativeMutants(), []mutant{
		javaPooled("error-ignored", branch, "throw firstError;", "", moved),
		javaPooled("mysql-timeout", branch, "statement.cancel();", "", "stays locked"),
		javaPooled("paused-process", branch, "MysqlSql.IDLE_MARGIN_SECONDS", "600",
			"stays locked"),
		javaPooled("mysql-hidden-commit", xa, "state == State.OPEN && firstError == null",
			"false", "whose update remains"),
		javaPooled("mysql-addresses", "MysqlSession", `registered.has("system")`, "false",
			"is registered"),
		javaPooled("mysql-alone", "BranchFactory", " && gavel.plainCommit", "",
			"prepared is false"),
		javaPooled("retries", "MysqlSql", "1020, 1205", "1205", "led to 1 attempts"),
		javaClient("mysql-session", branch, "releaseLock();", `session.query("DO 1");`,
			"the session after a rollback"),
		javaClient("mysql-reuse-in-doubt", xa, "session.server().detaches()", "false",
			"the next work"),
		javaClient("mysql-session", xa, "MysqlSql.INSERT_ROW",
			`MysqlSql.INSERT_ROW.replace("0, CONNECTION_ID()", "0, 0")`, "session 0"),
		javaPooled("mysql-settings", branch, "session.server().checkCanPrepare();\n      try",
			"try", "a crash could lose"),
		javaPooled("mysql-reused-deadlock", branch, "server == null ?", "true ?",
			"deadline exceeded"),
	})
}

func attachedMutants() []mutant {
	const attached, xa = "AttachedBranches", "XaBranch"
	service := func(old, new, says string) mutant {
		m := javaClient("attached-service", "PoolStalls", old, new, says)
		m.library = "template-boot4"
		return m
	}
	retry := javaClient("attached-service-lost-reply", "Enlistment",
		"failure.isFinal() || deadline.hasPassed()", "true", "the service's retry")
	retry.library = "template-boot4"
	return []mutant{
		javaPooled("attached-metadata-lock", xa, "slot.mayStayAttached()", "false",
			"no metadata lock"),
		javaPooled("attached-old-begin", xa, "slot.mayStayAttached()", "true", "without support"),
		javaPooled("attached-visible", "Enlistment", "return pending.isEmpty()", "return true",
			"did not wait"),
		javaPooled("attached-no-release", attached, ` && at.flag("released")`, "",
			"finished its branch after a commit without a release"),
		javaPooled("attached-in-doubt", attached, "failure.isRollback()", "true",
			"changed by +0 and +30"),
		javaPooled("attached-lost-reply", "Enlistment", "numbers), end))", "numbers), ONCE))",
			"stays locked"),
		javaPooled("attached-backup", "Branch", "End.COMMIT ? null :",
			"End.COMMIT ? background.after(Duration.ofSeconds(2), this::disconnect) :",
			"interrupted its waiting XA COMMIT"),
		retry,
		javaClient("attached-rollback", attached, "failure.isRollback()", "false", "not rolled"),
		javaClient("attached-late", xa, "mayBeKilled(preparedAt, limit)", "false",
			"reused after a late commit"),
		javaPooled("attached-paused", "MysqlBranch", "MysqlSql.IDLE_MARGIN_SECONDS", "600",
			"stays locked"),
		service("branch.endAttached(Branch.End.DETACH);", "", "more calls than connections"),
		service("if (holdAll", "if (true", "without need"),
	}
}

func nativeMutants() []mutant {
	const branch, ordinary, conflict = "MysqlBranch", "OrdinaryBranch", "want SQLSTATE 40001"
	return []mutant{
		javaPooled("native-caught-error", branch, "!hasSurvived(error)", "true", "a caught error"),
		javaPooled("native-deadlock", branch, "!hasSurvived(error)", "false", conflict),
		javaPooled("native-lock-timeout", "MysqlSession", "CHECK_IDLE);\n      return false;",
			"CHECK_IDLE); return true;", conflict),
		javaPooled("native-implicit-commit", ordinary, "text.effect > MysqlSql.PLAIN", "false",
			"changed by +1"),
		javaPooled("native-no-coordinator", ordinary,
			"checkGuard();\n    commit", "commit", "a hidden commit"),
		javaPooled("native-no-coordinator", "Reservations", "isUnreachable.get()", "false",
			"has waited"),
		javaPooled("native-alone", branch, `new InDoubtException("", `, "new RefusedException(",
			"without a reply"),
		javaPooled("native-alone", "Transaction", "!branch.canCommitAlone()", "false",
			"one phase is unsafe: true"),
		javaPooled("native-overloaded", "Reservations", "NOT_SERVING.contains(e.reason())", "true",
			"no coordinator was available"),
		javaPooled("native-draining", "Reservations", `"RESOURCE_UNAVAILABLE"`, `"OTHER"`,
			"one database"),
		javaPooled("native-retry", "Reservations", "Attempt.requireCoordinator();", "",
			"no coordinator was available"),
		javaPooled("native-names", "Reservations", "canReuseName && ", "", "binary log repeats"),
	}
}

func TestMySQLMutantsFit(t *testing.T) {
	all := listMySQLMutants()
	all[typeScript] = append(all[typeScript], nodeMySQLProgramMutants()...)
	all[pythonClient] = append(all[pythonClient], pythonMySQLProgramMutants()...)
	for l, mutants := range all {
		dir := clientFolder(t, l)
		for _, m := range mutants {
			if _, _, err := m.apply(dir); err != nil {
				t.Errorf("%s: %v", m.behaviour, err)
			}
		}
	}
}
