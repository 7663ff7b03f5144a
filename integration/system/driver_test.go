//go:build integration || soak

package system

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/sqltx"
)

// driverNames are the SDK's packages for PostgreSQL.
var driverNames = []string{"pgxtx", "sqltx"}

// driverDB runs statements through one of driverNames.
type driverDB struct {
	// add changes the balance of one account.
	add func(ctx context.Context, amount int) error
	// query reads one number, and discards it.
	query func(ctx context.Context, sql string) error
}

func openDriver(t *testing.T, driver, resource, url string, isReadOnly bool) driverDB {
	const addSQL = "UPDATE account SET balance = balance + $1 WHERE id = 0"
	var pgxOptions []pgxtx.Option
	var sqlOptions []sqltx.Option
	if isReadOnly {
		pgxOptions, sqlOptions = []pgxtx.Option{pgxtx.ReadOnly()}, []sqltx.Option{sqltx.ReadOnly()}
	}
	pool := newPool(t, url)
	if driver == "pgxtx" {
		db := pgxtx.New(resource, pool, pgxOptions...)
		return driverDB{func(ctx context.Context, amount int) error {
			_, err := db.Exec(ctx, addSQL, amount)
			return err
		}, func(ctx context.Context, sql string) error {
			return db.QueryRow(ctx, sql).Scan(new(int))
		}}
	}
	db := openSQLTx(t, resource, pool, sqlOptions...)
	return driverDB{func(ctx context.Context, amount int) error {
		_, err := db.ExecContext(ctx, addSQL, amount)
		return err
	}, func(ctx context.Context, sql string) error {
		return db.QueryRowContext(ctx, sql).Scan(new(int))
	}}
}

func openSQLTx(t *testing.T, name string, pool *pgxpool.Pool, options ...sqltx.Option) *sqltx.DB {
	db := stdlib.OpenDBFromPool(pool)
	closeOnCleanup(t, db)
	return sqltx.New(name, db, sqltx.PostgreSQL, options...)
}
