//go:build integration || soak

package initialize_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/txn"
)

// TestFence: an application may use tokens, and neither read nor lower them. A table of another
// shape is noticed.
func TestFence(t *testing.T) {
	testdb.CreateDatabase(t, srv, "locks")
	t.Setenv("A", srv.TCPDSN("locks"))
	line := []string{"init", "fence", "--resource", "a=env:A", "--role", "gavel", "--application",
		"the app"}
	testdb.Exec(t, srv, "locks", clitest.Run(t, line...).Want(t, exit.OK).Out)
	clitest.Run(t, append(line, "--apply")...).Want(t, exit.OK,
		"a: tokens of locks are set up for gavel, the app")
	testdb.Exec(t, srv, "locks", `SET ROLE "the app"; SELECT gavel.raise_fence('nightly', 7);
		SELECT gavel.check_fence('nightly', 7)`)
	for _, forbidden := range []string{"SELECT token FROM gavel.fence",
		"UPDATE gavel.fence SET token = 1", "SELECT gavel.raise_fence('nightly', 6)"} {
		if srv.Exec(t.Context(), "locks", `SET ROLE "the app"; `+forbidden) == nil {
			t.Errorf("the application may run %s", forbidden)
		}
	}
	if srv.Exec(t.Context(), "locks", `GRANT USAGE ON SCHEMA gavel TO keeper; SET ROLE keeper;
		SELECT gavel.check_fence('nightly', 7)`) == nil {
		t.Error("every role may use tokens")
	}
	testdb.Exec(t, srv, "locks",
		"DROP TABLE gavel.fence; CREATE TABLE gavel.fence (name text, token bigint)")
	clitest.Run(t, append(line, "--apply")...).Want(t, exit.Failure, "ON CONFLICT",
		"under a lock fail")
}

func TestFenceFixInApplicationsErrorCanBePasted(t *testing.T) {
	testdb.CreateDatabase(t, srv, "pasted")
	t.Setenv("ADMIN_URL", srv.TCPDSN("pasted"))
	// The first role finds no tables. The second role lacks only grants, and acts as another role.
	testdb.Exec(t, srv, "pasted", `CREATE ROLE writer ROLE keeper;
		ALTER ROLE keeper IN DATABASE pasted SET role = writer`)
	for _, role := range []string{"the%20app", "keeper"} {
		conn, err := pgconn.Connect(t.Context(), clitest.URLAs(srv, role, "pasted"))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close(t.Context())
		locks := []txn.LockToken{{Name: "nightly", Token: 7}}
		err = pgbranch.Raise(t.Context(), conn, time.Minute, locks)
		clitest.Paste(t, fmt.Sprint(err), "gavel init fence").Want(t, exit.OK)
		if err := pgbranch.Raise(t.Context(), conn, time.Minute, locks); err != nil {
			t.Errorf("%s, after the fix: %v", role, err)
		}
	}
}

func TestApplyWorksWithoutAccessToSessions(t *testing.T) {
	testdb.CreateDatabase(t, srv, "hardened")
	testdb.Exec(t, srv, "hardened", `REVOKE SELECT ON pg_stat_activity FROM PUBLIC;
		GRANT CREATE ON DATABASE hardened TO keeper`)
	clitest.Run(t, "init", "fence", "--resource", "a="+clitest.URLAs(srv, "keeper", "hardened"),
		"--apply").Want(t, exit.OK, "are set up for keeper", "access was not checked")
}
