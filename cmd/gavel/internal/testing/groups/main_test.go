//go:build integration || soak

package groups

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/internal/lab/child"
	"github.com/gavel-tx/gavel/internal/testutil/apphost"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

var (
	servers [2]*pghost.Server
	names   = [2]string{"bank_a", "bank_b"}
)

// patience is a limit of time that no test is meant to reach.
const patience = 5 * time.Minute

func TestMain(m *testing.M) {
	clitest.RunAsGavel("coordinator")
	apphost.RunIfChild(setUpApp)
	const schema = `CREATE TABLE acct (id int PRIMARY KEY, bal bigint NOT NULL CHECK (bal <= 150));
		CREATE TABLE ledger (member text PRIMARY KEY)`
	outbox := strings.Join(pgbranch.OutboxSchema("postgres"), ";")
	testmain.Run(m, testdb.Postgres(&servers[0], pghost.Config{Name: names[0]}, schema, outbox),
		testdb.Postgres(&servers[1], pghost.Config{Name: names[1]}, schema, outbox))
}

const accounts, openingBalance = 6, 100

// startCoordinator also fills the accounts. The coordinator may run SQL.
func startCoordinator(t *testing.T, flags ...string) *child.Process {
	t.Helper()
	return startCoordinatorAs(t, [2]string{"postgres", "postgres"}, flags...)
}

// startCoordinatorAs takes the role of --execute for each database.
func startCoordinatorAs(t *testing.T, roles [2]string, flags ...string) *child.Process {
	t.Helper()
	p := child.Coordinator(os.Args[0], t.TempDir(), "coordinator",
		append(flags, "--data", clitest.Log(t))...)
	for i, s := range servers {
		testdb.Exec(t, s, "postgres", `TRUNCATE acct, ledger;
			INSERT INTO acct SELECT generate_series(0, 5), 100`)
		p.AddResource("--resource", names[i], s.DSN("postgres"))
		p.AddResource("--execute", names[i], s.DSN("postgres")+"&user="+roles[i])
	}
	must(t, p.Launch(t.Context()))
	t.Cleanup(func() {
		awaitNonePrepared(t)
		must(t, p.Stop(context.Background()))
	})
	return p
}

func dial(t *testing.T, p *child.Process, opts ...remote.Option) *remote.Client {
	t.Helper()
	conn, err := remote.Dial(p.GRPC, append(opts, remote.WithPatience(time.Minute))...)
	must(t, err)
	t.Cleanup(func() { must(t, conn.Close()) })
	return conn
}

func openDBs(t *testing.T) (dbs []*pgxtx.DB) {
	t.Helper()
	for i, s := range servers {
		pool, err := pgxpool.New(context.Background(), s.DSN("postgres"))
		must(t, err)
		t.Cleanup(pool.Close)
		dbs = append(dbs, pgxtx.New(names[i], pool))
	}
	return dbs
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func scan[T any](t *testing.T, s *pghost.Server, sql string) (v T) {
	t.Helper()
	conn, err := pgx.Connect(context.Background(), s.DSN("postgres"))
	must(t, err)
	defer conn.Close(context.Background())
	must(t, conn.QueryRow(context.Background(), sql).Scan(&v))
	return v
}

func awaitNonePrepared(t *testing.T) {
	t.Helper()
	for _, s := range servers {
		testmain.Await(t, "nothing is prepared at "+s.Name(), func() bool {
			return scan[int](t, s, `SELECT (SELECT count(*) FROM pg_prepared_xacts) +
				(SELECT count(*) FROM pg_locks WHERE relation = 'ledger'::regclass)`) == 0
		})
	}
}
