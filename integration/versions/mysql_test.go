//go:build integration || soak

package versions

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
	mysqlTests = "^Test(Conformance|Describe|DescribeFindsFaults|AnotherServerIsHeld|Unsynced|" +
		"SettingsReplaceThoseOfApplications|ManyBranches|TakeoverEndsTheWholeCrew|" +
		"AHangingApplication|WithoutARow|AnotherDatabase|WaitingSessions|WaitingBehindAMigration)$"
	mysqlSlow     = "|^Test(KillUnderLoad|AdviceCanBePasted)$"
	mysqlTransfer = "^TestMaria(Commits|Alone|Reader|KilledBefore|LostAnswer)$"
	mysqlSchema   = "^TestApply(IsRefused|AfterTheGrants)?$"
)

// TestLongTermMySQL is the gate's share of TestEachMySQL.
func TestLongTermMySQL(t *testing.T) {
	t.Setenv(testdb.MySQLEnv, "mysql-"+longTerm)
	buildTests(t, t.TempDir(), "participant/mysql")(t, "^Test(Conformance|Describe)$")
}

// buildTests returns a function that runs some tests of a package.
func buildTests(t *testing.T, dir, pkg string) func(t *testing.T, tests string) {
	program := filepath.Join(dir, filepath.Base(pkg)+".test")
	run(t, root, nil, "go", "test", "-c", "-tags=integration", "-vet=off", "-ldflags=-s -w",
		"-o", program, "./"+pkg)
	return func(t *testing.T, tests string) {
		out := run(t, filepath.Join(root, pkg), nil, program, "-test.v", "-test.run="+tests)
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
	for _, fact := range facts {
		t.Run(fact.name, func(t *testing.T) { fact.check(t, s) })
	}
}
