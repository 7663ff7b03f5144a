//go:build integration || soak

package operations_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// A client without an SDK prepares its branches, and never sends its votes. A migration waits for
// each branch, and readers wait for the migration. gavel's role has only the grants of init.
func TestBlockedSessionsAreAnIncident(t *testing.T) {
	t.Parallel()
	r := rig.New(t, rig.Config{Databases: []rig.DatabaseConfig{
		{Name: "orders"}, {Name: "billing", Sidecar: true}}})
	c := clitest.Start(t, "coordinator", "--data", r.Log, "--drain=100ms", "--call-timeout=1m",
		"--resource=orders="+r.Databases[0].ResourceURL(),
		"--resource=billing=grpc://"+r.Databases[1].Sidecar.GRPC)
	awaitText(t, func() string { return requestPage(t, c, "/console/") }, "All is well.")
	run := func(args ...string) clitest.Result {
		return clitest.Run(t, append(args, "--coordinator", c.GRPC, "--http", c.HTTP)...)
	}
	prepareWithoutVotes(t, r, c, "unused")
	id := prepareWithoutVotes(t, r, c, "acct")
	var sessions sync.WaitGroup
	t.Cleanup(sessions.Wait)
	queueBehindMigration(t, &sessions, r.Database("orders"))
	queueBehindMigration(t, &sessions, r.Database("billing"))

	incidents := []string{"at orders block 3 sessions", "at billing block 3 sessions",
		"gavel tx show " + id}
	awaitText(t, func() string { return run("status").Out }, incidents...)
	awaitText(t, func() string { return run("doctor").Out },
		"coordinator  FAIL  Prepared branches", "fix: gavel tx show "+id, "waits for its client")
	awaitText(t, func() string { return requestPage(t, c, "/console/") },
		append(incidents, "/console/transactions/"+id, "#gavelsessionsblocked")...)
	awaitText(t, func() string { return requestPage(t, c, "/metrics") },
		`gavel_health_incident{alert="GavelSessionsBlocked",resource="billing",state="critical"} 1`)
	run("tx", "show", id, "--timeout=1m").Want(t, exit.Unknown, "ACTIVE", "address  127.0.0.1:",
		"deadline 2", " UTC, in ")
	awaitText(t, func() string {
		return requestPage(t, c, "/console/transactions/"+id)
	}, "client address</dt><dd><code>127.0.0.1:", "deadline</dt><dd><time", "3 sessions wait")

	run("tx", "rollback", id, "--reason=it hangs", "--timeout=1m").Want(t, exit.OK)
	sessions.Wait()
	clitest.Eventually(t, "the branches without waiters are no such incident", func() bool {
		return !strings.Contains(requestPage(t, c, "/statusz"), "SessionsBlocked")
	})
}

// prepareWithoutVotes creates a table in each database, and prepares a transaction that writes it.
func prepareWithoutVotes(t *testing.T, r *rig.Rig, c *clitest.Server, table string) (id string) {
	var begun struct {
		TransactionID string
		Branches      []struct{ Resource, PreparedName string }
	}
	resp, err := http.Post("http://"+c.HTTP+"/gavel.v1.TransactionService/BeginTransaction",
		"application/json",
		strings.NewReader(`{"resources": ["orders", "billing"], "timeout": "300s"}`))
	rig.Must(t, err)
	defer resp.Body.Close()
	rig.Must(t, json.NewDecoder(resp.Body).Decode(&begun))
	for _, b := range begun.Branches {
		d := r.Database(b.Resource)
		testdb.Exec(t, d.Server(), d.Database, "CREATE TABLE "+table+" (id int)", fmt.Sprintf(
			"BEGIN; INSERT INTO %s VALUES (1); SET LOCAL ROLE gavel_owner; "+
				"PREPARE TRANSACTION '%s'", table, b.PreparedName))
	}
	return begun.TransactionID
}

// queueBehindMigration starts three sessions, and returns when all of them wait.
func queueBehindMigration(t *testing.T, sessions *sync.WaitGroup, d *rig.Database) {
	for i, statement := range []string{"ALTER TABLE acct ADD bal int", "TABLE acct", "TABLE acct"} {
		sessions.Go(func() {
			if err := d.Exec(t.Context(), statement); err != nil {
				t.Error(err)
			}
		})
		clitest.Eventually(t, "the session waits", func() bool {
			return rig.Value[int](t, d, `SELECT count(*) FROM pg_locks
				WHERE NOT granted AND relation = 'acct'::regclass`) == i+1
		})
	}
}

func requestPage(t *testing.T, c *clitest.Server, path string) string {
	t.Helper()
	code, body := get(t, "http://"+c.HTTP+path)
	if code != http.StatusOK {
		t.Fatalf("%s: status %d: %s", path, code, body)
	}
	return body
}

// awaitText waits until one result of read contains all parts.
func awaitText(t *testing.T, read func() string, parts ...string) {
	t.Helper()
	var text string
	isMissing := func(part string) bool { return !strings.Contains(text, part) }
	if !testmain.Poll(testmain.Timeout, func() bool {
		text = read()
		return !slices.ContainsFunc(parts, isMissing)
	}) {
		t.Fatalf("want %q in:\n%s", parts, text)
	}
}
