//go:build integration || soak

package libraries_test

import (
	"context"
	"errors"
	"os"
	"regexp"
	"testing"

	"github.com/Masterminds/squirrel"
	"github.com/aarondl/sqlboiler/v4/boil"
	"github.com/doug-martin/goqu/v9"
	_ "github.com/doug-martin/goqu/v9/dialect/postgres"
	"github.com/georgysavva/scany/v2/pgxscan"
	jet "github.com/go-jet/jet/v2/postgres"

	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/client/sqltx"
	sqlcbank "github.com/gavel-tx/gavel/examples/sqlc/bank"
	"github.com/gavel-tx/gavel/integration/libraries"
	"github.com/gavel-tx/gavel/integration/libraries/testdata/boilbank"
	"github.com/gavel-tx/gavel/integration/libraries/testdata/jetbank/model"
	"github.com/gavel-tx/gavel/integration/libraries/testdata/jetbank/table"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
)

// dataLibraries are libraries that make SQL, or read its results.
func dataLibraries() []libraries.Row {
	const on = "PostgreSQL"
	return []libraries.Row{
		{Name: "sqlx", Module: "github.com/jmoiron/sqlx", On: on, Database: opened, Open: openSqlx},
		{Name: "sqlc", Version: sqlcVersion, On: on, Database: "sqltx.New", Open: openSqlc},
		{Name: "SQLBoiler", Module: "github.com/aarondl/sqlboiler/v4", On: on, Database: opened,
			Open: openBoiler},
		{Name: "Jet", Module: "github.com/go-jet/jet/v2", On: on, Database: opened, Open: openJet},
		{Name: "squirrel", Module: "github.com/Masterminds/squirrel", On: on, Database: opened,
			Open: openSquirrel},
		{Name: "goqu", Module: "github.com/doug-martin/goqu/v9", On: on, Database: opened,
			Open: openGoqu},
		{Name: "scany", Module: "github.com/georgysavva/scany/v2", On: on, Database: "pgxtx.New",
			Open: openScany},
	}
}

// sqlcVersion is that of the code that sqlc has generated for the example.
func sqlcVersion() string {
	text, err := os.ReadFile("../../examples/sqlc/bank/db.go")
	if err != nil {
		return ""
	}
	return string(regexp.MustCompile(`v[0-9]+\.[0-9]+\.[0-9]+`).Find(text))
}

func openSqlc(t *testing.T, _ *banktest.World) libraries.Move {
	a := sqlcbank.New(sqltx.New("bank_a", sqlPool(t, banktest.A), sqltx.PostgreSQL))
	b := sqlcbank.New(sqltx.New("bank_b", sqlPool(t, banktest.B), sqltx.PostgreSQL))
	return func(ctx context.Context, amount int) error {
		_, err := a.Debit(ctx, sqlcbank.DebitParams{Amount: int64(amount), ID: "alice"})
		if err != nil {
			return err
		}
		_, err = b.Credit(ctx, sqlcbank.CreditParams{Amount: int64(amount), ID: "bob"})
		return err
	}
}

func openBoiler(t *testing.T, _ *banktest.World) libraries.Move {
	a, b := openSQL(t, banktest.A), openSQL(t, banktest.B)
	add := func(ctx context.Context, on boil.ContextExecutor, id string, amount int) error {
		acct, err := boilbank.FindAcct(ctx, on, id)
		if err != nil {
			return err
		}
		acct.Bal += int64(amount)
		_, err = acct.Update(ctx, on, boil.Infer())
		return err
	}
	return func(ctx context.Context, amount int) error {
		if err := add(ctx, a, "alice", -amount); err != nil {
			return err
		}
		tx, err := b.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		if err := add(ctx, tx, "bob", amount); err != nil {
			return errors.Join(err, tx.Rollback())
		}
		return tx.Commit()
	}
}

func openJet(t *testing.T, _ *banktest.World) libraries.Move {
	a, b := openSQL(t, banktest.A), openSQL(t, banktest.B)
	return func(ctx context.Context, amount int) error {
		_, err := table.Acct.UPDATE(table.Acct.Bal).
			SET(table.Acct.Bal.SUB(jet.Int(int64(amount)))).
			WHERE(table.Acct.ID.EQ(jet.String("alice"))).ExecContext(ctx, a)
		if err != nil {
			return err
		}
		var bob model.Acct
		return table.Acct.UPDATE(table.Acct.Bal).
			SET(table.Acct.Bal.ADD(jet.Int(int64(amount)))).
			WHERE(table.Acct.ID.EQ(jet.String("bob"))).
			RETURNING(table.Acct.AllColumns).QueryContext(ctx, b, &bob)
	}
}

func openSquirrel(t *testing.T, _ *banktest.World) libraries.Move {
	// The cache prepares each text once, and uses it in all transactions.
	cache := squirrel.NewStmtCache(openSQL(t, banktest.A))
	b := openSQL(t, banktest.B)
	build := squirrel.StatementBuilder.PlaceholderFormat(squirrel.Dollar)
	return func(ctx context.Context, amount int) error {
		_, err := build.Update("acct").Set("bal", squirrel.Expr("bal - ?", amount)).
			Where(squirrel.Eq{"id": "alice"}).RunWith(cache).ExecContext(ctx)
		if err != nil {
			return err
		}
		var left int
		return build.Update("acct").Set("bal", squirrel.Expr("bal + ?", amount)).
			Where(squirrel.Eq{"id": "bob"}).Suffix("RETURNING bal").RunWith(b).
			QueryRowContext(ctx).Scan(&left)
	}
}

func openGoqu(t *testing.T, _ *banktest.World) libraries.Move {
	a := goqu.New("postgres", openSQL(t, banktest.A))
	b := goqu.New("postgres", openSQL(t, banktest.B))
	return func(ctx context.Context, amount int) error {
		_, err := a.Update("acct").Set(goqu.Record{"bal": goqu.L("bal - ?", amount)}).
			Where(goqu.C("id").Eq("alice")).Executor().ExecContext(ctx)
		if err != nil {
			return err
		}
		tx, err := b.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		return tx.Wrap(func() error {
			_, err := tx.Update("acct").Set(goqu.Record{"bal": goqu.L("bal + ?", amount)}).
				Where(goqu.C("id").Eq("bob")).Executor().Exec()
			return err
		})
	}
}

func openScany(t *testing.T, w *banktest.World) libraries.Move {
	b := pgxtx.New("bank_b", banktest.Pool(t, banktest.B))
	return func(ctx context.Context, amount int) error {
		var left []int
		err := pgxscan.Select(ctx, w.A, &left, banktest.Debit+` RETURNING bal`, amount)
		if err != nil {
			return err
		}
		return pgxscan.Select(ctx, b, &left, banktest.Credit+` RETURNING bal`, amount)
	}
}
