//go:build integration || soak

package initialize_test

import (
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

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

func TestConnectionShortageIsReported(t *testing.T) {
	s := newSite(t, "100")
	s.init(s.resource("orders")+"&gavel_max_connections=many").
		Want(t, exit.Usage, "gavel_max_connections must be a number")
	const shortage = "needs 4 connections for gavel, and gavel_max_connections is 3"
	s.init("--apply", "--application=app", s.resource("orders")+"&gavel_max_connections=3",
		s.resource("billing")).Want(t, exit.OK, trialPassed, "note     the server "+shortage)
	// A coordinator in the test's process would count towards the need that doctor finds.
	nowhere := testmain.RefusingAddr(t)
	clitest.Run(t, "doctor", "--config", s.config, "--coordinator", nowhere, "--http", nowhere).
		Want(t, exit.Unreachable, "warn  the server "+shortage)
	c := clitest.Start(t, "coordinator", "--config", s.config)
	flags := []string{"--config", s.config, "--coordinator", c.GRPC, "--http", c.HTTP}
	testmain.Await(t, "the verdict", func() bool {
		out := clitest.Run(t, append([]string{"status"}, flags...)...).Out
		return strings.Contains(strings.Join(strings.Fields(out), " "), shortage)
	})
}
