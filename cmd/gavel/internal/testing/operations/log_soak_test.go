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
	r := newRig(t)
	doctor := func(more ...string) clitest.Result {
		return r.run(append([]string{"doctor", "--data", logURL, "--coordinator",
			testmain.RefusingAddr(t)}, more...)...)
	}
	// The coordinator that is down is the only FAIL.
	const down = exit.Unreachable
	if got := doctor(withBanks()...).Want(t, down, "not declared"); strings.Contains(got.Out,
		"log shares") || strings.Contains(got.Out, "other roles") {
		t.Errorf("a false alarm:\n%s", got.Out)
	}
	doctor("--resource", "same="+r.primary.DSN("gavel"), "--resource",
		"next="+r.primary.DSN("postgres")).Want(t, down, "its database with resource same",
		"its server with resource next")
	testdb.Exec(t, r.primary, "gavel", "CREATE ROLE app LOGIN IN ROLE gavel_log")
	standby := r.addStandby()
	r.run("log", "accept", logURL, "--lossless").Want(t, exit.OK)
	doctor().Want(t, down, "act as a coordinator: app")
	doctor().Want(t, down, "every standby is asynchronous", "--lossless=false")

	testdb.Exec(t, r.primary, "gavel", "BEGIN; SELECT txid_current(); PREPARE TRANSACTION 'old'")
	testdb.Exec(t, r.primary, "gavel", `INSERT INTO gavel.log_lease
		SELECT n, '1s', now() FROM generate_series(1, 10000) n`, "DELETE FROM gavel.log_lease")
	testdb.Exec(t, r.primary, "postgres", `SELECT pg_sleep_until(prepared + '1 minute')
		FROM pg_prepared_xacts`)
	doctor().Want(t, down, "while old is prepared in database gavel")

	standby.Kill()
	r.awaitSQL(r.primary, "postgres", "NOT EXISTS (SELECT FROM pg_stat_replication)")
	r.configure("synchronous_standby_names", "*")
	doctor().Want(t, exit.Failure, "no synchronous standby connected")
	r.configure("fsync", "off")
	doctor().Want(t, exit.Failure, "fsync is off", "Set fsync = on")
	r.run("log", "init", logURL).Want(t, exit.Refused, "fsync is off", "Nothing was changed.")
}
