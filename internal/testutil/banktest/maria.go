package banktest

import (
	"database/sql"
	"testing"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/mysql"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
	"github.com/gavel-tx/gavel/participant/mysql/xabranch"
)

// M is the server of bank_m while tests run with [MariaServer].
var M *mariahost.Server

// MariaServer is what testmain.Run has to be given, besides [Servers], for [NewWithMaria].
func MariaServer() testmain.Need {
	statements := append(xabranch.Schema(), "CREATE DATABASE bank_m",
		`CREATE TABLE bank_m.acct (id VARCHAR(20) PRIMARY KEY, bal BIGINT NOT NULL)
			ENGINE = InnoDB`,
		"CREATE USER app@localhost", "CREATE USER gavel@localhost",
		"GRANT ALL ON bank_m.* TO app@localhost", "GRANT SELECT ON bank_m.* TO gavel@localhost")
	return testdb.MariaDB(&M, mariahost.Config{Name: "bank_m"},
		append(statements, xabranch.Grants("app@localhost", "gavel@localhost")...)...)
}

// NewWithMaria is [New] for a Bob whose account is in bank_m, at MariaDB.
func NewWithMaria(t testing.TB) *World {
	t.Helper()
	if err := M.Exec(t.Context(), `DELETE FROM bank_m.acct`,
		`INSERT INTO bank_m.acct VALUES ('bob', 100)`); err != nil {
		t.Fatal(err)
	}
	m, err := mysql.Open(t.Context(), mysql.Config{Name: "bank_m", DSN: M.DSN("gavel", "bank_m")})
	if err != nil {
		t.Fatal(err)
	}
	CloseOnCleanup(t, m)
	pool := MariaPool(t)
	w := New(t, func(c *coordinator.Config) {
		c.Resources = append(c.Resources,
			coordinator.Resource{Name: "bank_m", Kind: "mysql", Manager: m})
	})
	w.readBob = func() (bal int) {
		// The lock waits for prepared branches.
		row := pool.QueryRow(`SELECT bal FROM acct WHERE id = 'bob' FOR UPDATE`)
		if err := row.Scan(&bal); err != nil {
			t.Fatal(err)
		}
		return bal
	}
	return w
}

// MariaPool makes connections to bank_m, until the test ends.
func MariaPool(t testing.TB) *sql.DB {
	t.Helper()
	pool, err := sql.Open("mysql", M.DSN("app", "bank_m"))
	if err != nil {
		t.Fatal(err)
	}
	CloseOnCleanup(t, pool)
	return pool
}
