//go:build integration || soak

package initialize_test

import (
	"context"
	"os"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/cli"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// TestMarkersCommandLine: what cannot be meant is refused before anything is connected to.
func TestMarkersCommandLine(t *testing.T) {
	t.Setenv("A", "postgres://gavel:hush@db.example/bank?sslmode=disable")
	for line, want := range map[string]string{
		"":                                    "--resource must be given at least once",
		"--resource nope":                     "NAME=URL",
		"--resource a=env:A --timeout 0s":     "must be positive",
		"--resource a=env:A --application=":   "must name a role",
		"--resource a=env:NOTHING":            "resource a: the environment variable NOTHING",
		"--resource a=nonsense:1":             "resource a: the URL must begin with",
		"--resource a=kv:/tmp":                "resource a is not a PostgreSQL database",
		"--resource a=grpc://127.0.0.1:1":     "through a sidecar",
		"--resource a=postgres://h:x%25/b":    "resource a: ",
		"--resource a=env:A --aply":           "Did you mean --apply?",
		"--resource a=env:A --resource b=kv:": "resource b: kv: must be followed by a directory",
	} {
		r := clitest.Run(t, append([]string{"init", "markers"}, strings.Fields(line)...)...)
		if r.Want(t, exit.Usage, want); r.Out != "" {
			t.Errorf("%s: %s", line, r.Out)
		}
	}
}

// TestMarkersCommandLineUnreachable: 3, and nothing is said to be done.
func TestMarkersCommandLineUnreachable(t *testing.T) {
	r := clitest.Run(t, "init", "markers", "--apply", "--resource",
		"a=postgres://"+testmain.RefusingAddr(t)+"/x?sslmode=disable", "--application", "app")
	if r.Want(t, exit.Unreachable, "resource a: "); r.Out != "" {
		t.Error(r.Out)
	}
}

func TestInterruptIsNotReportedAsUnreachable(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for command, scheme := range map[string]string{"markers": "postgres", "schema": "mysql"} {
		var out strings.Builder
		url := scheme + "://gavel@" + testmain.RefusingAddr(t) + "/x"
		code := cli.Run(ctx, ui.IO{Out: &out, Err: &out, Getenv: os.Getenv},
			[]string{"init", command, "--apply", "--resource", "a=" + url})
		if code != exit.Interrupted {
			t.Errorf("%s: exit code %d\n%s", scheme, code, &out)
		}
	}
}

// postgresURL is the URL of a database as a role, or as the superuser.
func postgresURL(database, role string) string {
	if role == "" {
		return srv.TCPDSN(database)
	}
	return srv.DSN(database) + "&user=" + role
}

// TestMarkersApplyIsRefused: 4 for who may not, 2 for roles that are not there, 1 for a table that
// is no place for markers; and nothing of it is done.
func TestMarkersApplyIsRefused(t *testing.T) {
	testdb.CreateDatabase(t, srv, "strict")
	line := func(role string, more ...string) []string {
		t.Setenv("A", postgresURL("strict", role))
		return append([]string{"init", "markers", "--apply", "--resource", "a=env:A"}, more...)
	}
	clitest.Run(t, line("keeper", "--role", "gavel")...).Want(t, exit.Refused,
		"permission denied", "Nothing was changed",
		`run GRANT CREATE ON DATABASE strict TO keeper; then run this again`)
	clitest.Run(t, line("", "--application", "nobody")...).Want(t, exit.Usage,
		`role "nobody" does not exist`, "Nothing was changed")
	if err := srv.Exec(t.Context(), "strict", "CREATE SCHEMA gavel"); err != nil {
		t.Errorf("something of it was done: %v", err)
	}
	testdb.Exec(t, srv, "strict",
		"CREATE UNLOGGED TABLE gavel.marker (txid uuid PRIMARY KEY, decision bytea)")
	clitest.Run(t, line("")...).Want(t, exit.Failure, "survives a crash")
	testdb.Exec(t, srv, "strict", `DROP TABLE gavel.marker;
		CREATE TABLE gavel.marker (txid uuid PRIMARY KEY, decision bytea);
		GRANT CREATE ON DATABASE strict TO keeper;
		GRANT CREATE, USAGE ON SCHEMA gavel TO keeper`)
	clitest.Run(t, line("keeper", "--role", "gavel")...).Want(t, exit.Refused, "must be owner",
		"Give the URL of role postgres, which owns the existing schema or table, and --role gavel")
	// Who may use a schema, and not grant that, is told so by a mere WARNING.
	testdb.Exec(t, srv, "strict", "ALTER TABLE gavel.marker OWNER TO keeper")
	clitest.Run(t, line("keeper", "--role", "gavel")...).Want(t, exit.Failure,
		"no privileges were granted")
}

// TestApplyAfterTheGrant: the statement that a refusal names is enough.
func TestApplyAfterTheGrant(t *testing.T) {
	testdb.CreateDatabase(t, srv, "granted")
	t.Setenv("A", postgresURL("granted", "keeper"))
	line := []string{"init", "markers", "--apply", "--resource", "a=env:A", "--role", "gavel"}
	r := clitest.Run(t, line...).Want(t, exit.Refused, "Nothing was changed")
	_, rest, _ := strings.Cut(r.Err, "run GRANT")
	grant, _, found := strings.Cut(rest, ";")
	if !found {
		t.Fatal(r.Err)
	}
	testdb.Exec(t, srv, "granted", "GRANT"+grant)
	clitest.Run(t, line...).Want(t, exit.OK, "markers are set up")
}

// TestApplyOnAStandby names the primary as the place.
func TestApplyOnAStandby(t *testing.T) {
	standby := testdb.StartPostgres(t, pghost.Config{Name: "standby", StandbyOf: srv})
	t.Setenv("A", standby.TCPDSN("postgres"))
	clitest.Run(t, "init", "markers", "--apply", "--resource", "a=env:A").Want(t, exit.Refused,
		"standby", "Nothing was changed")
}
