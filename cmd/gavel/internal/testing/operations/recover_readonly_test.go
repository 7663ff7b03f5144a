//go:build integration || soak

package operations_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// TestReadOnlyStandby: every command takes a standby that is named read-only, beside its primary,
// and refuses one that is not.
func TestReadOnlyStandby(t *testing.T) {
	standby := testdb.StartPostgres(t, pghost.Config{Name: "reports", StandbyOf: srv})
	dir := clitest.Log(t)
	t.Setenv("BANK", srv.TCPDSN(databases[0]))
	t.Setenv("PLAIN", standby.TCPDSN(databases[0]))
	t.Setenv("REPORTS", standby.TCPDSN(databases[0])+"&gavel_read_only=true")
	resources := []string{"--resource", "bank=env:BANK", "--resource", "reports=env:REPORTS"}
	serve := append([]string{"coordinator", "--data", dir, "--execute", "bank=env:BANK",
		"--execute", "reports=env:REPORTS"}, resources...)

	clitest.Run(t, append(serve, "--check")...).Want(t, exit.OK, "read-only: a standby of")
	clitest.Run(t, "coordinator", "--data", dir, "--resource", "reports=env:PLAIN", "--check").
		Want(t, exit.Failure, "the server is a standby", "add gavel_read_only=true")

	s := clitest.Start(t, serve...)
	clitest.Eventually(t, "both resources are ready", func() bool {
		body := readiness(t, s)
		return strings.Contains(body, "[+]resource bank") &&
			strings.Contains(body, "[+]resource reports")
	})
	const insert = "INSERT INTO done VALUES ('read elsewhere') ON CONFLICT DO NOTHING"
	exec := []string{"exec", "--coordinator", s.GRPC, "bank", insert, "reports"}
	clitest.Run(t, append(exec, "SELECT 'standby: ' || pg_is_in_recovery()")...).
		Want(t, exit.OK, "standby: true")
	clitest.Run(t, append(exec, "DELETE FROM done")...).
		Want(t, exit.Aborted, "reports", "cannot execute DELETE in a read-only transaction")
	clitest.Run(t, "tx", "ls", "--coordinator", s.GRPC).Want(t, exit.OK)
	s.Stop(t).Want(t, exit.OK)

	plan := append([]string{"recover", "--log", dir}, resources...)
	clitest.Run(t, plan...).Want(t, exit.OK, "Nothing is in doubt.")
	clitest.Run(t, append(plan, "--apply")...).Want(t, exit.OK, "0 branches remain")
	// What was registered in one role is refused in the other until an operator accepts it.
	plain := clitest.Start(t, "coordinator", "--data", dir, "--resource", "reports=env:BANK")
	clitest.Eventually(t, "the primary is refused under the name of the standby", func() bool {
		return strings.Contains(readiness(t, plain), "is registered under this name")
	})
}

func readiness(t *testing.T, s *clitest.Server) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet,
		"http://"+s.HTTP+"/readyz?verbose", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}
