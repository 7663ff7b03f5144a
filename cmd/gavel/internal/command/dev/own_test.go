//go:build integration || soak

package dev_test

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txn"
)

const oneAccount = testdb.Accounts + "INSERT INTO acct VALUES ('x', 100)"

// startOwnBanks starts a developer's servers, each with the database bank.
func startOwnBanks(
	t *testing.T, count int, settings map[string]string,
) (servers []*pghost.Server, flags []string) {
	t.Helper()
	t.Setenv("XDG_STATE_HOME", t.TempDir())
	t.Chdir(t.TempDir())
	for _, name := range []string{"a", "b"}[:count] {
		srv := testdb.StartPostgres(t, pghost.Config{Settings: settings})
		testdb.CreateDatabase(t, srv, "bank", oneAccount)
		servers = append(servers, srv)
		flags = append(flags, "--resource="+name+"="+srv.TCPDSN("bank"))
	}
	return servers, flags
}

// hookedCoordinator calls a function after the branches are prepared.
type hookedCoordinator struct {
	*remote.Client
	beforeCommit func()
}

func (c hookedCoordinator) Commit(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
	if !r.Intent {
		c.beforeCommit()
	}
	return c.Client.Commit(ctx, r)
}

func (d *devProcess) variable(name string) string {
	return regexp.MustCompile(`export ` + name + `=(.*)`).FindStringSubmatch(d.text)[1]
}

// deposit adds 1 at each bank.
func deposit(t *testing.T, servers []*pghost.Server, d *devProcess, beforeCommit func()) {
	t.Helper()
	conn, err := remote.Dial(d.variable("GAVEL_ADDR"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	var banks []*pgxtx.DB
	for i, srv := range servers {
		pool, err := pgxpool.New(t.Context(), srv.TCPDSN("bank"))
		if err != nil {
			t.Fatal(err)
		}
		defer pool.Close()
		banks = append(banks, pgxtx.New("ab"[i:i+1], pool))
	}
	c := client.New(hookedCoordinator{conn, beforeCommit}, client.Ack(txn.AckDecided))
	err = c.InTx(t.Context(), func(ctx context.Context) error {
		for _, bank := range banks {
			if _, err := bank.Exec(ctx, "UPDATE acct SET bal = bal + 1"); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// wantBalances waits for the row locks of prepared branches.
func wantBalances(t *testing.T, servers []*pghost.Server, balances ...string) {
	t.Helper()
	for i, srv := range servers {
		testdb.Exec(t, srv, "bank", `SET lock_timeout = '1min'; DO $$ BEGIN
			ASSERT (SELECT bal FROM acct FOR SHARE) = `+balances[i]+`, 'wrong balance'; END $$`)
	}
}

func wantLogs(t *testing.T, count int) {
	t.Helper()
	logs, err := filepath.Glob(filepath.Join(os.Getenv("XDG_STATE_HOME"), "gavel", "dev", "*",
		"resource-log"))
	if err != nil || len(logs) != count {
		t.Fatalf("the logs are %q (%v), want %d", logs, err, count)
	}
}

// wantRefusal runs the command, which must end without becoming ready.
func wantRefusal(t *testing.T, flags []string, code exit.Code, texts ...string) {
	t.Helper()
	d := newDev(t, flags...)
	d.cmd.Stderr = nil
	out, _ := d.cmd.CombinedOutput()
	if got := d.cmd.ProcessState.ExitCode(); got != int(code) {
		t.Errorf("exit code %d, want %d:\n%s", got, code, out)
	}
	want(t, string(out), texts...)
}

func (d *devProcess) stop() {
	d.t.Helper()
	if code := d.end(syscall.SIGTERM); code != 0 {
		d.t.Fatalf("exit code %d", code)
	}
}

func TestNextRunFinishesTransactions(t *testing.T) {
	servers, flags := startOwnBanks(t, 2, map[string]string{"fsync": "off"})
	d := start(t, flags...)
	want(t, d.text, "/go.md", "/python.md", "/typescript.md", "/java.md")
	for i, signal := range []os.Signal{syscall.SIGKILL, syscall.SIGTERM} {
		deposit(t, servers, d, servers[1].Kill)
		d.end(signal)
		wantLogs(t, 1)
		if err := servers[1].Restart(t.Context()); err != nil {
			t.Fatal(err)
		}
		wantRefusal(t, flags[1:], exit.Refused, "left the prepared branch",
			"--data "+os.Getenv("XDG_STATE_HOME"), "a at 127.0.0.1:")
		t.Chdir(t.TempDir())
		d = start(t, flags...)
		balance := []string{"101", "102"}[i]
		wantBalances(t, servers, balance, balance)
	}
	d.stop()
	wantLogs(t, 0)

	d = start(t, flags...)
	deposit(t, servers, d, func() {})
	wantBalances(t, servers, "103", "103")
	// After a commit, the coordinator also holds worker locks.
	wantRefusal(t, flags, exit.Refused, "another gavel dev serves resource a")
	wantRefusal(t, flags[1:], exit.Refused, "another gavel dev serves resource b")
	d.end(syscall.SIGKILL)
	testdb.Exec(t, servers[1], "postgres", "DROP DATABASE bank (FORCE)")
	testdb.CreateDatabase(t, servers[1], "bank", oneAccount)
	d = start(t, flags...)
	deposit(t, servers, d, func() {})
	wantBalances(t, servers, "104", "101")
	d.stop()
}

func TestLogStaysWhileBranchIsPrepared(t *testing.T) {
	servers, _ := startOwnBanks(t, 1, nil)
	// This administrator is no superuser, so the coordinator cannot finish the branch below.
	srv := servers[0]
	testdb.Exec(t, srv, "bank", "CREATE ROLE me LOGIN CREATEROLE; ALTER DATABASE bank OWNER TO me")
	d := start(t, "--resource=a="+strings.Replace(srv.DSN("bank"), "postgres@", "me@", 1))
	name := regexp.MustCompile(`gavel1\.[^"]+`).FindString(sh(t, "curl -sS "+
		d.variable("GAVEL_URL")+`/gavel.v1.TransactionService/BeginTransaction \
		-H 'Content-Type: application/json' -d '{"resources": ["a"]}'`))
	testdb.Exec(t, srv, "bank", "BEGIN; UPDATE acct SET bal = 0; PREPARE TRANSACTION '"+name+"'")
	d.stop()
	wantLogs(t, 1)

	// A superuser rolls the orphan back before the command reports that it is ready.
	d = start(t, "--resource=a="+srv.DSN("bank"))
	testdb.Exec(t, srv, "bank", "SELECT FROM acct FOR UPDATE NOWAIT", "CREATE ROLE other LOGIN")
	d.stop()
	wantBalances(t, servers, "100")
	other := "--resource=a=" + strings.Replace(srv.DSN("bank"), "postgres@", "other@", 1)
	wantRefusal(t, []string{other}, exit.Refused, "Use the URL of a superuser")
}

func TestLogStaysIfBranchesAreUnknown(t *testing.T) {
	startOwnBanks(t, 0, nil)
	maria := testdb.StartMariaDB(t, mariahost.Config{})
	if err := maria.Exec(t.Context(), "CREATE DATABASE bank"); err != nil {
		t.Fatal(err)
	}
	root, _ := mysql.ParseDSN(maria.DSN("root", "bank"))
	d := start(t, "--resource=m=mysql://root@localhost/bank?socket="+root.Addr)
	if err := maria.Exec(t.Context(), "DROP DATABASE gavel"); err != nil {
		t.Fatal(err)
	}
	d.stop()
	wantLogs(t, 1)
}

func runInit(t *testing.T, application string, resources ...string) {
	t.Helper()
	clitest.Run(t, slices.Concat([]string{"init", "--apply", "--application", application,
		"--timeout", "1m", "--grpc", "127.0.0.1:0", "--http", "127.0.0.1:0"}, resources)...).
		Want(t, exit.OK, "is COMMITTED")
}

func TestDeploymentIsRefused(t *testing.T) {
	servers, flags := startOwnBanks(t, 1, nil)
	srv := servers[0]
	maria := testdb.StartMariaDB(t, mariahost.Config{})
	if err := maria.Exec(t.Context(), "CREATE DATABASE bank", "CREATE USER app"); err != nil {
		t.Fatal(err)
	}
	testdb.Exec(t, srv, "bank", "CREATE ROLE app")
	root, _ := mysql.ParseDSN(maria.DSN("root", "bank"))
	flags = []string{flags[0], "--resource=m=mysql://root@localhost/bank?socket=" + root.Addr}

	// Earlier runs are no deployment, neither for gavel dev nor for gavel init.
	start(t, flags...).stop()
	start(t, flags...).stop()
	wantLogs(t, 0)
	runInit(t, "app", flags...)
	before := testdb.DumpSchemas(t, srv)
	wantRefusal(t, flags[:1], exit.Refused, "another deployment has set up resource a")
	wantRefusal(t, flags[1:], exit.Refused, "another deployment has set up resource m")
	if testdb.DumpSchemas(t, srv) != before {
		t.Error("the refused command changed the database")
	}

	// A dump of the schema has the tables without their rows.
	testdb.Exec(t, srv, "bank", "TRUNCATE gavel.witness")
	start(t, flags[:1]...).stop()
	// Version 0.3.0 recorded no log, and did not mark its role.
	testdb.Exec(t, srv, "bank", "COMMENT ON ROLE gavel IS NULL")
	wantRefusal(t, flags[:1], exit.Refused, "its coordinator has the role gavel")
}

func TestDefaultServerNeedsOneRestart(t *testing.T) {
	servers, flags := startOwnBanks(t, 1, map[string]string{"max_prepared_transactions": "0"})
	srv := servers[0]
	testdb.Exec(t, srv, "bank", "CREATE ROLE app LOGIN; GRANT ALL ON acct TO app")
	flags = []string{flags[0], "--application=app", "--data=kept", "--watch-stdin",
		"--execute=a=" + strings.Replace(srv.DSN("bank"), "postgres@", "app@", 1)}
	wantRefusal(t, flags[:3], exit.Failure, "Restart the server of a", "run this command again")
	if err := srv.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	// The second run knows the idempotency key, because --data keeps the log.
	for range 2 {
		d := newDev(t, flags...)
		in, _ := d.cmd.StdinPipe()
		out, _ := d.cmd.StdoutPipe()
		d.run(out)
		clitest.Run(t, "exec", "--coordinator", d.variable("GAVEL_ADDR"), "--key", "once",
			"a", "UPDATE acct SET bal = bal + 1").Want(t, exit.OK, "COMMITTED")
		_ = in.Close()
		if err := d.cmd.Wait(); err != nil {
			t.Fatalf("after the end of its input: %v", err)
		}
	}
	wantBalances(t, servers, "101")
}

func TestChosenDelegateNeedsNoRestart(t *testing.T) {
	servers, flags := startOwnBanks(t, 1, map[string]string{"max_prepared_transactions": "0"})
	testdb.Exec(t, servers[0], "bank", "CREATE SCHEMA gavel")
	testdb.ChooseDelegate(t, servers[0], "bank")
	d := newDev(t, flags[0], "--watch-stdin")
	in, _ := d.cmd.StdinPipe()
	out, _ := d.cmd.StdoutPipe()
	d.run(out)
	deposit(t, servers, d, func() {})
	_ = in.Close()
	if err := d.cmd.Wait(); err != nil {
		t.Fatalf("after the end of its input: %v", err)
	}
	wantBalances(t, servers, "101")
}

func TestURLsOfLibrariesAreAccepted(t *testing.T) {
	servers, _ := startOwnBanks(t, 1, nil)
	rest := strings.TrimPrefix(servers[0].TCPDSN("bank"), "postgres")
	for _, url := range []string{"postgresql+psycopg" + rest,
		"jdbc:postgresql" + rest + "&loggerLevel=OFF",
		"postgresql" + strings.Replace(rest, "sslmode=disable", "schema=public", 1)} {
		t.Setenv("DATABASE_URL", url)
		start(t, "--resource=a=env:DATABASE_URL").stop()
	}
}

func TestConflictingFlagsAreRefused(t *testing.T) {
	t.Setenv("XDG_STATE_HOME", t.TempDir())
	for flags, text := range map[string]string{
		"--resource=a=env:X --kv":      "cannot be combined",
		"--resource=a=env:X --nodes=3": "cannot be combined",
		"--resource=a=kv:dir":          "must be a writable",
		"--application=app":            "need --resource",
		"--resource=a=env:NOT_SET":     "NOT_SET",
		"--resource=postgres://x":      "NAME=URL",
	} {
		wantRefusal(t, strings.Fields(flags), exit.Usage, text)
	}
}
