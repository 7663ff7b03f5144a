//go:build integration || soak

package pgjournal_test

import (
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// srv is the server that the tests share.
var srv *pghost.Server

func TestMain(m *testing.M) {
	testmain.Run(m,
		testdb.Postgres(&srv, pghost.Config{Name: "journal"}, schema))
}

const schema = `CREATE TABLE shelf (branch text PRIMARY KEY, item text NOT NULL);
	CREATE TABLE effects (item text PRIMARY KEY, times int NOT NULL);
	CREATE ROLE hasty LOGIN; ALTER ROLE hasty SET synchronous_commit = off;
	GRANT ALL ON SCHEMA public TO hasty`

// connect is a pool that the test closes.
func connect(t *testing.T, role string) *pgxpool.Pool {
	t.Helper()
	dsn := srv.DSN("postgres")
	if role != "" {
		dsn += "&user=" + role
	}
	pool, err := pgxpool.New(t.Context(), dsn)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	return pool
}
