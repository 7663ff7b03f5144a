package banktest

import (
	"context"
	"errors"
	"io"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// [Servers] sets these variables.
var (
	// Rig is the installation. It has no coordinator.
	Rig *rig.Rig
	// A and B are the servers of bank_a and bank_b. Both databases have the name postgres.
	A, B *pghost.Server
)

// A duplicate in the table once makes PREPARE or COMMIT fail, instead of the statement.
const schema = testdb.Accounts + `CREATE TABLE notes (note text);
	CREATE TABLE once (id int UNIQUE DEFERRABLE INITIALLY DEFERRED)`

// Servers returns the arguments of testmain.Run for tests that use this package.
func Servers(edits ...func(*rig.DatabaseConfig)) []testmain.Need {
	return []testmain.Need{testmain.Setup(func(s *testmain.Shared) (err error) {
		database := rig.DatabaseConfig{Database: "postgres", Socket: true, Private: true}
		for _, edit := range edits {
			edit(&database)
		}
		Rig, err = rig.Start(s.Context(), rig.Config{Schema: []string{schema},
			Databases: []rig.DatabaseConfig{database, database}})
		if err != nil {
			return err
		}
		s.Cleanup(func() error { return Rig.Close(s.Context()) })
		A, B = Rig.Databases[0].Server(), Rig.Databases[1].Server()
		s.Cleanup(func() error {
			return errors.Join(testdb.KeepLog(s, A.LogFile()), testdb.KeepLog(s, B.LogFile()))
		})
		return nil
	})}
}

// sharedCoordinator is nil without [ShareCoordinator].
var sharedCoordinator *rig.Embedded

// ShareCoordinator lets the calls of [New] without edits use one coordinator, whose start costs
// more than most tests. It follows [Servers]. No test may stop or drain that coordinator.
func ShareCoordinator() testmain.Need {
	return testmain.Setup(func(s *testmain.Shared) (err error) {
		sharedCoordinator, err = Rig.OpenEmbedded(s.Context())
		return err
	})
}

// Pool returns a pool of the superuser, which is closed with the test.
func Pool(t testing.TB, s *pghost.Server, edits ...func(*pgxpool.Config)) *pgxpool.Pool {
	t.Helper()
	config, err := pgxpool.ParseConfig(s.DSN("postgres"))
	rig.Must(t, err)
	for _, edit := range edits {
		edit(config)
	}
	pool, err := pgxpool.NewWithConfig(context.Background(), config)
	rig.Must(t, err)
	t.Cleanup(pool.Close)
	return pool
}

// AppPool is [Pool] for the application's role.
func AppPool(t testing.TB, s *pghost.Server, edits ...func(*pgxpool.Config)) *pgxpool.Pool {
	t.Helper()
	setRole := func(c *pgxpool.Config) { c.ConnConfig.User = rig.AppRole }
	return Pool(t, s, append([]func(*pgxpool.Config){setRole}, edits...)...)
}

// Scan returns the value of a query, which the superuser runs outside the test's transactions.
func Scan[T any](t testing.TB, s *pghost.Server, sql string) (value T) {
	t.Helper()
	err := runAsSuperuser(s, func(ctx context.Context, conn *pgx.Conn) error {
		// A cached statement would outlive changes of the schema.
		return conn.QueryRow(ctx, sql, pgx.QueryExecModeDescribeExec).Scan(&value)
	})
	if err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
	return value
}

// Exec runs statements like [Scan]. They must not change the settings of the session.
func Exec(t testing.TB, s *pghost.Server, sql string) {
	t.Helper()
	err := runAsSuperuser(s, func(ctx context.Context, conn *pgx.Conn) error {
		return conn.PgConn().Exec(ctx, sql).Close()
	})
	if err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
}

// runAsSuperuser reuses connections at A and B, because a login costs more than most tests' SQL.
func runAsSuperuser(s *pghost.Server, run func(context.Context, *pgx.Conn) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*testmain.Timeout)
	defer cancel()
	if s == A || s == B {
		return Rig.Database(s.Name()).Admin.AcquireFunc(ctx, func(c *pgxpool.Conn) error {
			return run(ctx, c.Conn())
		})
	}
	conn, err := pgx.Connect(ctx, s.DSN("postgres"))
	if err != nil {
		return err
	}
	return errors.Join(run(ctx, conn), conn.Close(ctx))
}

// CloseOnCleanup closes c when the test ends.
func CloseOnCleanup(t testing.TB, c io.Closer) {
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
}
