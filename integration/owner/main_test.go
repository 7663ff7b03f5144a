//go:build integration || soak

package owner

import (
	"context"
	"database/sql"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/gaveltest"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// srv is one server for the whole package. Its databases bank_a and bank_b share their roles.
var srv *pghost.Server

var banks = [2]string{"bank_a", "bank_b"}

func TestMain(m *testing.M) {
	testmain.Run(m,
		testdb.Postgres(&srv, pghost.Config{Name: "owner"},
			`CREATE ROLE gavel_owner NOLOGIN; CREATE ROLE app LOGIN; CREATE ROLE gavel LOGIN`),
		testdb.Databases(&srv, banks[:],
			`CREATE TABLE acct (bal bigint NOT NULL); GRANT ALL ON acct TO app`))
}

// world is a coordinator that connects as gavel, and the two databases with 100 in each.
type world struct {
	*gaveltest.Gavel
	t *testing.T
}

// newWorld makes one whose resources have this owner role, after these grants.
func newWorld(t *testing.T, owner, grants string) *world {
	t.Helper()
	w := &world{t: t}
	w.run("postgres", `REVOKE gavel_owner FROM app, gavel; REVOKE app FROM gavel; `+grants)
	var resources []gaveltest.Resource
	for _, name := range banks {
		w.run(name, `TRUNCATE acct; INSERT INTO acct VALUES (100)`)
		r, err := postgres.Open(t.Context(), postgres.Config{
			Name: name, DSN: dsn(name, "gavel"), OwnerRole: owner})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := r.Close(); err != nil {
				t.Error(err)
			}
		})
		resources = append(resources, gaveltest.Of(name, r))
	}
	w.Gavel = gaveltest.New(t, resources...)
	return w
}

func dsn(database, role string) string { return srv.DSN(database) + "&user=" + role }

// run does SQL as a superuser.
func (w *world) run(database, sql string) {
	w.t.Helper()
	if err := srv.Exec(context.Background(), database, sql); err != nil {
		w.t.Fatalf("%s: %v", sql, err)
	}
}

// want compares the balances, once nothing is prepared any more.
func (w *world) want(a, b int) {
	w.t.Helper()
	w.Settle()
	for i, want := range []int{a, b} {
		w.run(banks[i], fmt.Sprintf(`DO $$ BEGIN
			ASSERT (SELECT bal FROM acct) = %d, (SELECT bal FROM acct); END $$`, want))
	}
}

// accounts are the two databases as an application uses them, over some kind of pool. Add changes
// the one balance that a database has.
type accounts interface {
	add(ctx context.Context, bank, n int) error
}

const add = `UPDATE acct SET bal = bal + $1`

type onPgx [2]*pgxtx.DB

func (a onPgx) add(ctx context.Context, bank, n int) error {
	_, err := a[bank].Exec(ctx, add, n)
	return err
}

type onSQL [2]*sqltx.DB

func (a onSQL) add(ctx context.Context, bank, n int) error {
	_, err := a[bank].ExecContext(ctx, add, n)
	return err
}

// pools are all kinds of pools, as the role app, with no option of ours.
func pools(t *testing.T) map[string]accounts {
	t.Helper()
	var p onPgx
	var s onSQL
	for i, name := range banks {
		pool, err := pgxpool.New(context.Background(), dsn(name, "app"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(pool.Close)
		p[i] = pgxtx.New(name, pool)
		standard := stdlib.OpenDBFromPool(pool)
		t.Cleanup(func() { closeDB(t, standard) })
		s[i] = sqltx.New(name, standard, sqltx.PostgreSQL)
	}
	return map[string]accounts{"pgxtx": p, "sqltx": s}
}

func closeDB(t *testing.T, db *sql.DB) {
	if err := db.Close(); err != nil {
		t.Error(err)
	}
}

// transfer moves 30, as README does.
func (w *world) transfer(on accounts, opts ...client.Option) error {
	return client.New(w).InTx(w.t.Context(), func(ctx context.Context) error {
		if err := on.add(ctx, 0, -30); err != nil {
			return err
		}
		return on.add(ctx, 1, 30)
	}, opts...)
}
