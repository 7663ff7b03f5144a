//go:build integration || soak

package operations_test

import (
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/base/usertext/shell"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// startWithDeadMessages starts a coordinator for the resources a, b and bare. Resources a and b
// each have the dead messages 1 and 2. The function runs a command with the settings file.
func startWithDeadMessages(t *testing.T, prefix string) func(line string) clitest.Result {
	r := rig.New(t, rig.Config{Databases: []rig.DatabaseConfig{
		{Name: "a", Database: prefix + "a", Server: srv},
		{Name: "b", Database: prefix + "b", Server: srv}}})
	testdb.CreateDatabase(t, srv, prefix+"bare")
	lines := []string{"data: " + r.Log,
		"publish: {other: 'http://" + testmain.RefusingAddr(t) + "'}",
		"resource:", "  bare: " + clitest.URLAs(srv, "gavel", prefix+"bare")}
	for _, d := range r.Databases {
		lines = append(lines, "  "+d.Name+": "+d.ResourceURL())
		rig.Must(t, d.Exec(t.Context(), `INSERT INTO gavel.message (topic, attempts, error, dead)
			SELECT 'paid', 8, 'too large', now() FROM generate_series(1, 2)`))
	}
	file := writeSettings(t, lines...)
	s := clitest.Start(t, "coordinator", "--config", file, "--grpc=127.0.0.1:0",
		"--http=127.0.0.1:0")
	return func(line string) clitest.Result {
		return clitest.Run(t,
			append(strings.Fields(line), "--config", file, "--coordinator", s.GRPC,
				"--http", s.HTTP)...)
	}
}

func TestChangesAtSeveralDatabasesAreAudited(t *testing.T) {
	run := startWithDeadMessages(t, "audited_")
	run("outbox drop 1").Want(t, exit.Usage, "before the ids: a, b, bare")
	run("outbox drop a").Want(t, exit.Usage, "ids must be given")
	run("outbox drop c 1").Want(t, exit.Usage, "must be one of a, b, bare")
	run("outbox retry bare --all").Want(t, exit.Refused, "has no outbox")
	run("outbox drop b 99").Want(t, exit.Failure, "b: 0 dropped")
	run("outbox drop b 1 --reason obsolete").Want(t, exit.OK, "b: 1 dropped")
	run("outbox retry --all").Want(t, exit.OK, "a: 2 sent again", "b: 1 sent again")
	t.Setenv("A", srv.TCPDSN("audited_a"))
	run("outbox drop 1 --resource other=env:A").Want(t, exit.OK, `no resource "other"`)
	out := run("audit -o json").Want(t, exit.OK, "obsolete", "failed messages [1]", "1 dropped",
		"2 sent again").Out
	if strings.Count(out, "DROP_MESSAGE") != 1 || strings.Count(out, "RETRY_MESSAGE") != 2 {
		t.Errorf("the audit record is %s", out)
	}
}

func TestRemovalStrandsNoMessages(t *testing.T) {
	t.Parallel()
	run := startWithDeadMessages(t, "removed_")
	wantRefusal := func(name, text string) {
		t.Helper()
		r := run("resource rm --timeout 1m " + name)
		if r.Code == exit.OK {
			t.Fatalf("%s was removed with its messages", name)
		}
		r.Want(t, exit.Refused, "error: resource "+name, text)
	}
	run("outbox retry a 1").Want(t, exit.OK)
	wantRefusal("a", "1 waiting, 1 dead")
	run("resource pause a").Want(t, exit.OK)
	wantRefusal("a", "1 waiting, 1 dead")
	run("outbox drop a 1 2").Want(t, exit.OK)
	run("resource rm a --timeout 1m").Want(t, exit.OK)
	awaitSQL(t, srv, "postgres", `NOT EXISTS (SELECT FROM pg_stat_activity
		WHERE datname = 'removed_a' AND usename = 'gavel')`)

	testdb.Exec(t, srv, "removed_b", "REVOKE ALL ON gavel.message FROM gavel")
	wantRefusal("b", "pause it first")
	run("resource pause b").Want(t, exit.OK)
	run("resource rm b --timeout 1m").Want(t, exit.OK)
}

func TestRemovalStrandsNoNotifications(t *testing.T) {
	t.Parallel()
	run := startWithDeadMessages(t, "notified_")
	run("outbox drop a 1 2").Want(t, exit.OK)
	testdb.Exec(t, srv, "notified_a", `CREATE TABLE pin (id bigint REFERENCES gavel.outbox);
		SELECT gavel.pg_notify('paid', ''); INSERT INTO pin SELECT id FROM gavel.outbox`)
	run("resource rm a --timeout 1m").Want(t, exit.Refused, "unsent notifications")

	// The adapter pauses after a failed delivery, so the removal must send the notification.
	testdb.Exec(t, srv, "notified_a", "DROP TABLE pin")
	run("resource rm a --timeout 1m").Want(t, exit.OK)
	testdb.Exec(t, srv, "notified_a", "DO $$BEGIN ASSERT NOT EXISTS (TABLE gavel.outbox); END$$")
	run("resource rm bare --timeout 1m").Want(t, exit.OK)
}

func TestFixForUnreadableOutboxCanBePasted(t *testing.T) {
	run := startWithDeadMessages(t, "pasted_")
	testdb.Exec(t, srv, "pasted_b", "REVOKE ALL ON gavel.message FROM gavel")
	const fix = "gavel init outbox --resource b=env:ADMIN_URL --role gavel --apply"
	run("resource rm b --timeout 1m").Want(t, exit.Refused, fix)
	t.Setenv("ADMIN_URL", srv.TCPDSN("pasted_b"))
	clitest.Run(t, strings.Fields(fix)[1:]...).Want(t, exit.OK)
	run("resource rm b --timeout 1m").Want(t, exit.Refused, "2 dead")
}

// TestSetUpWithoutRoleNamesTheCoordinatorsRole runs the fix from an application's error. An
// application does not know the coordinator's role.
func TestSetUpWithoutRoleNamesTheCoordinatorsRole(t *testing.T) {
	run := startWithDeadMessages(t, "unknown_")
	t.Setenv("ADMIN_URL", srv.TCPDSN("unknown_bare"))
	const prefix = "gavel init outbox"
	fix := shell.SetUp{Part: "outbox", Resource: "bare", Application: "the app"}.String()
	var said string
	clitest.Eventually(t, "the connected coordinator is noticed", func() bool {
		said = clitest.Paste(t, fix, prefix).Want(t, exit.OK).Err
		return strings.Contains(said, "one step remains")
	})
	clitest.Paste(t, said, prefix).Want(t, exit.OK, "set up for gavel")
	if said := clitest.Paste(t, fix, prefix).Want(t, exit.OK).Err; said != "" {
		t.Errorf("after the second step: %s", said)
	}
	run("resource rm bare --timeout 1m").Want(t, exit.OK)
}
