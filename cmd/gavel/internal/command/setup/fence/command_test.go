//go:build integration || soak

package fence_test

import (
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
)

// TestFence: an application may use tokens, and neither read nor lower them. A table of another
// shape is noticed.
func TestFence(t *testing.T) {
	testdb.CreateDatabase(t, srv, "locks")
	t.Setenv("A", srv.TCPDSN("locks"))
	line := []string{"fence", "--resource", "a=env:A", "--role", "gavel", "--application",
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
