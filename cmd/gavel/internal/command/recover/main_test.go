//go:build integration || soak

package recover_test

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// srv is the server of the tests with a database, bank_a and bank_b.
var srv *pghost.Server

func TestMain(m *testing.M) {
	testmain.Run(m,
		testdb.Postgres(&srv, pghost.Config{Name: "recover"}),
		testdb.Databases(&srv, databases[:], "CREATE TABLE done (key text PRIMARY KEY)"))
}
