//go:build integration || soak

package operations_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// newLogRig returns an installation whose log is in the database gavel of a private server.
func newLogRig(t *testing.T) (r *rig.Rig, primary *pghost.Server) {
	t.Helper()
	r = rig.New(t, rig.Config{Schema: []string{doneSchema}, Log: rig.LogInPostgres,
		LogDatabase: rig.DatabaseConfig{Private: true, Database: "gavel"},
		Databases:   []rig.DatabaseConfig{{Execute: true}, {Execute: true}}})
	primary = r.LogDatabase.Server()
	setLogHosts(t, r, primary)
	return r, primary
}

// setLogHosts changes the log's URL for later commands and coordinators.
func setLogHosts(t *testing.T, r *rig.Rig, servers ...*pghost.Server) {
	t.Helper()
	var hosts []string
	for _, srv := range servers {
		hosts = append(hosts, fmt.Sprint("127.0.0.1:", srv.Port()))
	}
	r.Log = "file:" + writeFile(t, "postgres://gavel_log:secret@"+strings.Join(hosts, ",")+"/gavel")
}

func startCoordinators(t *testing.T, r *rig.Rig, n int, flags ...string) {
	t.Helper()
	for range n {
		_, err := r.StartCoordinator(t.Context(), flags...)
		rig.Must(t, err)
	}
}

// runCoordinator runs a coordinator that must fail to start.
func runCoordinator(t *testing.T, r *rig.Rig) clitest.Result {
	t.Helper()
	return clitest.Run(t, withResources(r, "coordinator", "--data", r.Log, "--grpc", "127.0.0.1:0",
		"--http", "127.0.0.1:0")...)
}

// awaitOwner also ends the test if a coordinator has exited unexpectedly.
func awaitOwner(t *testing.T, r *rig.Rig) *rig.Process {
	t.Helper()
	owner, err := r.AwaitOwner(t.Context())
	if slices.ContainsFunc(r.Coordinators, (*rig.Process).HasCrashed) {
		t.Fatal("a coordinator has ended")
	}
	rig.Must(t, err)
	return owner
}

// awaitExit returns the exit code and the output of a coordinator that must stop.
func awaitExit(t *testing.T, p *rig.Process) clitest.Result {
	t.Helper()
	testmain.Await(t, "a coordinator ends", p.HasCrashed)
	p.Kill() // This marks the exit as expected.
	run := p.Current()
	return clitest.Result{Code: exit.Code(run.State().ExitCode()), Err: run.Output()}
}

// commitRow commits at both banks. A takeover may roll an attempt back, so it retries with a key.
func commitRow(t *testing.T, r *rig.Rig) {
	t.Helper()
	before := countRows(t, r, "done")
	key := fmt.Sprint("row-", before)
	var got clitest.Result
	defer func() { t.Log(got) }()
	testmain.Await(t, "a commit", func() bool {
		awaitOwner(t, r)
		got = clitest.Run(t, "exec", "--coordinator", r.GRPC(), "--key", key,
			rig.BankA, insertDone(key), rig.BankB, insertDone(key))
		return got.Code == exit.OK
	})
	testmain.Await(t, "both rows", func() bool { return countRows(t, r, "done") == before+2 })
}

func awaitSQL(t *testing.T, srv *pghost.Server, database, condition string) {
	t.Helper()
	testmain.Await(t, condition, func() bool {
		return srv.Exec(t.Context(), database, "DO $$ BEGIN ASSERT "+condition+"; END $$") == nil
	})
}

func awaitCondition(t *testing.T, d *rig.Database, condition string) {
	t.Helper()
	awaitSQL(t, d.Server(), d.Database, condition)
}

func changeSetting(t *testing.T, srv *pghost.Server, name, value string) {
	t.Helper()
	rig.Must(t, srv.Configure(t.Context(), map[string]string{name: value}))
	awaitSQL(t, srv, "postgres", fmt.Sprintf("current_setting('%s') = '%s'", name, value))
}

// addStandby starts an asynchronous standby, and names it in the log's URL before the primary.
func addStandby(t *testing.T, r *rig.Rig, primary *pghost.Server) *pghost.Server {
	t.Helper()
	standby := testdb.StartPostgres(t, pghost.Config{Name: "standby", StandbyOf: primary})
	setLogHosts(t, r, standby, primary)
	awaitSQL(t, primary, "postgres", "EXISTS (SELECT FROM pg_stat_replication)")
	return standby
}

func addSynchronousStandby(t *testing.T, r *rig.Rig, primary *pghost.Server) *pghost.Server {
	t.Helper()
	standby := addStandby(t, r, primary)
	changeSetting(t, primary, "synchronous_standby_names", "*")
	awaitSQL(t, primary, "postgres", "(SELECT sync_state FROM pg_stat_replication) = 'sync'")
	// Commits wait for the standby only once the checkpointer has read the setting.
	testdb.Exec(t, primary, "postgres", "CHECKPOINT")
	return standby
}

// failOver kills the primary, and promotes a standby, which may be down.
func failOver(t *testing.T, primary, standby *pghost.Server) {
	t.Helper()
	primary.Kill()
	if standby.PID() == 0 {
		rig.Must(t, standby.Restart(t.Context()))
	}
	rig.Must(t, standby.Promote(t.Context()))
}
