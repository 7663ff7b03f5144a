//go:build soak

package operations_test

import (
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// TestDoctorFindsFaultsOfTheLogsServer makes one fault after the other.
func TestDoctorFindsFaultsOfTheLogsServer(t *testing.T) {
	t.Parallel()
	r, primary := newLogRig(t)
	doctor := func(more ...string) clitest.Result {
		return clitest.Run(t, append([]string{"doctor", "--all", "--data", r.Log, "--coordinator",
			testmain.RefusingAddr(t)}, more...)...)
	}
	// The coordinator that is down is the only FAIL.
	const down = exit.Unreachable
	if got := doctor(withResources(r)...).Want(t, down, "not declared"); strings.Contains(got.Out,
		"log shares") || strings.Contains(got.Out, "other roles") {
		t.Errorf("a false alarm:\n%s", got.Out)
	}
	doctor("--resource", "same="+primary.DSN("gavel"), "--resource",
		"next="+primary.DSN("postgres")).Want(t, down, "its database with resource same",
		"its server with resource next")
	testdb.Exec(t, primary, "gavel", "CREATE ROLE app LOGIN IN ROLE gavel_log")
	standby := addStandby(t, r, primary)
	clitest.Run(t, withResources(r, "log", "accept", r.Log, "--lossless")...).Want(t, exit.OK)
	doctor().Want(t, down, "act as a coordinator: app")
	doctor().Want(t, down, "every standby server is asynchronous", "--lossless=false")

	testdb.Exec(t, primary, "gavel", "BEGIN; SELECT txid_current(); PREPARE TRANSACTION 'old'")
	testdb.Exec(t, primary, "gavel", `INSERT INTO gavel.log_lease
		SELECT n, '1s', now() FROM generate_series(1, 10000) n`, "DELETE FROM gavel.log_lease")
	testdb.Exec(t, primary, "postgres", `SELECT pg_sleep_until(prepared + '1 minute')
		FROM pg_prepared_xacts`)
	doctor().Want(t, down, "while old is prepared in database gavel")

	standby.Kill()
	awaitSQL(t, primary, "postgres", "NOT EXISTS (SELECT FROM pg_stat_replication)")
	changeSetting(t, primary, "synchronous_standby_names", "*")
	doctor().Want(t, exit.Failure, "no synchronous standby connected")
	changeSetting(t, primary, "fsync", "off")
	doctor().Want(t, exit.Failure, "fsync is off", "Set fsync = on")
	clitest.Run(t, "log", "init", r.Log).
		Want(t, exit.Refused, "fsync is off", "Nothing was changed.")
}
