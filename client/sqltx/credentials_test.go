//go:build integration || soak

package sqltx_test

import (
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/participant/login"
)

func TestExtraConnectionAsksForCredentials(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	role := "r" + strings.ToLower(rand.Text())
	check(banktest.A.Exec(t.Context(), "postgres", "CREATE ROLE "+role+" LOGIN PASSWORD 'old'"))
	pool, err := sql.Open("pgx",
		fmt.Sprintf("postgres://%s:old@127.0.0.1:%d/postgres", role, banktest.A.Port()))
	check(err)
	defer pool.Close()
	pool.SetMaxOpenConns(1)
	held, err := pool.Conn(t.Context())
	check(err)
	defer held.Close()
	check(banktest.A.Exec(t.Context(), "postgres", "ALTER ROLE "+role+" PASSWORD 'new'"))
	db := sqltx.New("a", pool, sqltx.PostgreSQL,
		sqltx.Credentials(func(context.Context) (login.Credentials, error) {
			return login.Credentials{Password: "new"}, nil
		}))
	check(held.Raw(func(conn any) error {
		lend := sqltx.Spare(db, conn.(*stdlib.Conn).Conn())
		return lend(t.Context(), func(*pgconn.PgConn) error { return nil })
	}))
}
