//go:build integration || soak

package initialize_test

import (
	"context"
	"database/sql"
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"testing"

	driver "github.com/go-sql-driver/mysql"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/mysql"
	"github.com/gavel-tx/gavel/txn"
)

// TestCommandLine: what cannot be meant is refused before anything is connected to.
func TestCommandLine(t *testing.T) {
	t.Setenv("S", "mysql://root:hush@db.example/stock")
	for line, want := range map[string]string{
		"":                                     "--resource must be given at least once",
		"--resource nope":                      "NAME=URL",
		"--resource s=env:S --timeout 0s":      "must be positive",
		"--resource s=env:S --application=":    "an account must be",
		"--resource s=env:S --role=a@":         "an account must be",
		"--resource s=env:S --role=a'b":        "an account must be",
		"--resource s=env:S --role=a@b@c":      "an account must be",
		"--resource s=env:S --application=a`b": "an account must be",
		"--resource s=env:NOTHING":             "resource s: the environment variable NOTHING",
		"--resource s=kv:/tmp":                 "resource s is not a MariaDB",
		"--resource s=grpc://127.0.0.1:1":      "through a sidecar",
		"--resource s=postgres://h/b":          "resource s is not a MariaDB",
		"--resource s=env:S --aply":            "Did you mean --apply?",
		"--resource s=env:S --resource b=kv:":  "resource b: kv: must be followed by a directory",
	} {
		r := clitest.Run(t, append([]string{"init", "schema"}, strings.Fields(line)...)...)
		if r.Want(t, exit.Usage, want); r.Out != "" {
			t.Errorf("%s: %s", line, r.Out)
		}
	}
}

// TestCommandLinePrints: the SQL is for a pipe, without secrets, and nobody is connected to.
func TestCommandLinePrints(t *testing.T) {
	t.Setenv("S", "mysql://root:hush@db.example/my_stock")
	r := clitest.Run(t, "init", "schema", "--resource", "s=env:S", "--role", "gavel@10.%",
		"--application", "app", "--application", "the other@localhost")
	r.Want(t, exit.OK, "-- s: mysql://root@db.example/my_stock",
		"CREATE DATABASE IF NOT EXISTS gavel;",
		"GRANT SELECT, INSERT ON gavel.branch TO 'app'@'%';",
		"GRANT SELECT, INSERT ON gavel.branch TO 'the other'@'localhost';",
		"GRANT PROCESS /*!80000 , XA_RECOVER_ADMIN */ ON *.* TO 'gavel'@'10.%';",
		"GRANT /*M! CONNECTION ADMIN */ /*!80000 CONNECTION_ADMIN */ ON *.* TO 'gavel'@'10.%';",
		"GRANT SHOW VIEW ON /*M! `my\\_stock`.* */ /*!80000 `my_stock`.* */ TO 'gavel'@'10.%';")
	if strings.Contains(r.Out+r.Err, "hush") || r.Err != "" {
		t.Errorf("%s%s", r.Out, r.Err)
	}
	r = clitest.Run(t, "init", "schema", "--resource", "s=env:S")
	r.Want(t, exit.OK, "CREATE DATABASE")
	if !strings.Contains(r.Err, "--application") || strings.Contains(r.Out, "GRANT") {
		t.Errorf("%s%s", r.Out, r.Err)
	}
}

// TestCommandLineUnreachable: 3, and nothing is said to be done.
func TestCommandLineUnreachable(t *testing.T) {
	r := clitest.Run(t, "init", "schema", "--apply", "--resource",
		"s=mysql://root@"+testmain.RefusingAddr(t)+"/x", "--application", "app")
	if r.Want(t, exit.Unreachable, "resource s: "); r.Out != "" {
		t.Error(r.Out)
	}
}

// address is the URL of the database as an account.
func address(t *testing.T, account string) string {
	t.Helper()
	c, err := driver.ParseDSN(maria.DSN(account, "my_stock"))
	if err != nil {
		t.Fatal(err)
	}
	return "mysql://" + account + "@/my_stock?socket=" + url.QueryEscape(c.Addr)
}

// try connects as an account and calls f.
func try(t *testing.T, account string, f func(context.Context, *sql.Conn) error) error {
	t.Helper()
	db, err := sql.Open("mysql", maria.DSN(account, "my_stock"))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	conn, err := db.Conn(t.Context())
	if err != nil {
		return err
	}
	defer conn.Close()
	return f(t.Context(), conn)
}

func execAsRoot(t *testing.T, statements ...string) {
	t.Helper()
	if err := maria.Exec(t.Context(), statements...); err != nil {
		t.Fatal(err)
	}
}

// faults are what the adapter finds wrong, except the warning that every MariaDB gets.
func faults(t *testing.T) (found []string) {
	t.Helper()
	r, err := mysql.New(mysql.Config{Name: "s", DSN: maria.DSN("gavel", "my_stock")})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	d, err := r.Describe(t.Context())
	if err != nil {
		return []string{err.Error()}
	}
	for _, c := range d.Checks {
		if c.Level != participant.LevelOK && !strings.HasPrefix(c.What, "an online ALTER TABLE") &&
			!strings.HasPrefix(c.What, "XA has risks") {
			found = append(found, c.What)
		}
	}
	return found
}

// TestApply: what is printed, run by hand, and --apply come to the same, as often as they are run.
func TestApply(t *testing.T) {
	t.Setenv("S", address(t, "root"))
	line := []string{"init", "schema", "--resource", "s=env:S", "--role", "gavel@localhost",
		"--application", "the app@localhost"}
	for _, apply := range []bool{false, true} {
		if maria.MySQL() { // it changes what the name of a database means in a GRANT
			execAsRoot(t, fmt.Sprintf("SET GLOBAL partial_revokes = %t", apply))
		}
		execAsRoot(t, "DROP DATABASE IF EXISTS gavel",
			"REVOKE ALL, GRANT OPTION FROM gavel@localhost",
			"REVOKE ALL ON my_stock.* FROM `the app`@localhost",
			"GRANT CREATE, INSERT ON my_stock.* TO `the app`@localhost")
		if len(faults(t)) == 0 {
			t.Error("nothing is wrong before it is set up")
		}
		for range 2 {
			if apply {
				clitest.Run(t, append(line, "--apply")...).Want(t, exit.OK,
					"s: the server is set up")
				continue
			}
			out := clitest.Run(t, line...).Want(t, exit.OK).Out
			_, script, _ := strings.Cut(strings.TrimSpace(out), "\n")
			execAsRoot(t, strings.Split(strings.TrimSuffix(script, ";"), ";\n")...)
		}
		if found := faults(t); len(found) > 0 {
			t.Errorf("apply %v: %q", apply, found)
		}
		prepareAndRollBack(t, txn.Name{Log: 1, Seq: 1, Branch: 1})
		err := try(t, "the app", func(ctx context.Context, conn *sql.Conn) error {
			_, err := conn.ExecContext(ctx, "DELETE FROM gavel.branch")
			return err
		})
		if err == nil {
			t.Errorf("apply %v: the application may remove rows of branches", apply)
		}
	}
}

func TestFixInApplicationsErrorCanBePasted(t *testing.T) {
	t.Setenv("ADMIN_URL", address(t, "root"))
	execAsRoot(t, "DROP DATABASE IF EXISTS gavel",
		"REVOKE ALL, GRANT OPTION FROM `the app`@localhost",
		"GRANT CREATE, INSERT ON my_stock.* TO `the app`@localhost")
	name := txn.Name{Log: 1, Seq: 9, Branch: 1}
	err := try(t, "the app", func(ctx context.Context, conn *sql.Conn) error {
		b, err := xabranch.Begin(ctx, conn, name, xabranch.BeginOptions{})
		if err == nil {
			reason := b.Prepare(ctx, xabranch.PrepareOptions{}).Reason
			clitest.Paste(t, reason, "gavel init schema").Want(t, exit.OK)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	clitest.Run(t, "init", "schema", "--resource", "s=env:ADMIN_URL", "--role", "gavel@localhost",
		"--apply").Want(t, exit.OK)
	prepareAndRollBack(t, name)
}

// TestApplyAsMasterUser: the privileges are those that Amazon RDS documents for the master user of
// a MariaDB instance. CONNECTION ADMIN is not among them, and nobody there can grant it.
func TestApplyAsMasterUser(t *testing.T) {
	execAsRoot(t, "DROP DATABASE IF EXISTS gavel", "REVOKE ALL, GRANT OPTION FROM gavel@localhost",
		"GRANT ALL ON my_stock.* TO `the app`@localhost", "CREATE USER master@localhost",
		`GRANT SELECT, INSERT, UPDATE, DELETE, CREATE, DROP, RELOAD, PROCESS, REFERENCES, INDEX,
			ALTER, SHOW DATABASES, CREATE TEMPORARY TABLES, LOCK TABLES, EXECUTE,
			REPLICATION CLIENT, CREATE VIEW, SHOW VIEW, CREATE ROUTINE, ALTER ROUTINE, CREATE USER,
			EVENT, TRIGGER, REPLICATION SLAVE ON *.* TO master@localhost WITH GRANT OPTION`)
	defer execAsRoot(t, "DROP USER master@localhost")
	t.Setenv("S", address(t, "master"))
	r := clitest.Run(t, "init", "schema", "--resource", "s=env:S", "--role", "gavel@localhost",
		"--application", "the app@localhost", "--apply")
	r.Want(t, exit.OK, "s: the server is set up")
	if !strings.Contains(r.Err, "CONNECTION ADMIN could not be granted") {
		t.Errorf("it does not say what is missing: %s", r.Err)
	}
	if found := faults(t); len(found) != 1 || !strings.Contains(found[0], "CONNECTION ADMIN") {
		t.Errorf("%q", found)
	}
	prepareAndRollBack(t, txn.Name{Log: 1, Seq: 2, Branch: 1})
}

// TestCommandLineAvoidsWhatMySQLRefuses: system is a reserved word there, and NO_AUTO_CREATE_USER
// is no mode, so one stands in quotes, and the other where MariaDB alone reads it.
func TestCommandLineAvoidsWhatMySQLRefuses(t *testing.T) {
	t.Setenv("S", "mysql://root@db.example/stock")
	out := clitest.Run(t, "init", "schema", "--resource", "s=env:S", "--role", "gavel").
		Want(t, exit.OK).Out
	forMySQL := regexp.MustCompile(`(?s)/\*M!.*?\*/|--[^\n]*`).ReplaceAllString(out, "")
	if strings.Contains(forMySQL, "NO_AUTO_CREATE_USER") ||
		regexp.MustCompile("(?i)[^`]\\bsystem\\b").MatchString(forMySQL) {
		t.Error(forMySQL)
	}
}

// prepareAndRollBack has an application prepare a branch, and the adapter roll it back.
func prepareAndRollBack(t *testing.T, name txn.Name) {
	t.Helper()
	b := participant.Branch{Name: name}
	err := try(t, "the app", func(ctx context.Context, conn *sql.Conn) error {
		branch, err := xabranch.Begin(ctx, conn, name, xabranch.BeginOptions{})
		if err != nil {
			return err
		}
		v := branch.Prepare(ctx, xabranch.PrepareOptions{})
		if v.Vote != txn.VoteYes {
			t.Errorf("vote %s: %s", v.Vote, v.Reason)
		}
		b.Evidence = v.Evidence
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	r, err := mysql.Open(t.Context(), mysql.Config{Name: "s", DSN: maria.DSN("gavel", "my_stock")})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	found, err := r.Rollback(t.Context(), txn.Fence{Log: name.Log, Epoch: 1, LSN: 1},
		[]participant.Branch{b})
	if err != nil || found[0].Standing != txn.StandingRolledBack {
		t.Errorf("%+v: %v", found, err)
	}
}

// TestApplyIsRefused: 4 for who may not, 2 for accounts that are not there and are not made, 1 for
// tables that are something else.
func TestApplyIsRefused(t *testing.T) {
	line := func(account string, more ...string) []string {
		t.Setenv("S", address(t, account))
		return append([]string{"init", "schema", "--apply", "--resource", "s=env:S"}, more...)
	}
	execAsRoot(t, "DROP DATABASE IF EXISTS gavel", "REVOKE ALL, GRANT OPTION FROM guest@localhost",
		"GRANT SELECT ON my_stock.* TO guest@localhost")
	clitest.Run(t, line("guest")...).Want(t, exit.Refused, "denied", "run without --apply")
	clitest.Run(t, line("stranger")...).Want(t, exit.Refused, "run without --apply")
	clitest.Run(t, line("root", "--application", "nobody@localhost")...).Want(t, exit.Usage,
		"Name accounts that exist at the server", "Earlier steps stay")
	err := try(t, "nobody", func(context.Context, *sql.Conn) error { return nil })
	if err == nil {
		t.Error("the account was made")
	}
	execAsRoot(t, "DROP DATABASE gavel", "CREATE DATABASE gavel",
		"CREATE TABLE gavel.identity (one INT) ENGINE = InnoDB")
	clitest.Run(t, line("root")...).Want(t, exit.Failure, "cannot be used")
	bypass := "READ_ONLY ADMIN"
	if maria.MySQL() {
		bypass = "CONNECTION_ADMIN, SUPER"
	}
	execAsRoot(t, "DROP DATABASE gavel", "SET GLOBAL read_only = 1",
		"GRANT ALL ON *.* TO guest@localhost", "REVOKE "+bypass+" ON *.* FROM guest@localhost")
	defer execAsRoot(t, "SET GLOBAL read_only = 0")
	clitest.Run(t, line("guest")...).Want(t, exit.Refused, "Give the URL of the primary")
}

// TestApplyAfterTheGrants: the statements that a refusal names are enough.
func TestApplyAfterTheGrants(t *testing.T) {
	execAsRoot(t, "DROP DATABASE IF EXISTS gavel", "REVOKE ALL, GRANT OPTION FROM guest@localhost",
		"GRANT SELECT ON my_stock.* TO guest@localhost")
	t.Setenv("S", address(t, "guest"))
	line := []string{"init", "schema", "--apply", "--resource", "s=env:S", "--role",
		"gavel@localhost",
		"--application", "the app@localhost"}
	r := clitest.Run(t, line...).Want(t, exit.Refused, "denied", "run without --apply")
	_, rest, _ := strings.Cut(r.Err, "administrator run ")
	grants, _, found := strings.Cut(rest, "; then run this again")
	if !found {
		t.Fatal(r.Err)
	}
	execAsRoot(t, strings.Split(grants, "; ")...)
	clitest.Run(t, line...).Want(t, exit.OK, "the server is set up")
}
