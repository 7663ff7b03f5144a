//go:build integration || soak

package initialize_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	adapter "github.com/gavel-tx/gavel/participant/mysql"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
	"github.com/gavel-tx/gavel/txn"
)

// startMariaDB starts a server that has the databases my_stock and depot, and the account
// app@localhost. The function returns the URL of a login.
func startMariaDB(t *testing.T) (*mariahost.Server, func(login, database string) string) {
	t.Helper()
	srv := testdb.StartMariaDB(t, mariahost.Config{})
	mustExec(t, srv, "CREATE DATABASE my_stock", "CREATE DATABASE depot",
		"CREATE USER app@localhost", "GRANT ALL ON my_stock.* TO app@localhost")
	config, err := mysql.ParseDSN(srv.DSN("root", ""))
	if err != nil {
		t.Fatal(err)
	}
	return srv, func(login, database string) string {
		return "mysql://" + login + "@localhost/" + database + "?socket=" + config.Addr
	}
}

func mustExec(t *testing.T, srv *mariahost.Server, statements ...string) {
	t.Helper()
	if err := srv.Exec(t.Context(), statements...); err != nil {
		t.Fatal(err)
	}
}

func TestMariaDBNextToPostgres(t *testing.T) {
	s := newSite(t, "10")
	srv, urlAs := startMariaDB(t)
	args := []string{s.resource("orders"), "--resource=stock=" + urlAs("root", "my_stock"),
		"--resource=depot=" + urlAs("root", "depot"), "--application=app", "--apply"}
	s.init(append(args, "--application=stock=ap")...).Want(t, exit.Usage, `Did you mean "app"`)
	s.init(append(args, "--role=app@10.%")...).Want(t, exit.Usage, "would take logins from app@")
	s.init(args...).Want(t, exit.OK, "create   account gavel@%", "app@localhost",
		trialPassed+"depot, orders, stock.")
	s.init(args...).Want(t, exit.OK, "There was nothing to change", trialPassed)
	s.init("--apply").Want(t, exit.OK, "There was nothing to change", trialPassed)
	s.init("--application=app", "--apply").Want(t, exit.Usage, "cannot grant to applications")

	set, err := settings.Load(s.config)
	if err != nil {
		t.Fatal(err)
	}
	stock, err := adapter.Open(t.Context(), adapter.Config{Name: "s", DSN: set.Resource["stock"]})
	if err != nil || stock.Close() != nil {
		t.Errorf("the library cannot use the URL of init: %v", err)
	}

	mustExec(t, srv, "DROP TABLE gavel.horizon")
	s.init(args...).Want(t, exit.OK, "upgrade  gavel's tables in the database gavel", trialPassed)
}

func TestMariaDBBranchRefusesOnlyItsOwnDatabase(t *testing.T) {
	srv, urlAs := startMariaDB(t)
	branch := txn.Name{Log: 7, Seq: 1, Branch: 1}
	name, xid := branch.String(), branch.XID()
	mustExec(t, srv, append(xabranch.Schema(), "XA START "+xid,
		"INSERT INTO gavel.branch (name, db, connection, user) VALUES ('"+name+"', 'depot', 0, '')",
		"XA END "+xid, "XA PREPARE "+xid)...)
	s := newSite(t, "10")
	s.init("--resource=a="+urlAs("root", "my_stock"), "--application=app").Want(t, exit.OK)
	s.init("--resource=a="+urlAs("root", "depot"), "--application=app").
		Want(t, exit.Refused, "has the prepared branch "+name)
}

func TestMariaDBByPrintedSQL(t *testing.T) {
	s := newSite(t, "10")
	srv, urlAs := startMariaDB(t)
	script := s.init("--resource=stock="+urlAs("app", "my_stock"), "--application=app", "--sql").
		Want(t, exit.OK).Out
	s.wantUntouched()
	statements := strings.Split(strings.TrimSuffix(strings.TrimSpace(script), ";"), ";\n")
	for range 2 {
		mustExec(t, srv, statements...)
	}
	mustExec(t, srv, "ALTER USER gavel IDENTIFIED BY 'of-gavel' ACCOUNT UNLOCK")
	s.init("--resource=stock="+urlAs("root", "my_stock"), "--application=app", "--apply").Want(t,
		exit.Failure, "keep     gavel's tables", "its password stays as it is")
	if err := os.Remove(s.config); err != nil {
		t.Fatal(err)
	}
	s.init("--resource=stock="+urlAs("gavel:of-gavel", "my_stock"), "--application=app",
		"--apply").Want(t, exit.OK, "keep     gavel's tables", trialPassed+"stock.")
}

func TestMariaDBLogsNoPassword(t *testing.T) {
	s := newSite(t, "10")
	srv, urlAs := startMariaDB(t)
	// Like the binary log, this one has the statements as they arrive.
	file := filepath.Join(filepath.Dir(srv.LogFile()), "statements.log")
	mustExec(t, srv, "SET GLOBAL general_log_file = '"+file+"'", "SET GLOBAL general_log = ON")
	s.init("--resource=stock="+urlAs("root", "my_stock"), "--application=app", "--apply").
		Want(t, exit.OK, trialPassed)
	text, err := os.ReadFile(file)
	if err != nil || !bytes.Contains(text, []byte("CREATE USER")) {
		t.Fatalf("the server has not logged the new account: %v", err)
	}
	if bytes.Contains(text, []byte("Gv1-")) {
		t.Error("the server has logged the password")
	}
}

const xaStartsSQL = `SELECT variable_value + 0 AS n FROM information_schema.global_status
	WHERE variable_name = 'COM_XA_START'`

func TestMariaDBBecomesADelegateOnlyByName(t *testing.T) {
	s := newSite(t, "10")
	srv, urlAs := startMariaDB(t)
	stock := "--resource=stock=" + urlAs("root", "my_stock")
	optIn := func(args ...string) clitest.Result {
		return clitest.Run(t, append([]string{"init", "markers", "--apply"}, args...)...)
	}
	wantDelegate := func(database string, want bool) {
		t.Helper()
		r, err := adapter.Open(t.Context(),
			adapter.Config{Name: "s", DSN: srv.DSN("root", database)})
		if err != nil {
			t.Fatal(err)
		}
		d, err := r.Describe(t.Context())
		if err := errors.Join(err, r.Close()); err != nil || d.Delegate != want {
			t.Errorf("%s is a delegate: %v, %v", database, d.Delegate, err)
		}
	}
	optIn(stock).Want(t, exit.Refused, "Run gavel init for this database first")
	mustExec(t, srv, "CREATE DATABASE gavel", "CREATE TABLE gavel.marker (mine int)")
	s.init(s.resource("orders"), stock, "--resource=depot="+urlAs("root", "depot"),
		"--application=app", "--apply").Want(t, exit.OK, "gavel init markers --resource",
		"Add --config")
	optIn(stock).Want(t, exit.Failure, "cannot be used")
	mustExec(t, srv, "DROP TABLE gavel.marker")
	clitest.Run(t, "init", "markers", "--config", s.config).
		Want(t, exit.OK, "resource stock is left out")
	optIn("--resource=stock="+urlAs("root", "my_stok")).Want(t, exit.Refused, "my_stok")
	optIn(stock, "--application=app").Want(t, exit.Usage, "'app'@'%'", "Name accounts that exist")
	wantDelegate("my_stock", false)

	optIn(stock).Want(t, exit.OK, "with --application: app@localhost")
	for range 2 {
		r := optIn(stock, "--application=app@localhost").Want(t, exit.OK, "stay locked")
		if strings.Contains(r.Err, "still use XA") {
			t.Errorf("an account is reported as omitted: %s", r.Err)
		}
	}
	s.init("--apply").Want(t, exit.OK, "There was nothing to change", trialPassed+"stock.")
	wantDelegate("my_stock", true)
	wantDelegate("depot", false)
	optIn("--resource=depot="+urlAs("root", "depot")).Want(t, exit.OK)
	mustExec(t, srv, "CREATE TABLE depot.starts AS "+xaStartsSQL)
	s.init("--apply").Want(t, exit.OK, trialPassed+"stock.", trialPassed+"depot.")
	// The constraint makes the INSERT fail unless the trials have left the counter unchanged.
	mustExec(t, srv, "CREATE TABLE depot.counts (n int CHECK (n = 1))", "INSERT INTO depot.counts "+
		"SELECT COUNT(*) FROM (SELECT n FROM depot.starts UNION "+xaStartsSQL+") AS seen")

	s.removeGavel(stock, "--sql").Want(t, exit.OK, "DELETE FROM gavel.branch WHERE name = ")
	both := []string{stock, "--resource=depot=" + urlAs("root", "depot")}
	mustExec(t, srv, "DELETE FROM gavel.marker") // The trial's coordinator may have left some.
	s.removeGavel(both...).Want(t, exit.OK, "gavel.marker")
	mustExec(t, srv, "INSERT INTO gavel.marker VALUES ('any', 1, '0100')")
	s.removeGavel(both...).Want(t, exit.Refused, "gavel.marker has decisions",
		"SELECT count(decision) FROM gavel.marker;")
	mustExec(t, srv, "DELETE FROM gavel.marker")
	s.removeGavel(append(both, "--apply")...).Want(t, exit.OK, "drop     account gavel@")
}
