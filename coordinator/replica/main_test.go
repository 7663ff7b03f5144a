//go:build integration || soak

package replica

import (
	"crypto/rand"
	"fmt"
	"log/slog"
	"net/url"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/proxy"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txlog/pglog"
)

// The server of bank_b also has the logs, so only bank_a is a witness.
func TestMain(m *testing.M) {
	servers := banktest.Servers(func(c *rig.DatabaseConfig) {
		c.Settings = map[string]string{"max_connections": "200"}
	})
	testmain.Run(m, append(servers, testdb.LongConnectTimeout(),
		testdb.Databases(&banktest.B, []string{"logs"}))...)
}

// newBank returns a world with a new log, and transfers of 10.
func newBank(t testing.TB) *banktest.World {
	t.Helper()
	b := banktest.NewWithoutCoordinator(t)
	b.Amount = 10
	createLog(t, b.Name)
	return b
}

func newLog(t testing.TB) pglog.Config { return createLog(t, rand.Text()) }

func logConfig(name string) pglog.Config {
	return pglog.Config{DSN: banktest.B.DSN("logs"), Name: name}
}

func createLog(t testing.TB, name string) pglog.Config {
	t.Helper()
	_, err := dialLog(t, logConfig(name)).Init(t.Context(), false)
	must(t, err)
	return logConfig(name)
}

func dialLog(t testing.TB, cfg pglog.Config) *pglog.Client {
	t.Helper()
	log, err := pglog.Dial(cfg)
	if err != nil {
		t.Fatal(err)
	}
	banktest.CloseOnCleanup(t, log)
	return log
}

func newResource(t testing.TB, name, dsn string) coordinator.Resource {
	t.Helper()
	r, err := postgres.New(postgres.Config{Name: name, DSN: dsn})
	if err != nil {
		t.Fatal(err)
	}
	banktest.CloseOnCleanup(t, r)
	return coordinator.Resource{Name: name, Kind: "postgres", Manager: r}
}

func newConfig(t testing.TB, log pglog.Config, resources ...coordinator.Resource) Config {
	return Config{Log: log, Listen: "127.0.0.1:0", Coordinator: coordinator.Config{
		Resources: resources, Logger: slog.New(slog.NewTextHandler(t.Output(), nil))}}
}

// asCoordinator replaces the login of a URL that has a query.
const asCoordinator = "&user=" + rig.CoordinatorRole + "&password=" + rig.Password +
	"&gavel_owner_role=" + rig.OwnerRole

// testNode is a replica whose connections to the log and to bank_b can fall silent.
type testNode struct {
	*Replica
	client     *client.Client
	toLog, toB *proxy.Relay
}

// startReplica opens a replica. The first one becomes the owner.
func startReplica(b *banktest.World, changes ...func(*Config)) *testNode {
	t := b.T
	t.Helper()
	n, log := &testNode{}, logConfig(b.Name)
	var dsnB string
	n.toLog, log.DSN = relayTo(t, banktest.B, "logs")
	n.toB, dsnB = relayTo(t, banktest.B, "postgres")
	cfg := newConfig(t, log, banktest.NewResource(t, rig.BankA),
		newResource(t, rig.BankB, dsnB+asCoordinator))
	for _, change := range changes {
		change(&cfg)
	}
	var err error
	if n.Replica, err = Open(t.Context(), cfg); err != nil {
		t.Fatal(err)
	}
	banktest.CloseOnCleanup(t, n)
	t.Cleanup(n.resume)
	n.client = client.New(n)
	return n
}

// startForwarder opens a replica that cannot take the log, however slow the owner is.
func startForwarder(b *banktest.World, changes ...func(*Config)) *testNode {
	setLeases := func(ttl string) {
		must(b.T, banktest.B.Exec(b.T.Context(), "logs", fmt.Sprintf(`SET synchronous_commit = off;
			UPDATE gavel.log_lease SET ttl = '%s', expires = clock_timestamp() + interval '%[1]s'
			WHERE expires > clock_timestamp()`, ttl)))
	}
	store := dialLog(b.T, logConfig(b.Name)).Store()
	testmain.Await(b.T, "the owner has a long lease", func() bool {
		setLeases("1h")
		tip, err := store.Tip(b.T.Context())
		return err == nil && tip.Working
	})
	defer setLeases("2s")
	n := startReplica(b, changes...)
	n.toLog.Silence(proxy.ToTarget)
	return n
}

func relayTo(t testing.TB, s *pghost.Server, database string) (*proxy.Relay, string) {
	t.Helper()
	relay, err := proxy.Listen(fmt.Sprint("127.0.0.1:", s.Port()))
	if err != nil {
		t.Fatal(err)
	}
	banktest.CloseOnCleanup(t, relay)
	dsn, err := url.Parse(s.TCPDSN(database))
	if err != nil {
		t.Fatal(err)
	}
	dsn.Host = relay.Addr()
	return relay, dsn.String()
}

func (n *testNode) resume() {
	for _, relay := range []*proxy.Relay{n.toLog, n.toB} {
		relay.Resume(proxy.ToTarget)
		relay.Resume(proxy.ToClient)
	}
}

// wantTransfers waits until nothing is prepared, and compares the balances.
func wantTransfers(b *banktest.World, n int) {
	t := b.T
	t.Helper()
	for _, s := range []*pghost.Server{banktest.A, banktest.B} {
		testmain.Await(t, "nothing is prepared at "+s.Name(), func() bool {
			return banktest.Scan[int](t, s, `SELECT count(*) FROM pg_prepared_xacts`) == 0
		})
	}
	b.WantNow(100-10*n, 100+10*n)
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
