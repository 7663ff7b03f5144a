//go:build integration || soak

package initialize_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/txn"
)

// TestMarkersCommandLinePrints: the SQL is for a pipe, without secrets, and nobody is connected to.
func TestMarkersCommandLinePrints(t *testing.T) {
	t.Setenv("A", "postgres://gavel:hush@db.example/bank?sslmode=disable")
	r := clitest.Run(t, "init", "markers", "--resource", "a=env:A", "--application", "app",
		"--application", `the "other"`)
	r.Want(t, exit.OK,
		"-- a: postgres://gavel@db.example/bank", "CREATE SCHEMA IF NOT EXISTS gavel;",
		"txid uuid PRIMARY KEY, decision bytea",
		`GRANT SELECT, INSERT, DELETE ON gavel.marker TO "gavel";`,
		`GRANT INSERT ON gavel.marker TO "app";`,
		`GRANT INSERT ON gavel.marker TO "the ""other""";`)
	if strings.Contains(r.Out+r.Err, "hush") || r.Err != "" {
		t.Errorf("%s%s", r.Out, r.Err)
	}
	r = clitest.Run(t, "init", "markers", "--resource", "a=env:A", "--role", "finisher")
	r.Want(t, exit.OK, `TO "finisher"`)
	if !strings.Contains(r.Err, "--application") || strings.Contains(r.Out, `TO "gavel"`) {
		t.Errorf("%s%s", r.Out, r.Err)
	}
}

// delegate says whether the adapter, as a role, would take decisions there.
func delegate(t *testing.T, database, role string) bool {
	t.Helper()
	r, err := postgres.New(postgres.Config{Name: "a", DSN: srv.DSN(database) + "&user=" + role})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	var d participant.Description
	if d, err = r.Describe(t.Context()); err != nil {
		t.Fatal(err)
	}
	return d.Delegate
}

// TestMarkersApply: what is printed, run by hand, and --apply come to the same, as often as they
// are run.
func TestMarkersApply(t *testing.T) {
	for i, apply := range []bool{false, true} {
		database := fmt.Sprintf("bank_%d", i)
		testdb.CreateDatabase(t, srv, database)
		t.Setenv("A", srv.TCPDSN(database))
		line := []string{"init", "markers", "--resource", "a=env:A", "--role", "gavel",
			"--application",
			"the app"}
		if delegate(t, database, "gavel") {
			t.Error("it takes decisions before it is set up")
		}
		for range 2 {
			if apply {
				clitest.Run(t, append(line, "--apply")...).Want(t, exit.OK,
					"a: markers are set up for gavel, the app")
			} else {
				testdb.Exec(t, srv, database, clitest.Run(t, line...).Want(t, exit.OK).Out)
			}
		}
		if !delegate(t, database, "gavel") {
			t.Errorf("apply %v: it takes no decisions", apply)
		}
		testdb.Exec(t, srv, database, `SET ROLE "the app";
			INSERT INTO gavel.marker (txid) VALUES (gen_random_uuid())`)
		err := srv.Exec(t.Context(), database, `SET ROLE "the app"; DELETE FROM gavel.marker`)
		if err == nil {
			t.Errorf("apply %v: the application may remove markers", apply)
		}
	}
}

func TestMarkersFixInApplicationsErrorCanBePasted(t *testing.T) {
	testdb.CreateDatabase(t, srv, "decided")
	t.Setenv("ADMIN_URL", srv.TCPDSN("decided"))
	conn, err := pgconn.Connect(t.Context(), clitest.URLAs(srv, "the%20app", "decided"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context())
	decide := func() pgbranch.Verdict {
		if err := conn.Exec(t.Context(), "BEGIN").Close(); err != nil {
			t.Fatal(err)
		}
		return pgbranch.Decide(t.Context(), conn, txn.Name{Log: 1, Seq: 1}.ID(), []byte{1},
			pgbranch.PrepareOptions{Owner: txn.Owner{Finisher: "gavel"}})
	}
	clitest.Paste(t, decide().Reason, "gavel init markers").Want(t, exit.OK)
	if v := decide(); v.Vote != txn.VoteCommitted || !delegate(t, "decided", "gavel") {
		t.Errorf("the application or the coordinator still cannot use markers: %+v", v)
	}
}
