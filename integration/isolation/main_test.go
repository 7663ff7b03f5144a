//go:build integration || soak

package isolation_test

import (
	"log"
	"log/slog"
	"os"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txn"
)

// servers have a database each, and replica is a standby of the first.
var (
	servers [3]*pghost.Server
	replica *pghost.Server
)

// random chooses accounts, amounts and operations.
var random = testmain.NewRand()

func TestMain(m *testing.M) {
	if os.Getenv(applicationVariable) != "" {
		os.Exit(runApplication())
	}
	if os.Getenv(appenderVariable) != "" {
		log.Fatal(runAppender())
	}
	testmain.Run(m,
		testdb.Postgres(&servers[0], pghost.Config{Name: "a"}, listSchema),
		testdb.Postgres(&servers[1], pghost.Config{Name: "b"}, listSchema),
		testdb.Postgres(&servers[2], pghost.Config{Name: "c"}, listSchema),
		testmain.Setup(openReplica))
}

// openReplica starts a standby that shows each commit a moment later than its primary.
func openReplica(s *testmain.Shared) (err error) {
	replica, err = pghost.Start(s.Context(), pghost.Config{Name: "replica", StandbyOf: servers[0],
		Settings: map[string]string{"recovery_min_apply_delay": "20ms"}})
	if err == nil {
		s.Cleanup(func() error { return replica.Stop(s.Context()) })
	}
	return err
}

// openCoordinator opens one over all servers, in this process.
func openCoordinator(t *testing.T) *coordinator.Coordinator {
	t.Helper()
	conf := coordinator.Config{Dir: testdb.Log(t), SegmentSize: testdb.SegmentSize,
		Logger: slog.New(slog.DiscardHandler)}
	var names []string
	for _, s := range servers {
		r, err := postgres.Open(t.Context(),
			postgres.Config{Name: s.Name(), DSN: s.DSN("postgres")})
		if err != nil {
			t.Fatal(err)
		}
		banktest.CloseOnCleanup(t, r)
		names = append(names, s.Name())
		conf.Resources = append(conf.Resources,
			coordinator.Resource{Name: s.Name(), Kind: "postgres", Manager: r})
	}
	c, err := coordinator.Open(t.Context(), conf)
	if err != nil {
		t.Fatal(err)
	}
	banktest.CloseOnCleanup(t, c)
	awaitResources(t, c, names...)
	return c
}

// awaitResources waits until a coordinator takes transactions of some resources.
func awaitResources(t *testing.T, c interface {
	client.Decider
	client.Rollbacker
}, names ...string) {
	t.Helper()
	testmain.Await(t, "the resources are registered", func() bool {
		begun, err := c.Begin(t.Context(), txn.BeginRequest{Resources: names})
		if err == nil {
			_, err = c.Rollback(t.Context(), begun.ID, "only a question")
		}
		return err == nil
	})
}
