package testdb

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// Accounts creates the table of the README's transfer, without rows.
const Accounts = `CREATE TABLE acct (id text PRIMARY KEY, bal bigint NOT NULL CHECK (bal >= 0));`

// StartPostgres starts a server for one test, and runs SQL in its database postgres.
func StartPostgres(t testing.TB, conf pghost.Config, sql ...string) *pghost.Server {
	t.Helper()
	srv, err := startPostgres(t.Context(), conf)
	if err != nil {
		t.Fatal(err)
	}
	stopOnCleanup(t, srv.Stop)
	Exec(t, srv, "postgres", sql...)
	return srv
}

func startPostgres(ctx context.Context, conf pghost.Config) (*pghost.Server, error) {
	srv, err := pghost.Start(ctx, conf)
	if errors.Is(err, pghost.ErrNoPostgres) {
		err = fmt.Errorf("%w\nRun `make test`: it unpacks PostgreSQL and needs no root", err)
	}
	return srv, err
}

// StartMariaDB starts a server of [FindMariaDB] for one test.
func StartMariaDB(t testing.TB, conf mariahost.Config) *mariahost.Server {
	t.Helper()
	inst, err := FindMariaDB()
	if err != nil {
		t.Fatal(err)
	}
	srv, err := inst.Start(t.Context(), conf)
	if err != nil {
		t.Fatal(err)
	}
	stopOnCleanup(t, srv.Stop)
	return srv
}

func stopOnCleanup(t testing.TB, stop func(context.Context) error) {
	t.Cleanup(func() {
		if err := stop(context.Background()); err != nil {
			t.Error(err)
		}
	})
}

// NewDatabase creates a database for one test at a shared server, runs SQL in it, and returns its
// unique name. The database is removed with the server.
func NewDatabase(t testing.TB, srv *pghost.Server, sql ...string) string {
	t.Helper()
	name := "test_" + strings.ToLower(rand.Text()[:10])
	CreateDatabase(t, srv, name, sql...)
	return name
}

// CreateDatabase is [NewDatabase] for a test that depends on the name.
func CreateDatabase(t testing.TB, srv *pghost.Server, name string, sql ...string) {
	t.Helper()
	if err := srv.CreateDatabase(t.Context(), name); err != nil {
		t.Fatal(err)
	}
	Exec(t, srv, name, sql...)
}

// Exec runs each text as the superuser in its own transaction. It also works in a cleanup.
func Exec(t testing.TB, srv *pghost.Server, database string, sql ...string) {
	t.Helper()
	for _, text := range sql {
		if err := srv.Exec(context.Background(), database, text); err != nil {
			t.Fatalf("%s: %v", text, err)
		}
	}
}
