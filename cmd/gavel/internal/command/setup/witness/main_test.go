//go:build integration || soak

package witness_test

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// srv has the resources, each test its own.
var srv *pghost.Server

func TestMain(m *testing.M) {
	testmain.Run(m, testdb.LongConnectTimeout(),
		testdb.Postgres(&srv, pghost.Config{Name: "witness"}, "CREATE ROLE gavel LOGIN"))
}
