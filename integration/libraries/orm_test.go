//go:build integration || soak

package libraries_test

import (
	"database/sql"
	"testing"

	"github.com/uptrace/bun"

	"github.com/gavel-tx/gavel/client/sqltx"
	"github.com/gavel-tx/gavel/integration/libraries"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// ormLibraries are libraries that make SQL from structs.
func ormLibraries() []libraries.Row {
	return []libraries.Row{
		{Name: "gorm", Module: "gorm.io/gorm", On: "PostgreSQL", Database: opened, Open: openGorm},
		{Name: "gorm", Module: "gorm.io/gorm", On: "MariaDB", Database: opened, Maria: true,
			Open: openGormMaria},
		{Name: "ent", Module: "entgo.io/ent", On: "PostgreSQL", Database: opened, Open: openEnt},
		{Name: "bun", Module: "github.com/uptrace/bun", On: "PostgreSQL", Database: opened,
			Open: openBun},
	}
}

// opened is what a library is given that wants a *sql.DB.
const opened = "sqltx.Open"

// openSQL is a database of PostgreSQL as libraries want it.
func openSQL(t *testing.T, s *pghost.Server) *sql.DB {
	t.Helper()
	return openDB(t, sqltx.New(s.Name(), sqlPool(t, s), sqltx.PostgreSQL))
}

func sqlPool(t *testing.T, s *pghost.Server) *sql.DB {
	t.Helper()
	pool, err := sql.Open("pgx", s.DSN("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	banktest.CloseOnCleanup(t, pool)
	return pool
}

func openDB(t *testing.T, db *sqltx.DB) *sql.DB {
	t.Helper()
	opened := sqltx.Open(db)
	banktest.CloseOnCleanup(t, opened)
	return opened
}

// Acct is an account for gorm and bun.
type Acct struct {
	bun.BaseModel `bun:"table:acct" gorm:"-"`
	ID            string `bun:",pk"`
	Bal           int
}

// TableName is for gorm.
func (Acct) TableName() string { return "acct" }
