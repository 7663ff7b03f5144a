package main

import (
	"context"
	"database/sql"
	"errors"
	"os"

	"entgo.io/ent/dialect"
	entsql "entgo.io/ent/dialect/sql"
	_ "github.com/go-sql-driver/mysql"
	"github.com/jmoiron/sqlx"
	"github.com/uptrace/bun"
	"github.com/uptrace/bun/dialect/pgdialect"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"

	"github.com/gavel-tx/gavel/client/sqltx"
	ent "github.com/gavel-tx/gavel/integration/libraries/testdata/entbank"
)

type Acct struct {
	ID  string
	Bal int
}

func (Acct) TableName() string { return "acct" }

func useORM(ctx context.Context) error {
	dsn := os.Getenv("BANK_A")
	// {{go.md: gorm.Open}}
	return errors.Join(err, c.InTx(ctx, func(ctx context.Context) error {
		const saved = `SELECT bal FROM acct WHERE bal = 130`
		_, err := e.Acct.Query().Only(ctx)
		return errors.Join(err, b.NewRaw(saved).Scan(ctx, new(int)), x.GetContext(ctx, new(int), saved))
	}))
}

func useMySQL(ctx context.Context) error {
	db := must(sql.Open("pgx", os.Getenv("BANK_A")))
	stockDB := must(sql.Open("mysql", os.Getenv("STOCK")))
	// {{go.md: sqltx.NewMySQL}}
	return c.InTx(ctx, func(ctx context.Context) error {
		_, debitErr := bankA.ExecContext(ctx, debit)
		_, creditErr := stock.ExecContext(ctx, credit)
		return errors.Join(debitErr, creditErr)
	})
}
