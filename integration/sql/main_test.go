//go:build integration || soak

package sql_test

import (
	"io"
	"net/http"
	"os/exec"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// shared is one server with two databases, and the binary, for the whole package.
var shared struct {
	server *pghost.Server
	gavel  string
}

func TestMain(m *testing.M) {
	testmain.Run(m, testdb.SharedGavel(&shared.gavel),
		testdb.Postgres(&shared.server, pghost.Config{Name: "sql"}, roles),
		testdb.Databases(&shared.server, banks, schema))
}

var banks = []string{"bank_a", "bank_b"}

const (
	roles = `CREATE ROLE gavel_owner NOLOGIN; CREATE ROLE app LOGIN; CREATE ROLE gavel LOGIN;
		GRANT gavel_owner TO app, gavel`
	schema = `CREATE TABLE acct (id int PRIMARY KEY, bal bigint NOT NULL CHECK (bal >= 0));
		INSERT INTO acct VALUES (1, 100); GRANT ALL ON acct TO app`
)

// url is the address of a database as a role.
func url(database, role string) string { return shared.server.DSN(database) + "&user=" + role }

// participant starts that of a bank, with its memory in dir. An address keeps it where it was.
func participant(t *testing.T, bank, dir, address string) *testproc.Process {
	t.Helper()
	t.Setenv("SIDECAR", url(bank, "gavel"))
	t.Setenv("APP", url(bank, "app"))
	return testproc.Serve(t, exec.Command(shared.gavel,
		"participant", "--name", bank, "--postgres", "env:SIDECAR", "--owner-role",
		"gavel_owner", "--sql", "env:APP", "--data", dir, "--grpc", address))
}

// coordinator starts one that reaches bank_a by itself, and bank_b by its participant.
func coordinator(t *testing.T, b *testproc.Process) *testproc.Process {
	t.Helper()
	dir := testdb.Log(t)
	t.Setenv("BANK_A", url("bank_a", "gavel")+"&gavel_owner_role=gavel_owner")
	t.Setenv("APP_A", url("bank_a", "app"))
	c := testproc.Serve(t, exec.Command(shared.gavel,
		"coordinator", "--data", dir,
		"--resource", "bank_a=env:BANK_A", "--execute", "bank_a=env:APP_A",
		"--resource", "bank_b=grpc://"+b.GRPC, "--execute", "bank_b"))
	c.AwaitResources(t, banks...)
	return c
}

// do makes a request, and returns the status and what came back.
func do(t *testing.T, r *http.Request) (int, string) {
	t.Helper()
	r.Close = true
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(text)
}

// gavel runs a command to its end, and returns its exit code and what it said.
func gavel(t *testing.T, args ...string) (int, string) {
	t.Helper()
	return testproc.Run(t, exec.CommandContext(t.Context(), shared.gavel, args...))
}

var await = testmain.Await
