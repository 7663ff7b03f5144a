//go:build integration || soak

package libraries_test

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"testing"

	"github.com/XSAM/otelsql"
	_ "github.com/lib/pq"

	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/integration/libraries"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
)

// driverLibraries wrap the drivers of databases.
func driverLibraries() []libraries.Row {
	return []libraries.Row{
		{Name: "otelsql", Module: "github.com/XSAM/otelsql", On: "PostgreSQL, MariaDB",
			Database: "sqltx.New", Maria: true, Open: openOtelsql},
	}
}

func openOtelsql(t *testing.T, _ *banktest.World) libraries.Move {
	open := func(driver, dsn string) *sql.DB {
		pool, err := otelsql.Open(driver, dsn)
		if err != nil {
			t.Fatal(err)
		}
		banktest.CloseOnCleanup(t, pool)
		return pool
	}
	a := sqltx.New("bank_a", open("pgx", banktest.A.DSN("postgres")), sqltx.PostgreSQL)
	m := sqltx.NewMySQL("bank_m", open("mysql", banktest.M.DSN("app", "bank_m")))
	return func(ctx context.Context, amount int) error {
		if _, err := a.ExecContext(ctx, banktest.Debit, amount); err != nil {
			return err
		}
		var bal int
		row := m.QueryRowContext(ctx, `SELECT bal FROM acct WHERE id = ?`, "bob")
		if err := row.Scan(&bal); err != nil {
			return err
		}
		_, err := m.ExecContext(ctx, `UPDATE acct SET bal = ? WHERE id = 'bob'`, bal+amount)
		return err
	}
}

// TestPqIsRefused: its sessions cannot be prepared, and the error names the driver that can.
func TestPqIsRefused(t *testing.T) {
	w := banktest.New(t)
	pool, err := sql.Open("postgres", banktest.A.DSN("postgres")+"&sslmode=disable")
	if err != nil {
		t.Fatal(err)
	}
	banktest.CloseOnCleanup(t, pool)
	db := sqltx.New("bank_a", pool, sqltx.PostgreSQL)
	err = w.Client.InTx(t.Context(), func(ctx context.Context) error {
		_, err := db.ExecContext(ctx, banktest.Debit, 30)
		return err
	})
	if !errors.Is(err, sqltx.ErrDriver) {
		t.Fatal(err)
	}
	for _, say := range []string{"github.com/lib/pq", "github.com/jackc/pgx/v5/stdlib"} {
		if !strings.Contains(err.Error(), say) {
			t.Errorf("no %s in: %v", say, err)
		}
	}
	w.Want(100, 100)
}
