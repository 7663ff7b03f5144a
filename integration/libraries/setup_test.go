//go:build integration || soak

package libraries_test

import (
	"context"
	"database/sql"
	"testing"

	"entgo.io/ent/dialect"
	entsql "entgo.io/ent/dialect/sql"
	"github.com/jmoiron/sqlx"
	"github.com/uptrace/bun"
	"github.com/uptrace/bun/dialect/pgdialect"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/sqltx"
	ent "github.com/gavel-tx/gavel/integration/libraries/testdata/entbank"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
)

// TestSetup is what docs/reference/libraries.md shows.
func TestSetup(t *testing.T) {
	w := banktest.New(t)
	if err := setUp(t.Context(), w.Client, banktest.A.DSN("postgres")); err != nil {
		t.Error(err)
	}
	w.Want(130, 100)
}

func setUp(ctx context.Context, c *client.Client, dsn string) error {
	pool, err := sql.Open("pgx", dsn) // import _ "github.com/jackc/pgx/v5/stdlib"
	if err != nil {
		return err
	}
	defer pool.Close()
	db := sqltx.Open(sqltx.New("bank_a", pool, sqltx.PostgreSQL))
	defer db.Close()

	b := bun.NewDB(db, pgdialect.New())
	e := ent.NewClient(ent.Driver(entsql.OpenDB(dialect.Postgres, db)))
	x := sqlx.NewDb(db, "pgx")
	g, err := gorm.Open(postgres.New(postgres.Config{Conn: db}),
		&gorm.Config{SkipDefaultTransaction: true})
	if err != nil {
		return err
	}
	err = c.InTx(ctx, func(ctx context.Context) error {
		return g.WithContext(ctx).Save(&Acct{ID: "alice", Bal: 130}).Error
	})
	_, _, _ = b, e, x
	return err
}
