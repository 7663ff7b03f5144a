//go:build integration || soak

package fence_test

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// srv is the server of the tests with a database.
var srv *pghost.Server

func TestMain(m *testing.M) {
	testmain.Run(m,
		testdb.Postgres(&srv, pghost.Config{Name: "fence"}, `CREATE ROLE gavel LOGIN;
			CREATE ROLE "the app" LOGIN; CREATE ROLE keeper LOGIN`))
}
