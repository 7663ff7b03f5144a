//go:build integration || soak

package parity_test

import (
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// The resource also runs the SQL of clients, so a session.Keeper wraps its adapter.
func TestOnlyAStandbyOfTheBinaryKeepsSpareConnections(t *testing.T) {
	log, database := banktest.B.DSN(testdb.NewDatabase(t, banktest.B)),
		testdb.NewDatabase(t, banktest.A)
	clitest.Run(t, "log", "init", log).Want(t, exit.OK)
	start := func() *clitest.Server {
		bank := "a=" + banktest.A.DSN(database)
		return clitest.Start(t, "coordinator", "--data", log, "--witness", t.TempDir(),
			"--resource", bank, "--execute", bank)
	}
	count := func(application string) int {
		return banktest.Scan[int](t, banktest.A, "SELECT count(*) FROM pg_stat_activity "+
			"WHERE datname = '"+database+"' AND application_name LIKE '"+application+"'")
	}
	isOwnerAlone := func() bool { return count("gavel/%") > 0 && count("gavel spare") == 0 }
	first := start()
	testmain.Await(t, "the owner has no spares", isOwnerAlone)
	start()
	testmain.Await(t, "the standby has spares", func() bool { return count("gavel spare") == 2 })
	first.Stop(t).Want(t, exit.OK)
	testmain.Await(t, "the new owner has closed its spares", isOwnerAlone)
}
