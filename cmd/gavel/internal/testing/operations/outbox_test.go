//go:build integration || soak

package operations_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/relay"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// TestOutboxCommandLine: a wrong command line is refused before anything is connected to, and shows
// no password.
func TestOutboxCommandLine(t *testing.T) {
	t.Setenv("A", "postgres://gavel:hush@db.example/bank?sslmode=disable")
	for line, want := range map[string]string{
		"ls":                                                "no PostgreSQL database was named",
		"ls --resource a=kv:/tmp":                           "no PostgreSQL database was named",
		"ls --resource a=env:A --limit 0":                   "between 1 and 10000 (got 0)",
		"ls --resource a=env:A --timeout 0s":                "must be positive",
		"retry --resource a=env:A":                          "ids must be given",
		"retry --all 7 --resource a=env:A":                  "ids must be given, not both",
		"drop x --resource a=env:A":                         "must be a number",
		"drop 7 --resource a=env:A --resource b=env:A":      "exactly one database",
		"relay --resource a=env:A":                          "--publish must be given",
		"relay --resource a=env:A --publish a=b://u:hush@c": "must begin with kafka://",
		"relay --resource a=env:A --publish hush":           "must be TOPIC=URL",
		"relay --resource a=env:A --publish a/b=c":          "must be TOPIC=URL",
	} {
		r := clitest.Run(t, append([]string{"outbox"}, strings.Fields(line)...)...)
		if r.Want(t, exit.Usage, want); r.Out != "" || strings.Contains(r.Err, "hush") {
			t.Errorf("%s: %s%s", line, r.Out, r.Err)
		}
	}
	r := clitest.Run(t, "outbox", "ls", "--resource",
		"a=postgres://"+testmain.RefusingAddr(t)+"/x?sslmode=disable")
	r.Want(t, exit.Unreachable, "resource a: ")
}

// TestOutbox: what waits is listed, also as JSON and by the coordinator's settings, and dead
// letters are sent again or dropped.
func TestOutbox(t *testing.T) {
	t.Setenv("A", srv.TCPDSN("postgres"))
	a := []string{"--resource", "a=env:A"}
	run := func(line string) clitest.Result {
		t.Helper()
		return clitest.Run(t, append(append([]string{"outbox"}, strings.Fields(line)...), a...)...)
	}
	run("ls").Want(t, exit.Refused,
		"gavel init outbox --resource a=env:ADMIN_URL --role postgres --apply")
	clitest.Run(t, "init", "outbox", "--resource", "a=env:A", "--role", "gavel", "--apply").
		Want(t, exit.OK, "notifications and messages are set up")
	run("ls").Want(t, exit.OK, "WAITING")
	testdb.Exec(t, srv, "postgres", `
		INSERT INTO gavel.message (topic, key)
			VALUES ('paid', 'alice'), ('paid', E'\x1b[2J'), ('sent', 'c');
		UPDATE gavel.message SET attempts = 3, error = 'no route',
			next = now() + interval '90 minutes' WHERE id = 1;
		UPDATE gavel.message SET attempts = 8, error = 'too large', dead = now() WHERE id > 1`,
	)
	r := run("ls")
	r.Want(t, exit.Failure, "a         paid   1", "a         sent   0",
		"no route", "in 1h", "8         dead")
	if strings.Contains(r.Out, "\x1b") {
		t.Errorf("an escape sequence reaches the terminal: %q", r.Out)
	}
	file := filepath.Join(t.TempDir(), "gavel.yaml")
	if err := os.WriteFile(file, []byte("resource:\n  a: env:A\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	r = clitest.Run(t, "outbox", "ls", "--config", file, "-o", "json")
	var out relay.Outbox
	if err := json.Unmarshal([]byte(r.Out), &out); err != nil || len(out.Topics) != 2 ||
		len(out.Failed) != 3 || !out.Failed[0].Dead || out.Failed[2].Next == nil {
		t.Errorf("%v: %s", err, r.Out)
	}
	run("retry 2").Want(t, exit.OK, "a: 1 sent again")
	run("retry 2 99").Want(t, exit.Failure, "not those of failed messages")
	run("drop 1").Want(t, exit.OK, "a: 1 dropped", "the audit entry for a is not confirmed")
	run("retry --all").Want(t, exit.OK, "a: 1 sent again")
	run("ls").Want(t, exit.OK, "paid   1", "sent   1")
}

// TestListShowsReadableOutboxes: a database without an outbox is no failure, and one that cannot be
// read hides no other. gavel doctor warns of a dead message and of a late one.
func TestListShowsReadableOutboxes(t *testing.T) {
	t.Parallel()
	flags := map[string]string{
		"down": "--resource=down=postgres://" + testmain.RefusingAddr(t) + "/x?sslmode=disable"}
	testdb.CreateDatabase(t, srv, "bare")
	rig.New(t, rig.Config{Databases: []rig.DatabaseConfig{
		{Database: "denied", Server: srv}, {Database: "used", Server: srv}}})
	for _, name := range []string{"bare", "denied", "used"} {
		flags[name] = "--resource=" + name + "=" + clitest.URLAs(srv, "gavel", name)
	}
	testdb.Exec(t, srv, "bare", "CREATE SCHEMA gavel")
	testdb.Exec(t, srv, "denied", "REVOKE USAGE ON SCHEMA gavel FROM gavel")
	testdb.Exec(t, srv, "used", `INSERT INTO gavel.message (topic, written)
		VALUES ('paid', now() - interval '1 hour'), ('paid', now())`)
	list := func(more ...string) clitest.Result {
		return clitest.Run(t, append([]string{"outbox", "ls", "--timeout=1m", flags["bare"],
			flags["used"]}, more...)...)
	}
	list().Want(t, exit.OK, "paid   2", "resource bare has no outbox")
	list(flags["denied"]).Want(t, exit.Refused, "paid   2", "error: resource denied: ")
	list(flags["denied"], flags["down"]).Want(t, exit.Unreachable, "paid   2",
		"error: resource denied: ", "error: resource down: ")
	var out struct {
		Without    []string `json:"without_outbox"`
		Unreadable []string
		Topics     []relay.TopicStatus
	}
	r := list(flags["down"], "-o", "json")
	if err := json.Unmarshal([]byte(r.Out), &out); err != nil || len(out.Topics) != 1 ||
		fmt.Sprint(out.Without, out.Unreadable) != "[bare] [down]" {
		t.Errorf("%v: %s", err, r.Out)
	}

	testdb.Exec(t, srv, "used",
		"UPDATE gavel.message SET attempts = 8, error = '', dead = now() WHERE id = 2")
	list().Want(t, exit.Failure, "dead")
	r = clitest.Run(t, "doctor", flags["used"], "--call-timeout=1m", "--coordinator",
		testmain.RefusingAddr(t))
	for _, warning := range []string{"has refused messages", "has waited for 1h"} {
		if !strings.Contains(strings.Join(strings.Fields(r.Out), " "), warning) {
			t.Errorf("doctor does not say %q: %s%s", warning, r.Out, r.Err)
		}
	}
}

// TestUnansweredDropMayHaveWorked: the command does not say that the message is still there.
func TestUnansweredDropMayHaveWorked(t *testing.T) {
	testdb.CreateDatabase(t, srv, "slow")
	t.Setenv("A", srv.TCPDSN("slow"))
	clitest.Run(t, "init", "outbox", "--resource", "a=env:A", "--apply").Want(t, exit.OK)
	testdb.Exec(t, srv, "slow", `CREATE FUNCTION hang() RETURNS trigger
			LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(600); RETURN NULL; END';
		CREATE TRIGGER hang AFTER DELETE ON gavel.message EXECUTE FUNCTION hang()`)
	clitest.WantAtTimeout(t, []string{"outbox", "drop", "1", "--resource", "a=env:A", "--timeout"},
		exit.Unreachable, "data:  The change may have taken effect", "gavel outbox ls")
}

// TestServersSend: a coordinator and a participant send the messages of their database, and count
// them.
func TestServersSend(t *testing.T) {
	testdb.CreateDatabase(t, srv, "served")
	t.Setenv("A", srv.TCPDSN("served"))
	clitest.Run(t, "init", "outbox", "--resource", "a=env:A", "--apply").Want(t, exit.OK)
	got := make(chan string, 10)
	site := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		got <- r.Header.Get("Message-Metadata")
	}))
	defer site.Close()
	t.Setenv("BROKER", site.URL)
	for name, line := range map[string]string{
		"coordinator": "--resource a=env:A --data " + clitest.Log(t),
		"participant": "--name a --postgres env:A --data " + t.TempDir(),
	} {
		line += " --grpc 127.0.0.1:0 --http 127.0.0.1:0 --publish *=env:BROKER"
		s := clitest.Start(t, append([]string{name}, strings.Fields(line)...)...)
		testdb.Exec(t, srv, "served",
			"INSERT INTO gavel.message (topic) VALUES ('"+name+"')")
		for !strings.Contains(<-got, name) {
			// A copy of the other server's message, which ended before it was removed.
		}
		testmain.Await(t, "the count of "+name, func() bool {
			answer, err := http.Get("http://" + s.HTTP + "/metrics")
			if err != nil {
				t.Fatal(err)
			}
			defer answer.Body.Close()
			text, err := io.ReadAll(answer.Body)
			return err == nil && strings.Contains(string(text),
				`gavel_message_attempts_total{resource="a",result="sent"} 1`)
		})
		s.Stop(t).Want(t, exit.OK)
	}
}
