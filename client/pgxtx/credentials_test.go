package pgxtx_test

import (
	"context"
	"crypto/rand"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
)

func TestExtraConnectionLogsInAsThePoolDoes(t *testing.T) {
	role := "r" + strings.ToLower(rand.Text())
	var password atomic.Value
	setPassword := func(verb, text string) {
		password.Store(text)
		sql := verb + " ROLE " + role + " LOGIN PASSWORD '" + text + "'"
		testdb.Exec(t, srvB, "postgres", sql)
	}
	setPassword("CREATE", "old")
	pool := newPool(t, srvB, func(c *pgxpool.Config) {
		c.MaxConns, c.ConnConfig.Host, c.ConnConfig.User = 1, "127.0.0.1", role
		c.BeforeConnect = func(_ context.Context, c *pgx.ConnConfig) error {
			c.Password = password.Load().(string)
			return nil
		}
	})
	held, err := pool.Acquire(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer held.Release()
	setPassword("ALTER", "new")
	use := func(*pgconn.PgConn) error { return nil }
	if err := pgxtx.WithSpareConn(pgxtx.New("b", pool), t.Context(), use); err != nil {
		t.Error(err)
	}
}
