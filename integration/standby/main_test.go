//go:build integration || soak

package standby

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// primary is one server for the whole package. Tests make standbys of it.
var primary *pghost.Server

func TestMain(m *testing.M) {
	testmain.Run(m, testdb.Postgres(&primary, pghost.Config{Name: "primary"}, schema))
}

// schema is a database with one balance.
const schema = `CREATE ROLE gavel_owner NOLOGIN; CREATE ROLE app LOGIN; CREATE ROLE gavel LOGIN;
	GRANT gavel_owner TO app, gavel;
	CREATE TABLE acct (bal bigint NOT NULL); INSERT INTO acct VALUES (100);
	GRANT ALL ON acct TO app`

func dsn(s *pghost.Server, role string) string { return s.DSN("postgres") + "&user=" + role }

// database is one that an application uses over some kind of pool.
type database interface {
	// balance reads the one balance, and add changes it.
	balance(ctx context.Context) (int, error)
	add(ctx context.Context, n int) error
	// call runs a function that uses a foreign table.
	call(ctx context.Context) error
}

const (
	balanceSQL = `SELECT bal FROM acct`
	addSQL     = `UPDATE acct SET bal = bal + $1`
	callSQL    = `SELECT use_part()`
)

type onPgx struct{ *pgxtx.DB }

func (d onPgx) balance(ctx context.Context) (n int, err error) {
	err = d.QueryRow(ctx, balanceSQL).Scan(&n)
	return n, err
}

func (d onPgx) add(ctx context.Context, n int) error {
	_, err := d.Exec(ctx, addSQL, n)
	return err
}

func (d onPgx) call(ctx context.Context) error {
	var n int
	return d.QueryRow(ctx, callSQL).Scan(&n)
}

type onSQL struct{ *sqltx.DB }

func (d onSQL) balance(ctx context.Context) (n int, err error) {
	err = d.QueryRowContext(ctx, balanceSQL).Scan(&n)
	return n, err
}

func (d onSQL) add(ctx context.Context, n int) error {
	_, err := d.ExecContext(ctx, addSQL, n)
	return err
}

func (d onSQL) call(ctx context.Context) error {
	var n int
	return d.QueryRowContext(ctx, callSQL).Scan(&n)
}

// kinds opens a database, under the name of its resource, by each kind of pool. Options are those
// of pgxtx and sqltx.
func kinds(t *testing.T, name string, s *pghost.Server, options ...any) map[string]database {
	t.Helper()
	pool, err := pgxpool.New(context.Background(), dsn(s, "app"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	standard := stdlib.OpenDBFromPool(pool)
	t.Cleanup(func() {
		if err := standard.Close(); err != nil {
			t.Error(err)
		}
	})
	var forPgx []pgxtx.Option
	var forSQL []sqltx.Option
	for _, o := range options {
		switch o := o.(type) {
		case pgxtx.Option:
			forPgx = append(forPgx, o)
		case sqltx.Option:
			forSQL = append(forSQL, o)
		}
	}
	return map[string]database{"pgxtx": onPgx{pgxtx.New(name, pool, forPgx...)},
		"sqltx": onSQL{sqltx.New(name, standard, sqltx.PostgreSQL, forSQL...)}}
}
