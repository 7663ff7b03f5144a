//go:build integration || soak

package initialize_test

import (
	"context"
	"database/sql"
	"os"
	"regexp"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/cli"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// listPrintedSQL returns the statements that a plan leaves to the operator.
func listPrintedSQL(plan string) []string {
	return regexp.MustCompile(`(?m)^ +(REVOKE|ALTER ROLE|DROP SCHEMA) .*;$`).FindAllString(plan, -1)
}

func TestRemovalRestoresExistingRolesAndSchemas(t *testing.T) {
	s := newSite(t, "10")
	s.exec("postgres", "CREATE ROLE gavel LOGIN", "CREATE ROLE gavel_owner",
		"REVOKE CONNECT ON DATABASE orders FROM PUBLIC")
	s.exec("orders", "CREATE SCHEMA gavel")
	orders := "--resource=orders=" + s.srv.DSN("orders")
	billing := "--resource=billing=" + s.srv.DSN("billing")
	// In the second round, the user has made the grants that init made in the first round.
	for range 2 {
		before := testdb.DumpSchemas(t, s.srv)
		s.init(orders, "--application=app", "--apply").Want(t, exit.OK)
		s.init(billing, "--application=app", "--apply").Want(t, exit.OK)
		s.removeGavel(orders, "--apply").Want(t, exit.OK)
		s.init(billing, "--application=app").Want(t, exit.OK, "There is nothing to change")
		s.removeGavel(billing, "--apply").Want(t, exit.OK)
		s.wantDump(before)
		s.exec("orders", "ALTER ROLE gavel REPLICATION", "GRANT gavel_owner TO app",
			"GRANT USAGE ON SCHEMA gavel TO app", "GRANT CONNECT ON DATABASE orders TO gavel")
	}
}

// interruptInit cancels init while it creates the schema in orders, after the grants to roles.
func (s *site) interruptInit(args ...string) clitest.Result {
	s.Helper()
	conn, err := pgx.Connect(s.Context(), s.srv.DSN("orders"))
	if err != nil {
		s.Fatal(err)
	}
	defer conn.Close(s.Context())
	if _, err := conn.Exec(s.Context(), "BEGIN; CREATE SCHEMA gavel"); err != nil {
		s.Fatal(err)
	}
	ctx, cancel := context.WithCancel(s.Context())
	defer cancel()
	var out testmain.Buffer
	io := ui.IO{Out: &out, Err: &out, Getenv: os.Getenv, Now: time.Now}
	code := make(chan exit.Code, 1)
	args = append([]string{"init", "--config", s.config, "--timeout=1m"}, args...)
	go func() { code <- cli.Run(ctx, io, args) }()
	testmain.Await(s.T, "a blocked CREATE SCHEMA", func() bool {
		return s.query("postgres", "SELECT count(*) FROM pg_locks WHERE NOT granted") != "0"
	})
	cancel()
	return clitest.Result{Code: <-code, Out: out.String()}
}

func TestRemovalRevokesGrantsOfInterruptedRun(t *testing.T) {
	s := newSite(t, "10")
	s.exec("postgres", "CREATE ROLE gavel LOGIN", "CREATE ROLE gavel_owner")
	before := testdb.DumpSchemas(t, s.srv)
	orders := "--resource=orders=" + s.srv.DSN("orders")
	s.interruptInit(orders, "--application=app", "--apply").
		Want(t, exit.Interrupted, "steps are done, and stay")
	s.init(orders, "--application=app", "--apply").Want(t, exit.OK)
	s.removeGavel(orders, "--apply").Want(t, exit.OK)
	s.wantDump(before)
}

func TestRemovalPrintsGrantsOfUnknownOrigin(t *testing.T) {
	s := newSite(t, "10")
	s.exec("postgres", "CREATE ROLE gavel LOGIN", "CREATE ROLE gavel_owner")
	before := testdb.DumpSchemas(t, s.srv)
	orders := "--resource=orders=" + s.srv.DSN("orders")
	s.exec("orders", s.init(orders, "--application=app", "--sql").Want(t, exit.OK).Out)
	s.init(orders+"&user=gavel", "--application=app", "--apply").Want(t, exit.OK)
	r := s.removeGavel(orders, "--apply").Want(t, exit.OK, "; the schema gavel", "NOREPLICATION;")
	s.exec("orders", listPrintedSQL(r.Out)...)
	s.wantDump(before)
}

func TestMariaDBRemovalRestoresExistingAccountAndDatabase(t *testing.T) {
	s := newSite(t, "10")
	srv, urlAs := startMariaDB(t)
	mustExec(t, srv, "CREATE DATABASE gavel", "CREATE USER gavel@localhost",
		"GRANT PROCESS ON *.* TO gavel@localhost", "GRANT SELECT ON depot.* TO gavel@localhost")
	db, err := sql.Open("mysql", srv.DSN("root", "depot"))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	query := func(sql string) (text string) {
		if err := db.QueryRowContext(t.Context(), sql).Scan(&text); err != nil {
			t.Fatal(err)
		}
		return text
	}
	dump := func() string {
		const list = "SELECT GROUP_CONCAT(privilege_type ORDER BY 1) FROM information_schema."
		const where = "_privileges WHERE grantee LIKE '_gavel%'"
		return query(mysqlStateSQL) + query(list+"user"+where) + query(list+"schema"+where)
	}
	before := dump()
	args := []string{"--resource=depot=" + urlAs("root", "depot"),
		"--resource=stock=" + urlAs("root", "my_stock"), "--apply"}
	s.init(append(args, "--application=app")...).Want(t, exit.OK)
	testmain.Await(t, "the end of gavel's sessions", func() bool {
		return query("SELECT COUNT(*) FROM information_schema.processlist "+
			"WHERE user = 'gavel'") == "0"
	})
	r := s.init(append(args, "--remove")...)
	if after := dump(); after != before {
		t.Errorf("the server has %s, want %s", after, before)
	}
	r.Want(t, exit.OK, "DROP DATABASE gavel;", "REVOKE PROCESS ON *.* FROM 'gavel'@'localhost';")
}
