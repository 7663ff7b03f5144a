//go:build soak

package initialize_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txn"
)

func TestMoreResourcesThanOneTransactionHolds(t *testing.T) {
	s := newSite(t, "300")
	s.configure("max_connections", "300")
	args := []string{"--apply"}
	for i := range txn.MaxBranches + 1 {
		name := fmt.Sprintf("db%02d", i)
		s.exec("postgres", "CREATE DATABASE "+name)
		args = append(args, s.resource(name))
	}
	s.init(append(args, "--application=app")...).Want(t, exit.OK, trialPassed+"db00, ", "db64.")
	s.removeGavel(args...).Want(t, exit.OK, "drop     role gavel and")
}

func (s *site) configure(name, value string) {
	s.Helper()
	s.exec("postgres", fmt.Sprintf("ALTER SYSTEM SET %s = '%s'", name, value))
	s.restart()
}

func TestTwentyIdleDatabasesAreCheap(t *testing.T) {
	s := newSite(t, "100")
	s.configure("max_connections", "100")
	args := []string{"--apply", "--application=app"}
	for i := range 20 {
		name := fmt.Sprint("db", i)
		s.exec("postgres", "CREATE DATABASE "+name)
		args = append(args, s.resource(name))
	}
	s.init(args...).Want(t, exit.OK, trialPassed, "to reserve connections for recovery")
	s.exec("postgres", "ALTER ROLE gavel IN DATABASE db0 SET log_statement = 'all'")
	clitest.Start(t, "coordinator", "--config", s.config)

	// Listings are one second apart. Four listings in a row must need no other query.
	statement := regexp.MustCompile(`LOG:  (statement|execute).*`)
	testmain.Await(t, "one query for each listing", func() bool {
		text, err := os.ReadFile(s.srv.LogFile())
		last := statement.FindAllString(string(text), -1)
		last = last[max(0, len(last)-4):]
		return err == nil && strings.Count(strings.Join(last, ""), "EXECUTE gavel_idle") == 4
	})
	testmain.Await(t, "two connections for each database", func() bool {
		n, err := strconv.Atoi(s.query("postgres",
			"SELECT count(*) FROM pg_stat_activity WHERE usename = 'gavel'"))
		return err == nil && n == 40
	})
}

func TestMissingAdminOptionIsNamed(t *testing.T) {
	t.Setenv("PATH", filepath.Join(testmain.Tool(t, "postgresql-18"), "bin")+
		string(filepath.ListSeparator)+os.Getenv("PATH"))
	s := newSiteOn(t, testdb.StartPostgres(t, pghost.Config{}))
	s.exec("postgres", "CREATE ROLE admin LOGIN CREATEROLE PASSWORD 'of-admin'",
		"ALTER DATABASE orders OWNER TO admin", "CREATE ROLE gavel_owner")
	orders := "--resource=orders=" + s.urlAs("admin", "of-admin", "orders")
	r := s.init(orders, "--application=app", "--apply").Want(t, exit.Refused,
		"role admin lacks ADMIN OPTION on role gavel_owner. As postgres, run")
	s.exec("postgres", s.findLine(r, `GRANT "gavel_owner"`))
	r = s.init(orders, "--application=app", "--apply").Want(t, exit.OK, trialPassed,
		"lacks REPLICATION")
	s.exec("postgres", s.findLine(r, `ALTER ROLE "gavel"`))
	s.removeGavel(orders, "--apply").Want(t, exit.OK, "drop     role gavel\n",
		"role gavel_owner: nothing shows")
}
