//go:build soak

package system

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
)

// mysqls are the series of MySQL that gavel supports: the first one of which prepared branches
// survive a crash, the one with long-term support, and the newest.
var mysqls = []string{"8.0", "8.4", "9"}

// longTerm is the series on which the slower tests run too.
const longTerm = "8.4"

// The tests that hold at MySQL. Those left out are about what MariaDB alone has: its syntax, its
// settings, and the faults that it has with XA.
const (
	mysqlTests = "^Test(Conformance|Delegate|Describe|DescribeFindsFaults|AnotherServerIsHeld|" +
		"Unsynced|SettingsReplaceThoseOfApplications|ManyBranches|TakeoverEndsTheWholeCrew|" +
		"AHangingApplication|WithoutARow|AnotherDatabase|WaitingSessions|WaitingBehindAMigration)$"
	mysqlSlow     = "|^Test(KillUnderLoad|AdviceCanBePasted)$"
	mysqlTransfer = "^TestMaria(Commits|Alone|Reader|KilledBefore|LostAnswer)$"
	mysqlSchema   = "^TestApply(IsRefused|AfterTheGrants)?$|^TestMySQLMarkers"
)

// buildTests returns a function that runs some tests of a package.
func buildTests(t *testing.T, dir, pkg string) func(t *testing.T, tests string) {
	program := filepath.Join(dir, filepath.Base(pkg)+".test")
	runInDir(t, root, nil, "go", "test", "-c", "-tags=integration", "-vet=off", "-ldflags=-s -w",
		"-o", program, "./"+pkg)
	return func(t *testing.T, tests string) {
		out := runInDir(t, filepath.Join(root, pkg), nil, program, "-test.v", "-test.run="+tests)
		if !strings.Contains(out, "--- PASS: Test") {
			t.Errorf("no test of %s ran:\n%s", pkg, out)
		}
	}
}

// checkFacts starts a server, and holds it against what the adapter relies on.
func checkFacts(t *testing.T) {
	s := testdb.StartMariaDB(t, mariahost.Config{Name: "facts"})
	err := s.Exec(t.Context(), "CREATE DATABASE bank", "CREATE USER app@localhost",
		"CREATE TABLE bank.effects (k VARCHAR(64) PRIMARY KEY) ENGINE = InnoDB",
		"GRANT ALL ON bank.* TO app@localhost")
	if err != nil {
		t.Fatal(err)
	}
	for _, fact := range mysqlFacts {
		t.Run(fact.name, func(t *testing.T) { fact.check(t, s) })
	}
}

// TestEachMySQL runs the tests of the adapter, of `gavel init schema` and of an application's
// transfers between PostgreSQL and MySQL on each series, and then checks its facts.
func TestEachMySQL(t *testing.T) {
	dir := t.TempDir()
	adapter := buildTests(t, dir, "participant/mysql")
	schema := buildTests(t, dir, "cmd/gavel/internal/command/setup/initialize")
	client := buildTests(t, dir, "client/sqltx")
	for _, version := range mysqls {
		t.Run(version, func(t *testing.T) {
			t.Setenv(testdb.MySQLEnv, "mysql-"+version)
			if version != longTerm {
				adapter(t, mysqlTests)
			} else {
				adapter(t, mysqlTests+mysqlSlow)
				schema(t, mysqlSchema)
				client(t, mysqlTransfer)
			}
			checkFacts(t)
		})
	}
}

// TestMigrationsOnEachServer covers the servers that the gate leaves out.
func TestMigrationsOnEachServer(t *testing.T) {
	for _, server := range []string{"mariadb-10.5", "mariadb-10.11", "mysql-8.0", "mysql-8.4",
		"mysql-9"} {
		t.Run(server+"/detached", func(t *testing.T) { checkDetachedBranches(t, server) })
		t.Run(server+"/load", func(t *testing.T) { checkLoad(t, server) })
	}
}

func TestOlderMariaDB(t *testing.T) {
	adapter := buildTests(t, t.TempDir(), "participant/mysql")
	for _, server := range []string{"mariadb-10.5", "mariadb-10.11"} {
		t.Run(server, func(t *testing.T) {
			t.Setenv(testdb.MySQLEnv, server)
			adapter(t, mysqlTests+mysqlSlow)
		})
	}
}
