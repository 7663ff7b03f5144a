//go:build integration || soak

package operations_test

import (
	"strings"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/testutil/testproc"
)

// TestLostStandbyIsReported stops one standby in order and kills another. Then it kills the owner.
func TestLostStandbyIsReported(t *testing.T) {
	t.Parallel()
	const headline = "The owner is well, but 1 standby is lost."
	etcd := rig.SharedEtcd(t)
	name, _ := createEtcdLog(t)
	start := func() *testproc.Process {
		return testproc.Serve(t, testproc.Command(nil, rig.Gavel(t), "coordinator", "--data",
			etcd.URL(name), "--witness", t.TempDir()))
	}
	owner := start()
	awaitPage := func(path, text string) {
		t.Helper()
		testmain.Await(t, path+" has "+text, func() bool {
			return strings.Contains(owner.Get(t, path), text)
		})
	}
	awaitPage("/console/", "All is well.")
	release := testdb.KeepOwner(t, etcd, name)
	defer release()
	stopped, killed := start(), start()
	awaitPage("/metrics", "\ngavel_standbys_lost 0\n")
	awaitPage("/console/", "2 standby coordinators can take it over")

	stopped.Terminate(t, syscall.SIGTERM)
	clitest.Run(t, "status", "--http", owner.HTTP+","+stopped.HTTP).
		Want(t, exit.OK, "The owner is well, but not every listed coordinator is available.")
	killed.Kill()
	awaitPage("/statusz", killed.GRPC)
	clitest.Run(t, "status", "--http", owner.HTTP).
		Want(t, exit.OK, headline, killed.GRPC, "no standby is left")
	clitest.Run(t, "status", "check", "--http", owner.HTTP).Want(t, exit.OK)
	clitest.Run(t, "doctor", "--coordinator", owner.GRPC, "--http", owner.HTTP).
		Want(t, exit.OK, "warn  1 standby is lost")
	awaitPage("/console/", headline)
	awaitPage("/console/", "runbooks#gavelstandbylost")
	awaitPage("/console/coordinators", ">LOST<")
	awaitPage("/metrics", "\ngavel_standbys_lost 1\n")
	awaitPage("/metrics", "\ngavel_health_state 0\n")

	replacement := start()
	awaitPage("/console/", "All is well.")
	clitest.Run(t, "status", "--http", owner.HTTP+","+replacement.HTTP).
		Want(t, exit.OK, "All is well.")

	release()
	killed, owner = owner, replacement
	killed.Kill()
	awaitPage("/console/", headline)
	awaitPage("/statusz", killed.GRPC)
}
