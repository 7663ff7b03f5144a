//go:build integration || soak

package operations_test

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/lab/child"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// logPassword is that of the role gavel_log. A URL must encode it.
const logPassword = "hun ter+2&/"

// startLogServer starts a server with the role gavel_log, which may create tables in the database
// postgres.
func startLogServer(t *testing.T) *pghost.Server {
	t.Helper()
	srv := testdb.StartPostgres(t, pghost.Config{Name: "log"})
	testdb.Exec(t, srv, "postgres", "CREATE ROLE gavel_log LOGIN PASSWORD '"+logPassword+"'",
		"GRANT CREATE ON DATABASE postgres TO gavel_log")
	return srv
}

// logAt is the place of a log at a server of startLogServer.
func logAt(srv *pghost.Server, name string) string {
	return clitest.URLAs(srv, "gavel_log", "postgres") + "&gavel_log=" + name
}

// wantNoTables fails the test if a command has created anything.
func wantNoTables(t *testing.T, srv *pghost.Server) {
	t.Helper()
	testdb.Exec(t, srv, "postgres", "DO $$ BEGIN ASSERT to_regnamespace('gavel') IS NULL; END $$")
}

// TestLogInPostgres runs the commands on a log in PostgreSQL: they say what they say about a
// directory.
func TestLogInPostgres(t *testing.T) {
	t.Parallel()
	srv := startLogServer(t)
	t.Run("refusals", func(t *testing.T) { refuseInPostgres(t, srv) })
	for name, test := range map[string]func(*testing.T, *pghost.Server){
		"init": initInPostgres, "secrets": secretsInPostgres, "adopt": adoptInPostgres,
		"move": moveToPostgres, "keys": keysInPostgres,
	} {
		t.Run(name, func(t *testing.T) { test(t, srv) })
	}
}

// refuseInPostgres needs a server without tables, and leaves it so.
func refuseInPostgres(t *testing.T, srv *pghost.Server) {
	at := logAt(srv, "none")
	for _, verb := range []string{"stat", "verify", "dump", "adopt"} {
		clitest.Run(t, "log", verb, at).Want(t, exit.Refused, "no such log: none",
			"gavel log init '"+at+"'", "so it is never created automatically")
	}
	clitest.Run(t, "log", "move", t.TempDir(), at).Want(t, exit.Refused, "Nothing was changed.")
	clitest.Run(t, "log", "init", "--lossless", t.TempDir()).Want(t, exit.Usage, "PostgreSQL")
	testdb.Exec(t, srv, "postgres", "CREATE ROLE powerless LOGIN")
	wrong := fmt.Sprintf("postgres://gavel_log@127.0.0.1:%d/postgres?password=file:%s", srv.Port(),
		writeFile(t, "wrong"))
	for at, said := range map[string]string{
		clitest.URLAs(srv, "powerless", "postgres"): "permission denied for database",
		clitest.URLAs(srv, "gavel_log", "missing"):  `database "missing" does not exist`,
		wrong: "password authentication failed",
	} {
		clitest.Run(t, "log", "init", at).Want(t, exit.Refused, said, "Nothing was changed.",
			"GRANT CREATE ON DATABASE")
	}
	wantNoTables(t, srv)
}

func initInPostgres(t *testing.T, srv *pghost.Server) {
	at := logAt(srv, "new")
	clitest.Run(t, "log", "init", at).Want(t, exit.OK, "created log ", " in "+at)
	id := stat(t, at)["log_id"].(string)
	clitest.Run(t, "log", "init", at).Want(t, exit.Refused, "Nothing was changed.")
	clitest.Run(t, "log", "init", "--if-missing", at).Want(t, exit.OK, id+" is already in "+at)
	clitest.Run(t, "log", "stat", at).Want(t, exit.OK, "epoch     0", "not in use", "in PostgreSQL")
	s := own(t, at)
	// A lease of two seconds can lapse on a busy machine, and the log would be free.
	clitest.Eventually(t, "the owner serves, with a long lease", func() bool {
		testdb.Exec(t, srv, "postgres", `UPDATE gavel.log_lease SET ttl = '1h',
			expires = clock_timestamp() + interval '1h' WHERE expires > clock_timestamp()`)
		return child.Answers(t.Context(), s.HTTP, "/ownerz") && stat(t, at)["owner"] == s.GRPC
	})
	clitest.Run(t, "log", "verify", at).Want(t, exit.OK, "ok: log "+id)
	clitest.Run(t, "log", "adopt", at).Want(t, exit.Refused, "in use by the coordinator at "+s.GRPC)
	s.Stop(t).Want(t, exit.OK)
	clitest.Run(t, "log", "dump", at).Want(t, exit.OK, "epoch 1, process")
}

// secretsInPostgres: each way to give a password leads to the same log, past a host that is down.
func secretsInPostgres(t *testing.T, srv *pghost.Server) {
	rest := fmt.Sprintf("@%s,127.0.0.1:%d/postgres?gavel_log=secret", testmain.RefusingAddr(t),
		srv.Port())
	const encoded = "hun%20ter+2%26%2F"
	whole := "file:" + writeFile(t, "postgresql://gavel_log:"+encoded+rest)
	dir := clitest.Log(t)
	id := stat(t, dir)["log_id"].(string)
	said := []clitest.Result{
		clitest.Run(t, "log", "move", dir, whole).Want(t, exit.OK),
		clitest.Run(t, "log", "stat", dir).Want(t, exit.Refused, "to postgres://gavel_log"+rest),
		clitest.Run(t, "log", "stat", "postgres://gavel_log:"+encoded+rest).Want(t, exit.Usage),
	}
	for _, at := range []string{whole,
		"postgres://gavel_log" + rest + "&password=file:" + writeFile(t, logPassword),
		"postgresql://gavel_log" + rest + "&passfile=" + writeFile(t, "*:*:*:*:"+logPassword)} {
		said = append(said, clitest.Run(t, "log", "stat", at).Want(t, exit.OK, id))
	}
	said = append(said, clitest.Run(t, "log", "adopt", whole).Want(t, exit.OK, "/adopted-"))
	for _, r := range said {
		if strings.Contains(r.Out+r.Err, "ter+2") {
			t.Errorf("the password is shown: %s%s", r.Out, r.Err)
		}
	}
}

func adoptInPostgres(t *testing.T, srv *pghost.Server) {
	c := clitest.MakeSharedCrash(t, logAt(srv, "restored"))
	awaitFree(t, c.Log)
	old := stat(t, c.Log)["log_id"]
	r := clitest.Run(t, "log", "adopt", c.Log, "-o", "json").Want(t, exit.OK,
		`"unfinished_decisions": 1`)
	var adopted struct {
		Aside string `json:"old_files"`
	}
	if err := json.Unmarshal([]byte(r.Out), &adopted); err != nil {
		t.Fatal(err)
	}
	if s := stat(t, adopted.Aside); s["log_id"] != old || s["copy"] != true {
		t.Errorf("%s has %v", adopted.Aside, s)
	}
	clitest.Run(t, "log", "adopt", adopted.Aside).Want(t, exit.Usage, "can only be read")
	clitest.Run(t, append([]string{"recover", "--data", c.Log}, c.Resources()...)...).Want(t,
		exit.Failure, "the log has a commit decision", "Undecided branches", ": 2.")
}

// moveToPostgres: a log goes there, back, and there again, and what it had decided is finished.
func moveToPostgres(t *testing.T, srv *pghost.Server) {
	c := clitest.MakeCrash(t)
	id, at := stat(t, c.Log)["log_id"].(string), logAt(srv, "moved")
	clitest.Run(t, "log", "move", c.Log, at, "--lossless").Want(t, exit.OK,
		"log "+id+" is now in "+at, "with 1 unfinished decisions", "--data '"+at+"'")
	clitest.Run(t, "log", "move", at, c.Log).Want(t, exit.OK, "log "+id+" is now in "+c.Log)
	clitest.Run(t, "log", "stat", at).Want(t, exit.Refused, "was moved to ", c.Log)
	clitest.Run(t, "log", "move", c.Log, at).Want(t, exit.OK)
	testdb.Exec(t, srv, "postgres", `DO $$ BEGIN
		ASSERT NOT (SELECT lossless FROM gavel.log_head WHERE name = 'moved'); END $$`)
	clitest.Run(t, slices.Concat([]string{"recover", "--apply", "--data", at, "--witness",
		t.TempDir()}, c.Resources())...).Want(t, exit.OK, "0 branches remain.")
	if got := c.Has(t, "decided"); got != [2]bool{true, true} {
		t.Errorf("the decided transaction is in %v", got)
	}
	if got := c.Has(t, "undecided"); got != [2]bool{} {
		t.Errorf("the undecided transaction is in %v", got)
	}
}

func TestDocumentedSetUpOfALogCommits(t *testing.T) {
	const path = "../../../../../docs/reference/manual-setup.md"
	home := testdb.StartPostgres(t, pghost.Config{})
	script := testdb.DocumentedSQL(t, path, "CREATE ROLE gavel_log")
	testdb.Exec(t, home, "postgres", strings.Split(strings.TrimSpace(script), "\n")...)
	t.Setenv("LOG_URL", fmt.Sprintf("postgres://gavel_log:secret@127.0.0.1:%d/gavel", home.Port()))
	banks := testdb.StartPostgres(t, pghost.Config{})
	testdb.Exec(t, banks, "postgres", "CREATE ROLE gavel LOGIN REPLICATION PASSWORD 'x'")
	for _, bank := range []string{"A", "B"} {
		name := testdb.NewDatabase(t, banks, doneSchema,
			"GRANT ALL ON ALL TABLES IN SCHEMA public TO gavel")
		t.Setenv("ADMIN_"+bank, banks.DSN(name))
		t.Setenv("COORD_"+bank,
			fmt.Sprintf("postgres://gavel:x@127.0.0.1:%d/%s", banks.Port(), name))
	}
	page, err := os.ReadFile(path)
	rig.Must(t, err)
	_, rest, _ := strings.Cut(string(page), script+"```")
	_, rest, _ = strings.Cut(rest, "```sh\n")
	block, _, _ := strings.Cut(rest, "```")
	flags := []string{"--execute", "bank_a=env:COORD_A", "--execute", "bank_b=env:COORD_B"}
	for line := range strings.Lines(block) {
		if args := strings.Fields(line)[1:]; args[0] == "coordinator" {
			flags = append(flags, args[1:]...)
		} else {
			clitest.Run(t, args...).Want(t, exit.OK)
		}
	}
	s := serveHere(t, flags...)
	testmain.Await(t, "a commit", func() bool {
		return runAt(t, s, "exec", "--key", "one", "bank_a", insertDone("one"),
			"bank_b", insertDone("one")).Code == exit.OK
	})
}
