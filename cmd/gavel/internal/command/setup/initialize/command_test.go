//go:build integration || soak

package initialize_test

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/cli"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/lab/etcdhost"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txn"
)

func TestTwoResourcesOnOneServer(t *testing.T) {
	s := newSite(t, "0")
	const restart = "Restart the server of billing, orders:"
	plan := s.initBoth().Want(t, exit.OK, restart, "Nothing was changed",
		"create   gavel's tables: fence, markers, outbox, witness")
	for _, once := range []string{"create   role gavel,", "a new password", "set      max_prep"} {
		if n := strings.Count(plan.Out, once); n != 1 {
			t.Errorf("the plan has %q %d times", once, n)
		}
	}
	s.wantUntouched()

	s.initBoth("--apply").Want(t, exit.Failure, restart, "docs/guides/django.md")
	before := s.files()
	s.initBoth("--apply").Want(t, exit.Failure, restart, "There was nothing to change")
	s.restart()
	s.init("--apply").Want(t, exit.OK, "There was nothing to change",
		trialPassed+"billing, orders.")
	if !maps.Equal(before, s.files()) {
		t.Errorf("later runs have changed files")
	}
	clitest.Run(t, "log", "dump", filepath.Join(s.dir, "log")).Want(t, exit.OK, "COMMIT")

	s.exec("postgres", `CREATE ROLE "O'Neil $do$" LOGIN`)
	s.init(s.resource("orders"), "--application=O'Neil $do$", "--apply").Want(t, exit.OK,
		"grant    gavel_owner to O'Neil $do$",
		"grant    the use of gavel's tables: fence, markers, outbox, serializable\n")
}

func TestMissingLogIsNotReplaced(t *testing.T) {
	s := newSite(t, "10")
	s.initBoth("--apply").Want(t, exit.OK, trialPassed)
	log := filepath.Join(s.dir, "log")
	s.remove(log)
	s.initBoth("--apply").Want(t, exit.Refused, "There is no log in", "was written for one")

	s.remove(s.config)
	s.initBoth().Want(t, exit.Refused, "a witness in the resources saw one")
	s.exec("orders", "DELETE FROM gavel.witness")
	s.exec("billing", "DELETE FROM gavel.witness")
	s.initBoth().Want(t, exit.OK, "has gavel's tables already")
	name := txn.Name{Log: 7, Seq: 1, Branch: 1}.String()
	s.exec("orders", "BEGIN; PREPARE TRANSACTION '"+name+"'")
	s.initBoth("--apply").Want(t, exit.Refused, "resource orders has the prepared branch "+name)
	s.exec("orders", "ROLLBACK PREPARED '"+name+"'",
		"INSERT INTO gavel.witness VALUES ('000000000007', 1, 1)")
	s.initBoth("--apply").Want(t, exit.Refused, "a witness in the resources saw one")
	if _, err := os.Stat(log); err == nil {
		t.Error("a log was made")
	}
}

func TestExistingRoleKeepsItsPassword(t *testing.T) {
	s := newSite(t, "10")
	s.exec("postgres", "CREATE ROLE gavel LOGIN PASSWORD 'of-gavel'")
	const verifier = "SELECT rolpassword FROM pg_authid WHERE rolname = 'gavel'"
	before := s.query("postgres", verifier)
	r := s.initBoth("--apply").Want(t, exit.Failure, "its password stays as it is. Write it into")
	_, file, _ := strings.Cut(r.Out, "Write it into\n")
	file, _, _ = strings.Cut(strings.TrimSpace(file), "\n")

	s.write(file, "wrong\n")
	s.initBoth("--apply").Want(t, exit.Failure, "Role gavel cannot log in at orders", file)
	if s.files()[file] != "wrong\n" {
		t.Error("the password file was replaced")
	}
	s.write(file, "of-gavel\n")
	s.init("--apply").Want(t, exit.OK, trialPassed)
	if s.query("postgres", verifier) != before {
		t.Error("the role has another password")
	}
}

func TestTerminalIsAskedForWhatIsMissing(t *testing.T) {
	s := newSite(t, "10")
	s.exec("postgres", "CREATE ROLE gavel LOGIN PASSWORD 'of-gavel'")
	answers := []string{"no name", "orders", "db-a", s.srv.TCPDSN("orders"), "billing",
		s.srv.TCPDSN("billing"), "", "app", "", "stock", "orders", "wrong", "of-gavel", "y"}
	var out bytes.Buffer
	code := cli.Run(t.Context(), ui.IO{In: strings.NewReader(strings.Join(answers, "\n") + "\n"),
		Out: &out, Err: &out, Terminal: true, Getenv: os.Getenv, Now: time.Now},
		[]string{"init", "--config", s.config, "--timeout=1m"})
	t.Log(&out)
	clitest.Result{Code: code, Out: out.String()}.Want(t, exit.OK, "a resource name must be",
		"The login fails", "at orders [app]:", "The price:",
		"the delegate must be one of billing, orders", "choose   this database as the delegate",
		trialPassed+"billing, orders.")
	if got := s.files()[s.passwordFile("gavel")]; got != "of-gavel\n" {
		t.Errorf("the password file has %q", got)
	}
}

// An administrator runs the SQL twice, the second time from a file with CRLF line endings. The
// operator has only the URL of the coordinator's role.
func TestPrintedSQLIsEnough(t *testing.T) {
	s := newSite(t, "10")
	script := s.init("--resource=orders="+s.urlAs("app", "of-app", "orders"), "--application=app",
		"--sql").Want(t, exit.OK).Out
	s.wantUntouched()
	s.exec("orders", script, strings.ReplaceAll(script, "\n", "\r\n"),
		"ALTER ROLE gavel PASSWORD 'of-gavel'")
	r := s.init("--resource=orders="+s.urlAs("gavel", "of-gavel", "orders"), "--application=app",
		"--apply").Want(t, exit.OK, "keep     gavel's tables: fence, markers, outbox, witness",
		"store    the URL of role gavel", trialPassed+"orders.")
	if strings.Contains(r.Out, "grant ") || strings.Contains(s.files()[s.config], "of-gavel") {
		t.Errorf("the SQL lacks a grant, or the settings have the password")
	}
}

func TestManagedServerNeedsNoSuperuser(t *testing.T) {
	s := newSite(t, "0")
	s.exec("postgres", testdb.AmazonRoles, "ALTER ROLE admin PASSWORD 'of-admin'",
		"ALTER DATABASE orders OWNER TO admin", "REVOKE CONNECT ON DATABASE orders FROM PUBLIC")
	args := []string{"--resource=orders=" + s.urlAs("admin", "of-admin", "orders"),
		"--application=app", "--data=file:" + filepath.Join(t.TempDir(), "url"), "--apply"}
	s.write(strings.TrimPrefix(args[2], "--data=file:"), s.urlAs("admin", "of-admin", "gavel"))
	s.init(args...).Want(t, exit.Failure, "grant    CONNECT to gavel", "create   database gavel",
		"set max_prepared_transactions to 100 in the DB parameter group", "witness")
	err := s.srv.Configure(t.Context(), map[string]string{"max_prepared_transactions": "100"})
	if err != nil {
		t.Fatal(err)
	}
	s.restart()
	s.init(args...).Want(t, exit.OK, "There was nothing to change", trialPassed+"orders.")
	if s.query("gavel", "SELECT pg_has_role('gavel', 'rds_replication', 'MEMBER')") != "true" {
		t.Error("the coordinator cannot verify a switchover")
	}
	s.removeGavel(args[0], "--apply").Want(t, exit.OK, "drop     role gavel and role gavel_owner")
	if s.query("gavel", "SELECT has_database_privilege('app', 'gavel', 'CONNECT')") != "false" {
		t.Error("the application can connect to the log's database")
	}
}

func TestLogInEtcd(t *testing.T) {
	s := newSite(t, "10")
	data := "--data=" + testdb.Etcd(t, etcdhost.Config{Members: 1}).URL("bank")
	s.initBoth(data, "--apply").Want(t, exit.OK, "create   a new log", trialPassed,
		"Start a standby coordinator")
	// Its coordinator could take the log from one that only stalls.
	s.initBoth(data, "--apply").Want(t, exit.Failure, "There was nothing to change",
		"no trial commit")
}

func TestResourceIsAddedWhileTheCoordinatorRuns(t *testing.T) {
	s := newSite(t, "10")
	grpc := testmain.ReservedAddr(t)
	s.init(s.resource("orders"), "--application=app", "--grpc", grpc, "--http",
		testmain.ReservedAddr(t), "--host=localhost", "--apply").Want(t, exit.OK,
		"create   the certificate coordinator, for coordinator, localhost")
	edited := s.files()[s.config] + "  store: kv:" + t.TempDir() + "\ngrace: 3s # ours\n"
	s.write(s.config, edited)
	startCoordinator(t, s.config)

	s.init(s.resource("billing"), "--application=app", "--apply").Want(t, exit.OK,
		"add      billing", "has loaded billing", trialPassed+"billing.")
	if r := s.init("--apply").Want(t, exit.OK, trialPassed+"billing, orders."); strings.Contains(
		r.Out, "Start the coordinator") {
		t.Error("the running coordinator was not noticed")
	}
	for line := range strings.Lines(edited) {
		if !strings.Contains(s.files()[s.config], line) {
			t.Errorf("the settings have lost %q", line)
		}
	}
	s.passwordFile("gavel")
	s.init("--grpc=127.0.0.1:1").Want(t, exit.Usage, "--grpc differs")
	s.init("--host=other.example").Want(t, exit.Usage, "never replaced")
	s.init("--resource=orders="+s.srv.TCPDSN("billing")).Want(t, exit.Usage, "another database")
}

func TestOtherServerIsNotChanged(t *testing.T) {
	s := newSite(t, "10")
	s.initBoth("--apply").Want(t, exit.OK)
	other := &site{T: t, dir: filepath.Join(s.dir, "none"),
		srv: testdb.StartPostgres(t, pghost.Config{})}
	s.init("--resource=orders="+other.srv.DSN("postgres"), "--apply").Want(t, exit.Usage,
		"another database")
	other.wantUntouched()
}

func TestApplicationNeedsAnOwnerRoleOrAGrant(t *testing.T) {
	s := newSite(t, "10")
	s.initBoth("--apply").Want(t, exit.OK)
	s.write(s.config, strings.ReplaceAll(s.files()[s.config], "gavel_owner_role=gavel_owner&", ""))
	s.initBoth("--apply").Want(t, exit.Failure, "Add gavel_owner_role=", `GRANT "app" TO "gavel"`)
}

func TestMistakesChangeNothing(t *testing.T) {
	s := newSite(t, "10")
	orders, app := s.resource("orders"), "--application=app"
	for says, args := range map[string][]string{
		"--resource must be given":  {},
		"has no --application":      {orders},
		`Did you mean "app"`:        {orders, "--application=apps"},
		"must be that of a --resou": {orders, "--application=billing=app"},
		"are the same database":     {orders, app, "--resource=b=" + s.srv.DSN("orders")},
		"is not a PostgreSQL":       {"--resource=a=kv:dir", app},
		"--role must be the name":   {orders, app, "--role=" + s.srv.TCPDSN("orders")},
		"--host must be":            {orders, app, "--host=a:1"},
		"--lossless needs":          {orders, app, "--lossless"},
		"needs its own database":    {orders, app, "--data=" + s.srv.DSN("orders")},
	} {
		s.init(append(args, "--apply")...).Want(t, exit.Usage, says)
	}
	s.initBoth("--resource=zoo=postgres://u@"+testmain.RefusingAddr(t)+"/d", "--apply").
		Want(t, exit.Unreachable, "resource zoo")
	s.initBoth("--grpc=0.0.0.0:7440").Want(t, exit.OK, "create   the certificate app")
	s.wantUntouched()
}

// startCoordinator serves at the addresses of the file, until the test ends.
func startCoordinator(t *testing.T, config string) {
	t.Helper()
	quiet := ui.IO{Out: io.Discard, Err: io.Discard, Getenv: os.Getenv, Now: time.Now}
	done := make(chan struct{})
	go func() {
		defer close(done)
		cli.Run(t.Context(), quiet, []string{"coordinator", "--config", config})
	}()
	t.Cleanup(func() { <-done })
	clitest.Eventually(t, "the coordinator answers", func() bool {
		return clitest.Run(t, "tx", "ls", "--config", config).Code == exit.OK
	})
}

func TestRootLeavesTheSetUpOfAnotherUser(t *testing.T) {
	s := newSite(t, "10")
	s.initBoth("--apply").Want(t, exit.OK)
	if err := os.Chown(s.config, 65534, -1); err != nil {
		t.Fatal("this test needs root:", err)
	}
	s.init("--apply").Want(t, exit.Usage, "belongs to another user than root")
}

func TestLogOfAnAdministratorIsRefused(t *testing.T) {
	s := newSite(t, "10")
	s.exec("postgres", "CREATE DATABASE journal")
	clitest.Run(t, "log", "init", s.srv.DSN("journal")).Want(t, exit.OK)
	s.initBoth("--data="+s.srv.DSN("journal"), "--apply").Want(t, exit.Usage,
		"belong to the administrator")
	s.wantUntouched()
}

func TestTrialUsesTheTokenOfTheSettings(t *testing.T) {
	s := newSite(t, "10")
	s.initBoth("--apply").Want(t, exit.OK, trialPassed)
	access, token := filepath.Join(s.dir, "access.yaml"), filepath.Join(s.dir, "token")
	s.write(token, "a-token-of-the-shop")
	s.write(access, fmt.Sprintf("principals:\n  shop: {role: client, resources: ['*'], token: "+
		"'sha256:%x'}\n", sha256.Sum256([]byte("a-token-of-the-shop"))))
	s.write(s.config, s.files()[s.config]+"access: "+access+"\n")
	s.init("--apply").Want(t, exit.Failure, "no trial commit: the access file does not allow it")
	s.write(s.config, s.files()[s.config]+"client-token: file:"+token+"\n")
	s.init("--apply").Want(t, exit.OK, trialPassed)
}

func TestSidecarsNeedNoTrial(t *testing.T) {
	s := newSite(t, "10")
	s.initBoth("--apply").Want(t, exit.OK)
	head, _, _ := strings.Cut(s.files()[s.config], "resource:\n")
	s.write(s.config, head+"resource:\n  orders: grpc://"+testmain.ReservedAddr(t)+"\n")
	s.init(s.resource("orders"), "--apply").Want(t, exit.OK, "No trial commit applies")
}
