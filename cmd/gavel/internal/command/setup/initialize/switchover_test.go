//go:build integration || soak

package initialize_test

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// TestInitAndDoctorExplainASwitchover: after the first run, both commands use the role gavel_log,
// which cannot see the state of a standby.
func TestInitAndDoctorExplainASwitchover(t *testing.T) {
	const (
		stops     = "switchover stops all coordinators"
		loses     = "every standby server is asynchronous"
		replicate = "make replication synchronous"
	)
	s := newSite(t, "10")
	flags := []string{s.resource("orders"), "--application=app",
		"--data=file:" + s.dir + ".url", "--grpc=" + testmain.ReservedAddr(t),
		"--http=" + testmain.ReservedAddr(t)}
	s.write(s.dir+".url", s.srv.TCPDSN("gavel"))
	runInit := func(more ...string) clitest.Result { return s.init(append(more, flags...)...) }
	runDoctor := func() clitest.Result {
		r := clitest.Run(t, "doctor", "--all", "--config", s.config)
		t.Log(r.Out)
		return r
	}
	wantNoWarning := func(r clitest.Result) {
		t.Helper()
		if strings.Contains(r.Out, stops) || strings.Contains(r.Out, loses) {
			t.Errorf("a false alarm:\n%s", r.Out)
		}
	}
	setStandbyNames := func(names, state string) {
		rig.Must(t, s.srv.Configure(t.Context(),
			map[string]string{"synchronous_standby_names": names}))
		testmain.Await(t, "the standby is "+state, func() bool {
			return s.query("postgres", `SELECT coalesce(string_agg(sync_state, ''), '')
				FROM pg_stat_replication WHERE state = 'streaming'`) == state
		})
	}

	subscriber, err := pgconn.ParseConfig(s.srv.DSN("billing"))
	rig.Must(t, err)
	subscriber.RuntimeParams["replication"] = "database"
	conn, err := pgconn.ConnectConfig(t.Context(), subscriber)
	rig.Must(t, err)
	wantNoWarning(runInit().Want(t, exit.OK))
	rig.Must(t, conn.Close(t.Context()))

	testdb.StartPostgres(t, pghost.Config{Name: "standby", StandbyOf: s.srv})
	setStandbyNames("", "async")
	runInit().Want(t, exit.OK, stops, replicate, "add --lossless")
	runInit("--lossless").Want(t, exit.OK, loses, "remove --lossless")
	runInit("--apply").Want(t, exit.OK, stops, "gavel log accept --lossless --config")
	runInit("--lossless").Want(t, exit.OK, "--lossless does not change an existing log")
	// No coordinator runs, which is doctor's only FAIL.
	runDoctor().Want(t, exit.Unreachable, stops, replicate, "--lossless")

	clitest.Run(t, "log", "accept", "--lossless", "--config", s.config).Want(t, exit.OK)
	s.init().Want(t, exit.OK, loses, "--lossless=false")
	runDoctor().Want(t, exit.Unreachable, loses, "--lossless=false")

	s.exec("gavel", "REVOKE SELECT ON pg_stat_replication FROM PUBLIC")
	s.init().Want(t, exit.OK, "standby servers were not checked")
	s.exec("gavel", "GRANT SELECT ON pg_stat_replication TO PUBLIC")

	name := s.query("postgres", "SELECT upper(application_name) FROM pg_stat_replication")
	setStandbyNames(`ANY 1 (other, "`+name+`")`, "quorum")
	wantNoWarning(s.init().Want(t, exit.OK))
	wantNoWarning(runDoctor().Want(t, exit.Unreachable, "commits wait for a standby"))

	setStandbyNames("other", "async")
	runDoctor().Want(t, exit.Failure, "no synchronous standby connected")
}
