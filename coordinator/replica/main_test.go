//go:build integration || soak

package replica

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"net/url"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/proxy"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
	"github.com/gavel-tx/gavel/txlog/pglog"
)

// serverA has bank_a, which is a witness. serverB has bank_b, and the logs in a separate database.
var serverA, serverB *pghost.Server

func TestMain(m *testing.M) {
	const schema = testdb.Accounts
	witness := strings.Join(pgbranch.WitnessSchema("postgres"), ";")
	testmain.Run(m, testdb.LongConnectTimeout(),
		testdb.Postgres(&serverA, pghost.Config{Name: "bank_a"}, schema, witness,
			strings.Join(pgbranch.MarkerSchema("postgres"), ";")),
		testdb.Postgres(&serverB, pghost.Config{Name: "bank_b",
			Settings: map[string]string{"max_connections": "200"}}, schema, witness),
		testdb.Databases(&serverB, []string{"logs"}))
}

// bank is a new log, and 100 in each of two accounts.
type bank struct {
	t    *testing.T
	log  pglog.Config
	a, b *pgxtx.DB
}

func newBank(t *testing.T) *bank {
	t.Helper()
	for _, s := range []*pghost.Server{serverA, serverB} {
		err := s.Exec(t.Context(), "postgres",
			`TRUNCATE acct; INSERT INTO acct VALUES ('alice', 100), ('bob', 100)`)
		if err != nil {
			t.Fatal(err)
		}
	}
	return &bank{t: t, log: newLog(t), a: pgxtx.New("bank_a", banktest.Pool(t, serverA)),
		b: pgxtx.New("bank_b", banktest.Pool(t, serverB))}
}

func newLog(t *testing.T) pglog.Config {
	t.Helper()
	cfg := pglog.Config{DSN: serverB.DSN("logs"), Name: rand.Text()}
	if _, err := dialLog(t, cfg).Init(t.Context(), false); err != nil {
		t.Fatal(err)
	}
	return cfg
}

func dialLog(t *testing.T, cfg pglog.Config) *pglog.Client {
	t.Helper()
	log, err := pglog.Dial(cfg)
	if err != nil {
		t.Fatal(err)
	}
	banktest.CloseOnCleanup(t, log)
	return log
}

func newResource(t *testing.T, name, dsn string) coordinator.Resource {
	t.Helper()
	r, err := postgres.New(postgres.Config{Name: name, DSN: dsn})
	if err != nil {
		t.Fatal(err)
	}
	banktest.CloseOnCleanup(t, r)
	return coordinator.Resource{Name: name, Kind: "postgres", Manager: r}
}

func newConfig(t *testing.T, log pglog.Config, resources ...coordinator.Resource) Config {
	return Config{Log: log, Listen: "127.0.0.1:0", Coordinator: coordinator.Config{
		Resources: resources, Logger: slog.New(slog.NewTextHandler(t.Output(), nil))}}
}

// testNode is a replica whose connections to the log and to bank_b can fall silent.
type testNode struct {
	*Replica
	client     *client.Client
	toLog, toB *proxy.Relay
}

// start opens a replica. The first one becomes the owner.
func (b *bank) start(changes ...func(*Config)) *testNode {
	t := b.t
	t.Helper()
	n, log := &testNode{}, b.log
	var dsnB string
	n.toLog, log.DSN = relayTo(t, serverB, "logs")
	n.toB, dsnB = relayTo(t, serverB, "postgres")
	cfg := newConfig(t, log, newResource(t, "bank_a", serverA.DSN("postgres")),
		newResource(t, "bank_b", dsnB))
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
func (b *bank) startForwarder(changes ...func(*Config)) *testNode {
	setLeases := func(ttl string) {
		must(b.t, serverB.Exec(b.t.Context(), "logs", fmt.Sprintf(`SET synchronous_commit = off;
			UPDATE gavel.log_lease SET ttl = '%s', expires = clock_timestamp() + interval '%[1]s'
			WHERE expires > clock_timestamp()`, ttl)))
	}
	store := dialLog(b.t, b.log).Store()
	testmain.Await(b.t, "the owner has a long lease", func() bool {
		setLeases("1h")
		tip, err := store.Tip(b.t.Context())
		return err == nil && tip.Working
	})
	defer setLeases("2s")
	n := b.start(changes...)
	n.toLog.Silence(proxy.ToTarget)
	return n
}

func relayTo(t *testing.T, s *pghost.Server, database string) (*proxy.Relay, string) {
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

// transfer moves 10 from alice at bank_a to bob at bank_b.
func (b *bank) transfer(ctx context.Context) error {
	if err := b.debit(ctx); err != nil {
		return err
	}
	return b.credit(ctx)
}

func (b *bank) debit(ctx context.Context) error {
	_, err := b.a.Exec(ctx, banktest.Debit, 10)
	return err
}

func (b *bank) credit(ctx context.Context) error {
	_, err := b.b.Exec(ctx, banktest.Credit, 10)
	return err
}

// wantTransfers waits until nothing is prepared, and compares the balances.
func (b *bank) wantTransfers(n int) {
	t := b.t
	t.Helper()
	for _, s := range []*pghost.Server{serverA, serverB} {
		testmain.Await(t, "nothing is prepared at "+s.Name(), func() bool {
			return banktest.Scan[int](t, s, `SELECT count(*) FROM pg_prepared_xacts`) == 0
		})
	}
	alice := banktest.Scan[int](t, serverA, `SELECT bal FROM acct WHERE id = 'alice'`)
	bob := banktest.Scan[int](t, serverB, `SELECT bal FROM acct WHERE id = 'bob'`)
	if alice != 100-10*n || bob != 100+10*n {
		t.Errorf("alice has %d and bob %d, want %d transfers of 10", alice, bob, n)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
