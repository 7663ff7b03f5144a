package banktest

import (
	"database/sql"
	"testing"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/mysql"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
)

// M is the server of bank_m while tests run with [MariaServer].
var M *mariahost.Server

// MariaServer sets up bank_m for [NewWithMaria]. Pass it to testmain.Run after [Servers].
func MariaServer() testmain.Need {
	return testmain.Setup(func(s *testmain.Shared) error {
		r, err := rig.Start(s.Context(), rig.Config{Gavel: Rig.Gavel,
			Databases: []rig.DatabaseConfig{{Name: "bank_m", MariaDB: true, Private: true,
				Socket: true, Schema: []string{
					"CREATE TABLE acct (id VARCHAR(20) PRIMARY KEY, bal BIGINT NOT NULL)"}}}})
		if err != nil {
			return err
		}
		s.Cleanup(func() error { return r.Close(s.Context()) })
		M = r.Databases[0].MariaDB
		return nil
	})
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
