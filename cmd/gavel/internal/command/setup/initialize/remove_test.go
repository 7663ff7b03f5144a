//go:build integration || soak

package initialize_test

import (
	"database/sql"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/dbsetup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// removeGavel runs init --remove, after the backends of a stopped coordinator have exited.
func (s *site) removeGavel(args ...string) clitest.Result {
	s.Helper()
	testmain.Await(s.T, "the end of gavel's sessions", func() bool {
		return s.query("postgres", "SELECT count(*) FROM pg_stat_activity "+
			"WHERE application_name ~ '^gavel' OR usename = 'gavel'") == "0"
	})
	return s.init(append(args, "--remove")...)
}

func (s *site) wantDump(want string) {
	s.Helper()
	if got := testdb.DumpSchemas(s.T, s.srv); got != want {
		s.Errorf("the dump is\n%s\nwant\n%s", got, want)
	}
}

func TestRemovalRestoresTheServer(t *testing.T) {
	s := newSite(t, "10")
	s.exec("postgres", "REVOKE CONNECT ON DATABASE orders FROM PUBLIC")
	before := testdb.DumpSchemas(t, s.srv)
	s.initBoth("--apply").Want(t, exit.OK)
	s.removeGavel().Want(t, exit.OK, "drop     role gavel and", "Nothing was changed")
	for says, args := range map[string][]string{
		"--resource must name": {},
		"cannot be used with":  {s.resource("orders"), "--application=app"},
		"another database":     {"--resource=orders=" + s.srv.TCPDSN("billing")},
		"has the name orders":  {"--resource=shop=" + s.srv.TCPDSN("orders")},
	} {
		s.removeGavel(append(args, "--apply")...).Want(t, exit.Usage, says)
	}
	// Without the settings, only the server shows that billing needs the roles.
	r := s.elsewhere().removeGavel(s.resource("orders"))
	if strings.Contains(r.Out, "drop     role") {
		t.Fatal("a shared role would be dropped")
	}
	s.removeGavel(s.resource("orders"), "--apply").Want(t, exit.OK, "keep     role gavel_owner")
	s.init("--apply").Want(t, exit.OK, "There was nothing to change", trialPassed+"billing.")

	script := s.removeGavel(s.resource("billing"), "--sql").Want(t, exit.OK).Out
	s.exec("billing", script)
	s.wantDump(before)
	s.removeGavel(s.resource("billing"), "--apply").Want(t, exit.OK, "remove   billing", "delete ")
	s.removeGavel(s.resource("billing")).Want(t, exit.OK, "There is nothing to remove")
	s.initBoth().Want(t, exit.OK, "keep     log")
	s.initBoth("--apply").Want(t, exit.OK, trialPassed)
}

func TestRemovalRevokesTheGrantForRestorePoints(t *testing.T) {
	s := newSite(t, "10")
	s.initBoth("--apply", "--grpc", testmain.ReservedAddr(t), "--http", testmain.ReservedAddr(t)).
		Want(t, exit.OK)
	s.exec("orders", dbsetup.RestorePointGrant("gavel"))
	s.exec("billing", dbsetup.RestorePointGrant("gavel"))
	s.removeGavel(s.resource("orders"), s.resource("billing"), "--apply").
		Want(t, exit.OK, "drop     role gavel and")
}

func TestRemovalRefusesToLoseData(t *testing.T) {
	s := newSite(t, "10")
	orders := s.resource("orders")
	s.init(orders, "--application=app", "--apply").Want(t, exit.OK)
	script := s.removeGavel(orders, "--sql").Want(t, exit.OK).Out
	name := txn.Name{Log: 7, Seq: 1, Branch: 1}.String()
	for _, c := range []struct{ says, seed, cure string }{
		{"branches are prepared", "BEGIN; PREPARE TRANSACTION '" + name + "'",
			"ROLLBACK PREPARED '" + name + "'"},
		{"messages are unsent", "INSERT INTO gavel.message (topic, dead) VALUES ('t', now())",
			"DELETE FROM gavel.message"},
		{"notifications are unsent", "SELECT gavel.pg_notify('t', '')", "DELETE FROM gavel.outbox"},
		{"SELECT count(decision)", "INSERT INTO gavel.marker VALUES (gen_random_uuid(), 'c')",
			"DELETE FROM gavel.marker"},
		{"view public.mine", "CREATE VIEW mine AS TABLE gavel.message", "DROP VIEW mine"},
		{"table public.mine", "CREATE TABLE mine (m gavel.received)", "DROP TABLE mine"},
	} {
		s.exec("orders", c.seed)
		if err := s.srv.Exec(t.Context(), "orders", script); err == nil {
			t.Fatalf("%s: the tables were dropped", c.says)
		}
		s.removeGavel(orders, "--apply").Want(t, exit.Refused, c.says, "Nothing was changed")
		s.exec("orders", c.cure)
	}
	s.exec("orders", "CREATE FUNCTION mine() RETURNS void LANGUAGE plpgsql AS "+
		"$$BEGIN PERFORM gavel.pg_notify('t', ''); END$$")
	if r := s.removeGavel(orders, "--sql").Want(t, exit.Refused, "public.mine()"); r.Out != "" {
		t.Errorf("a refused removal printed %s", r.Out)
	}
	s.exec("orders", "DROP FUNCTION mine", "BEGIN; PREPARE TRANSACTION 'theirs'")
	s.removeGavel(orders, "--apply").Want(t, exit.OK, "would not start without it")
	s.restart()
}

func TestRemovalWaitsForLoggedTransactions(t *testing.T) {
	s := newSite(t, "10")
	s.init(s.resource("orders"), "--application=app", "--apply").Want(t, exit.OK)
	// The log's open transactions have branches at bank_a, where none is prepared.
	s.write(s.config, strings.NewReplacer(filepath.Join(s.dir, "log"), clitest.MakeCrash(t).Log,
		"orders:", "bank_a:").Replace(s.files()[s.config]))
	r := s.removeGavel("--resource=bank_a="+s.srv.TCPDSN("orders"), "--apply")
	if r.Code == exit.OK {
		t.Fatal("a database that recovery needs was removed")
	}
	r.Want(t, exit.Refused, "the log has the unfinished transaction")
	if r = s.elsewhere().removeGavel(s.resource("orders"), "--apply"); r.Code == exit.OK {
		t.Fatal("the database was removed without its log")
	}
	r.Want(t, exit.Refused, "does not exist", "pass --config")
	s.elsewhere().removeGavel(s.resource("orders"), "--sql").Want(t, exit.OK, "-- WARNING", "DROP")
}

func TestRemovalFindsCoordinatorWithoutSessions(t *testing.T) {
	s := newSite(t, "10")
	s.initBoth("--apply", "--grpc", testmain.ReservedAddr(t), "--http", testmain.ReservedAddr(t)).
		Want(t, exit.OK)
	s.exec("postgres", "ALTER ROLE gavel NOLOGIN")
	startCoordinator(t, s.config)
	s.removeGavel(s.resource("orders"), "--apply").Want(t, exit.Refused, "a coordinator uses")
}

func TestSavedRemovalKeepsOwnerRoleInUse(t *testing.T) {
	s := newSite(t, "10")
	s.exec("postgres", "CREATE ROLE gavel LOGIN")
	orders := "--resource=orders=" + s.srv.DSN("orders")
	s.init(orders, "--application=app", "--apply").Want(t, exit.OK)
	script := s.removeGavel(orders, "--sql").Want(t, exit.OK, `DROP ROLE "gavel_owner"`).Out
	s.init("--resource=billing="+s.srv.DSN("billing"), "--application=app", "--apply").
		Want(t, exit.OK)
	s.removeGavel(orders).Want(t, exit.OK, "keep     role gavel_owner")
	if err := s.srv.Exec(t.Context(), "orders", script); err == nil {
		t.Fatal("the owner role of billing was dropped")
	}
	s.removeGavel("--resource=orders="+s.urlAs("app", "of-app", "orders"), "--sql").
		Want(t, exit.Refused, "Pass an administrator's URL")
}

func TestRemovalKeepsTheUsersEmptySchema(t *testing.T) {
	s := newSite(t, "10")
	s.exec("orders", "CREATE SCHEMA gavel AUTHORIZATION app")
	s.exec("billing", "CREATE SCHEMA gavel", "COMMENT ON SCHEMA gavel IS 'ours'")
	s.initBoth("--apply").Want(t, exit.OK)
	s.removeGavel(s.resource("orders"), s.resource("billing"), "--apply").
		Want(t, exit.OK, "drop     role gavel and")
	s.exec("orders", "DROP SCHEMA gavel")
	s.exec("billing", "DROP SCHEMA gavel")
}

func TestRemovalKeepsWhatInitDidNotCreate(t *testing.T) {
	s := newSite(t, "10")
	s.exec("postgres", "CREATE ROLE gavel LOGIN", "CREATE SCHEMA gavel",
		"CREATE TABLE gavel.witness (name text)")
	s.exec("orders", "CREATE SCHEMA gavel", "CREATE TABLE gavel.mine (id serial)",
		"CREATE FUNCTION gavel.pg_notify(int) RETURNS int RETURN 1")
	clitest.Run(t, "log", "init", s.srv.DSN("billing")).Want(t, exit.OK)
	args := []string{"--resource=orders=" + s.srv.DSN("orders"),
		"--resource=billing=" + s.srv.DSN("billing"), "--apply"}
	s.init(append(args, "--application=app")...).Want(t, exit.OK)
	r := s.removeGavel(append(args, s.resource("postgres"))...)
	if s.query("postgres", "to_regclass('gavel.witness') IS NULL") == "true" {
		t.Fatal("the user's table was dropped")
	}
	r.Want(t, exit.OK, "drop     role gavel_owner\n", "keep     role gavel:")
	s.exec("orders", "SELECT gavel.pg_notify(id) FROM gavel.mine", "SET ROLE gavel")
	clitest.Run(t, "log", "verify", s.srv.DSN("billing")).Want(t, exit.OK)
}

func TestSetUpOfAReleaseIsRecognized(t *testing.T) {
	s := newSite(t, "10")
	before := testdb.DumpSchemas(t, s.srv)
	stored, err := os.ReadFile(releases + "0.3.0/init.txt")
	if err == nil {
		err = os.MkdirAll(filepath.Join(s.dir, "secrets"), 0o700)
	}
	if err != nil {
		t.Fatal(err)
	}
	text := strings.NewReplacer("={dir}", "="+url.PathEscape(s.dir), "{dir}", s.dir, "{port}",
		fmt.Sprint(s.srv.Port()), "CREATE ROLE app;", "").Replace("\n" + string(stored))
	for _, file := range strings.Split(text, "\n-- ")[1:] {
		if name, body, _ := strings.Cut(file, " --\n"); name == "sql" {
			s.exec("postgres", body)
		} else if !strings.Contains(name, "certs") {
			s.write(filepath.Join(s.dir, name), body)
		}
	}
	bank := "--resource=bank_a=" + s.srv.TCPDSN("postgres")
	s.elsewhere().init(bank, "--application=app").Want(t, exit.Refused, "was set up elsewhere")
	s.elsewhere().removeGavel(bank).Want(t, exit.Refused, `DROP ROLE "gavel";`, "nothing shows")
	s.removeGavel(bank, "--apply").Want(t, exit.Refused, "there is no log in")
	clitest.Run(t, "log", "init", filepath.Join(s.dir, "log")).Want(t, exit.OK)
	// A release marked no schema, so the schema may be the user's.
	r := s.removeGavel(bank, "--apply").Want(t, exit.OK, "DROP SCHEMA gavel;")
	s.exec("postgres", listPrintedSQL(r.Out)...)
	s.wantDump(before)
}

// mysqlStateSQL lists the databases, accounts and grants of a server.
const mysqlStateSQL = `SELECT CONCAT_WS(' ',
	(SELECT GROUP_CONCAT(schema_name ORDER BY 1) FROM information_schema.schemata),
	(SELECT COUNT(*) FROM mysql.user), (SELECT COUNT(*) FROM mysql.db),
	(SELECT COUNT(*) FROM mysql.tables_priv))`

func TestMariaDBRemovalRestoresTheServer(t *testing.T) {
	s := newSite(t, "10")
	srv, urlAs := startMariaDB(t)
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
	remove := func(resource string) clitest.Result {
		testmain.Await(t, "the end of gavel's sessions", func() bool {
			return query("SELECT COUNT(*) FROM information_schema.processlist "+
				"WHERE user = 'gavel'") == "0"
		})
		return s.init("--remove", "--apply", resource)
	}
	before := query(mysqlStateSQL)
	stock := "--resource=stock=" + urlAs("root", "my_stock")
	depot := "--resource=depot=" + urlAs("root", "depot")
	s.init(stock, depot, "--application=app", "--apply", "--grpc", testmain.ReservedAddr(t),
		"--http", testmain.ReservedAddr(t)).Want(t, exit.OK)
	t.Run("running coordinator", func(t *testing.T) {
		startCoordinator(t, s.config)
		s.init("--apply").Want(t, exit.OK, trialPassed)
		s.init("--remove", depot).Want(t, exit.Refused, "a coordinator uses")
	})
	s.init("--remove", "--sql").Want(t, exit.Refused, "Pass an administrator's URL")
	remove(depot).Want(t, exit.OK, "accounts, for database my_stock")
	s.elsewhere().init(stock, "--application=app").Want(t, exit.Refused, "has worked at resource")
	// Earlier releases left only the generated password.
	mark := strings.TrimSuffix(s.passwordFile("gavel"), "password") + "created"
	text, isMarked := s.files()[mark]
	s.remove(mark)
	s.init("--remove", stock, "--sql").Want(t, exit.OK, "DROP USER")
	if isMarked {
		s.write(mark, text)
	}
	mustExec(t, srv, "ALTER USER gavel IDENTIFIED BY 'of-gavel'",
		"CREATE VIEW depot.mine AS SELECT name FROM gavel.branch")
	s.write(s.passwordFile("gavel"), "of-gavel\n")
	s.init("--apply").Want(t, exit.OK, "There was nothing to change", trialPassed+"stock.")
	remove(stock).Want(t, exit.Refused, "view depot.mine")

	xid := txn.Name{Log: 7, Seq: 1, Branch: 1}.XID()
	mustExec(t, srv, "DROP VIEW depot.mine", "CREATE TABLE gavel.mine (id int)", "XA START "+xid,
		"INSERT INTO gavel.mine VALUES (1)", "XA END "+xid, "XA PREPARE "+xid)
	remove(stock).Want(t, exit.Refused, "branches are prepared")
	mustExec(t, srv, "XA ROLLBACK "+xid)
	s.init("--remove", stock).Want(t, exit.OK, "keep     the database gavel, for mine")
	mustExec(t, srv, "DROP TABLE gavel.mine")
	remove(stock).Want(t, exit.OK, "drop     account gavel@%")
	if after := query(mysqlStateSQL); after != before {
		t.Errorf("the server has %s, want %s", after, before)
	}
	remove(stock).Want(t, exit.OK, "There was nothing to change")
}
