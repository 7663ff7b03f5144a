//go:build integration || soak

package operations_test

import (
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/cli"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/command/snapshot"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

func TestSnapshotCommandLine(t *testing.T) {
	t.Setenv("A", "postgres://gavel:hush@db.example/bank?sslmode=disable")
	for line, want := range map[string]string{
		"":                                       "--resource must be given at least once",
		"--resource a=env:A --timeout 0s":        "must be positive",
		"--resource a=kv:/tmp":                   "resource a is not a PostgreSQL database",
		"--resource a=mysql://u@h/d":             "resource a is not a PostgreSQL database",
		"--resource a.b=env:A --resource a-b=kv": "the same variable, GAVEL_SNAPSHOT_A_B",
		"--resource a=env:A pg_dump":             "Write -- before the command",
		"--resource a=postgres://h/d?sslmode=x":  "a parameter of",

		"--resource a=env:A --restore-point=":           "must have 1 to 36 letters",
		"--resource a=env:A --restore-point=a'b":        "must have 1 to 36 letters",
		"--resource a=env:A --restore-point=a --strict": "must not be given with",
	} {
		r := clitest.Run(t, append([]string{"snapshot"}, strings.Fields(line)...)...)
		if r.Want(t, exit.Usage, want); r.Out != "" || strings.Contains(r.Err, "hush") {
			t.Errorf("%s: %s%s", line, r.Out, r.Err)
		}
	}
}

// quoteProgram is one of PostgreSQL's, as a word for a shell.
func quoteProgram(t *testing.T, name string) string {
	t.Helper()
	in, err := pghost.Find()
	if err != nil {
		t.Fatal(err)
	}
	return "'" + filepath.Join(in.BinDir, name) + "'"
}

// TestSnapshotDump: pg_dump sees the moment of the snapshot, although the account has changed
// since.
func TestSnapshotDump(t *testing.T) {
	t.Setenv("A", srv.DSN(testdb.NewDatabase(t, srv, testdb.Accounts,
		"INSERT INTO acct VALUES ('alice', 100)")))
	run := func(code exit.Code, script string) clitest.Result {
		t.Helper()
		return clitest.Run(t, "snapshot", "--resource", "bank-a=env:A", "--", "sh", "-c",
			script).Want(t, code)
	}
	r := run(exit.OK, quoteProgram(t, "psql")+` -q "$A" -c 'UPDATE acct SET bal = 7' &&
		`+quoteProgram(t, "pg_dump")+` --data-only --snapshot="$GAVEL_SNAPSHOT_BANK_A" "$A"`)
	if !strings.Contains(r.Out, "alice\t100") {
		t.Errorf("dumped %s%s", r.Out, r.Err)
	}
	run(7, "exit 7")
}

// TestHeldUntilPipeCloses: a program reads the names, and closes the pipe when it is done.
func TestHeldUntilPipeCloses(t *testing.T) {
	t.Setenv("A", srv.DSN("postgres"))
	in, closes := io.Pipe()
	out, prints := io.Pipe()
	code := make(chan exit.Code, 1)
	go func() {
		code <- cli.Run(t.Context(), ui.IO{In: in, Out: prints, Err: io.Discard,
			Getenv: os.Getenv, Now: time.Now},
			[]string{"snapshot", "--resource", "bank_a=env:A", "-o", "json"})
	}()
	var answer struct{ Snapshots []snapshot.Snapshot }
	if err := json.NewDecoder(out).Decode(&answer); err != nil {
		t.Fatal(err)
	}
	go func() { _, _ = io.Copy(io.Discard, out) }()
	use := `BEGIN ISOLATION LEVEL REPEATABLE READ; SET TRANSACTION SNAPSHOT '` +
		answer.Snapshots[0].Snapshot + `'; COMMIT`
	if err := srv.Exec(t.Context(), "postgres", use); err != nil {
		t.Error(err)
	}
	if err := closes.Close(); err != nil {
		t.Error(err)
	}
	if got := <-code; got != exit.OK {
		t.Errorf("exit code %d", got)
	}
	if err := srv.Exec(t.Context(), "postgres", use); err == nil {
		t.Error("the snapshot is still there")
	}
	_ = prints.Close()
}
