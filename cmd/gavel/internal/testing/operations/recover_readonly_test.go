//go:build integration || soak

package operations_test

import (
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

// TestReadOnlyStandby: every command takes a standby that is named read-only, beside its primary,
// and refuses one that is not.
func TestReadOnlyStandby(t *testing.T) {
	t.Parallel()
	r := rig.New(t, rig.Config{Schema: []string{doneSchema},
		Databases: []rig.DatabaseConfig{{Name: "bank", Private: true}}})
	dir, bank := r.Log, r.Databases[0]
	rig.Must(t, bank.StartStandby(t.Context()))
	reportsAs := func(role string) string {
		return "reports=" + clitest.URLAs(bank.Standby, role, bank.Database)
	}
	const readOnly = "&gavel_read_only=true"
	reports := reportsAs(rig.CoordinatorRole)
	resources := withResources(r, "--resource", reports+readOnly)
	serve := append([]string{"coordinator", "--data", dir,
		"--execute", "bank=" + bank.FlagURL(rig.AppRole),
		"--execute", reportsAs(rig.AppRole) + readOnly}, resources...)

	clitest.Run(t, append(serve, "--check")...).Want(t, exit.OK, "read-only: a standby of")
	clitest.Run(t, "coordinator", "--data", dir, "--resource", reports, "--check").
		Want(t, exit.Failure, "the server is a standby", "add gavel_read_only=true")

	s := clitest.Start(t, serve...)
	clitest.Eventually(t, "both resources are ready", func() bool {
		body := getPage(t, s, "/readyz?verbose")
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

	plan := append([]string{"recover", "--data", dir}, resources...)
	clitest.Run(t, plan...).Want(t, exit.OK, "Nothing is in doubt.")
	clitest.Run(t, append(plan, "--apply")...).Want(t, exit.OK, "0 branches remain")
	// What was registered in one role is refused in the other until an operator accepts it.
	plain := clitest.Start(t, "coordinator", "--data", dir, "--resource",
		"reports="+bank.ResourceURL())
	clitest.Eventually(t, "the primary is refused under the name of the standby", func() bool {
		body := getPage(t, plain, "/readyz?verbose")
		return strings.Contains(body, "is registered under this name")
	})
}
