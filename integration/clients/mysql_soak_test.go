//go:build soak

package clients

import (
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// mysqlRun is one world of TestMySQLContract. Some rows change a server's settings, so languages
// cannot share a world.
type mysqlRun struct {
	language          *language
	layout, libraries string
	// omitted names the rows that do not apply.
	omitted string
	// more runs further checks, if it is not nil.
	more func(*testing.T, *world)
}

// TestMySQLContract puts each product at each bank once for each language.
func TestMySQLContract(t *testing.T) {
	t.Parallel()
	for _, r := range []mysqlRun{
		{javaLanguage, "mariadb-mysql", "jdbc bare-jdbc jpa-boot4", "", checkWithoutCoordinator},
		{javaLanguage, "postgres-mariadb", "jdbc template-boot4", "", checkWithoutCoordinator},
		{javaLanguage, "mysql-postgres", "bare-jdbc jpa-boot3", "", checkWithoutCoordinator},
		// Node rolls an attached branch back before its request, so the row cannot commit it.
		{typeScript, "mariadb-mysql", "pg knex drizzle typeorm sequelize",
			notForNode + " evidence-of-rollback", checkKyselyOnPool},
		{typeScript, "postgres-mariadb", "pg typeorm", notForNode, nil},
		{typeScript, "mysql-postgres", "pg sequelize", notForNode, nil},
		{pythonClient, "mariadb-mysql", "pymysql sqlalchemy-session django",
			notForPython + " evidence-of-rollback", nil},
		{pythonClient, "postgres-mariadb", "mysqlclient sqlalchemy-binds", notForPython, nil},
		// With a connection of SQLAlchemy, the omitted row works before the join.
		{pythonClient, "mysql-postgres", "mysqlclient sqlalchemy-connection",
			notForPython + " barrier-refuses", nil},
	} {
		t.Run(r.language.name+"/"+r.layout, r.run)
	}
}

func (r mysqlRun) run(t *testing.T) {
	w, chosen := newMixedWorld(t, r.layout), r.language.withOnly(r.libraries)
	if r.more != nil {
		t.Run("more", func(t *testing.T) { r.more(t, w) })
	}
	t.Run("storm", func(t *testing.T) { stormWithKills(t, w, chosen) })
	w.runRows(t, mysqlContract(), reduceIfAsked(func(l *library, b behaviour) bool {
		return slices.Contains(chosen.libraries, l) && l.can(b) &&
			!slices.Contains(strings.Fields(r.omitted), b.name) &&
			(strings.Contains(r.layout, "mariadb") || !strings.HasPrefix(b.name, "attached-"))
	}))
}

// TestAttachedBranchesCommitConcurrently needs two MariaDB servers.
func TestAttachedBranchesCommitConcurrently(t *testing.T) {
	t.Parallel()
	newMixedWorld(t, "mariadb-mariadb").runRows(t, attachedBehaviours(),
		func(l *library, b behaviour) bool { return l.can(b) && b.name == "attached-concurrent" })
}

// notForNode has the rows that need deferred constraints, settings of PostgreSQL, or a pool of pg.
// driver/mysql.test.js covers the test mode and the refusals.
const notForNode = "test-mode native-errors tenant-listener join-refuses"

// notForPython has the rows that need deferred constraints, SQL of PostgreSQL, or psycopg2.
const notForPython = `test-mode native-errors tenant-listener first-query open-before-join
	barrier-bypassed`

// checkKyselyOnPool runs the rows that need no handle from join.
func checkKyselyOnPool(t *testing.T, w *world) {
	names := strings.Fields(`context inner-transaction unjoined-work statement-fails retries
		deadlock lost-session mysql-timeout mysql-isolation native-alone`)
	w.runRows(t, mysqlContract(), func(l *library, b behaviour) bool {
		return l.name == "kysely" && slices.Contains(names, b.name)
	}, func(c *trial) { c.settings.Registered = true })
}

// checkWithoutCoordinator runs the test mode and read-only transactions, also without pgjdbc.
func checkWithoutCoordinator(t *testing.T, w *world) {
	client := languages.JavaClient(t, root)
	checks := languages.Javac(t, root, client, root+"/clients/java/driver/mysqlchecks")
	jars := slices.DeleteFunc(client,
		func(jar string) bool { return strings.HasPrefix(filepath.Base(jar), "postgresql") })
	command := append(languages.JVM(append(jars, checks)...), junit(".MysqlChecks")...)
	for bank, m := range w.mysql {
		if productOf(m) == "mysql" {
			rig.Must(t, m.Exec(t.Context(),
				"GRANT SELECT ON performance_schema.user_variables_by_thread TO stranger"))
		}
		env := []string{"GAVEL_URL=http://" + testmain.RefusingAddr(t),
			"JDBC_URL=" + formatJDBC(m, productOf(m), "stranger", bank)}
		testproc.MustRun(t, testproc.Command(env, command...))
	}
}

func TestNativeMySQLMatchesPlainJDBC(t *testing.T) {
	t.Parallel()
	path := languages.JavaClient(t, root)
	path = append(path, languages.Javac(t, root, path, root+"/clients/java/jta/src/main",
		root+"/clients/java/driver/nativechecks"))
	for _, layout := range []string{"mariadb-mysql", "mysql-mariadb"} {
		t.Run(layout, func(t *testing.T) {
			w := newMixedWorld(t, layout)
			env := append(w.listEnv(), "DEAD_URL=http://"+testmain.RefusingAddr(t))
			testproc.MustRun(t,
				testproc.Command(env, append(languages.JVM(path...), junit(".NativeChecks")...)...))
		})
	}
}

var mysqlTransfers = behaviour{name: "transfers", check: func(c *trial) {
	for _, c.settings.PlainCommit = range []bool{false, false, true, true} {
		c.openAccount()
		c.expectCommit(c.attemptOnly(c.joinLate()))
	}
}}

// TestJavaCommitsAtOtherVersions covers the versions that TestMySQLContract does not use.
func TestJavaCommitsAtOtherVersions(t *testing.T) {
	names := strings.Fields(`transfers native-caught-error native-deadlock native-lock-timeout
		native-hidden-error`)
	rows := append(nativeBehaviours(), mysqlTransfers)
	for _, version := range []string{"mariadb-10.5", "mariadb-10.11", "mysql-8.0", "mysql-9"} {
		t.Run(version, func(t *testing.T) {
			t.Setenv(testdb.MySQLEnv, version)
			product, _, _ := strings.Cut(version, "-")
			newMixedWorld(t, product+"-"+product).runRows(t, rows,
				func(l *library, b behaviour) bool {
					return l.name == "jdbc" && slices.Contains(names, b.name)
				})
		})
	}
}

func stormWithKills(t *testing.T, w *world, l *language) {
	// The copy of the library gets its own front and process.
	victim, d := *l.libraries[0], &drivers{t: t, language: l}
	d.get(t, &victim)
	w.runStorm(t, l, 300, func(s *storm) {
		for _, isDecided := range []bool{false, true} {
			c := w.newTrial(&victim, d.get(t, &victim), nil, hang)
			kill := func(c *trial) { s.killAfterPrepare(c, isDecided) }
			if err := c.try(behaviour{check: kill}); err != nil {
				t.Error(err)
			}
		}
	})
}

// killAfterPrepare kills the client of a transfer when it asks for the commit. If the coordinator
// does not get that request, the prepared branches block other transfers until the timeout.
func (s *storm) killAfterPrepare(c *trial, isDecided bool) {
	name := newName()
	var isKilled atomic.Bool
	done := make(chan struct{})
	c.intercept("CommitTransaction", func(x *exchange) {
		if x.lose = true; isKilled.Swap(true) {
			return
		}
		defer close(done)
		want := outcome{Kind: aborted}
		if isDecided && x.forward() != nil {
			want.Kind = ok
		}
		c.driver.Kill()
		s.mu.Lock()
		defer s.mu.Unlock()
		s.outcomes[name] = want
	})
	entry := "INSERT INTO ledger VALUES ('" + name + "')"
	tx := transaction(update(bankA, s.accounts[0], -1), update(bankB, s.accounts[0], 1),
		sql(bankA, entry), sql(bankB, entry)).within(10 * time.Second)
	// An attempt can end earlier, by a deadlock or the timeout.
	for attempt := 0; attempt < 20 && !isKilled.Load(); attempt++ {
		if _, err := c.send(ignore(tx)); !isKilled.Load() {
			c.must(err)
		}
	}
	c.waitFor("the kill", done)
}

func TestMySQLMutants(t *testing.T) {
	t.Parallel()
	w, marked := newMixedWorld(t, "mariadb-mysql"), newMixedWorld(t, "postgres-mysql+markers")
	for l, mutants := range listMySQLMutants() {
		for _, m := range mutants {
			t.Run(m.behaviour+"/"+m.library, func(t *testing.T) {
				switch {
				case m.behaviour == "attached-concurrent":
					newMixedWorld(t, "mariadb-mariadb").killMutant(t, l, m)
				case strings.HasPrefix(m.behaviour, "markers-"):
					marked.killMutant(t, l, m)
				default:
					w.killMutant(t, l, m)
				}
			})
		}
	}
	for _, m := range pythonMySQLProgramMutants() {
		t.Run("python/"+m.says, func(t *testing.T) {
			dir := copyClient(t, t.TempDir(), pythonClient)
			m.write(t, dir)
			line := w.setUpPythonAtMySQL(t, dir, m.library)(m.behaviour + " -k " + m.says)
			out, err := testproc.Command(nil, line...).CombinedOutput()
			if err == nil || !strings.Contains(string(out), m.says) {
				t.Errorf("the test ended with %v, want a failure:\n%s", err, out)
			}
		})
	}
	for _, m := range nodeMySQLProgramMutants() {
		t.Run("typescript/"+m.behaviour, func(t *testing.T) {
			dir := copyClient(t, t.TempDir(), typeScript)
			m.write(t, dir)
			line := w.mysqlNodeCommand(t, dir, "--test-name-pattern="+m.behaviour)
			out, err := testproc.Command(nil, line...).CombinedOutput()
			if err == nil || !strings.Contains(string(out), m.says) {
				t.Errorf("the test ended with %v, want a failure with %q:\n%s", err, m.says, out)
			}
		})
	}
}
