//go:build integration || soak

package snapshot_test

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// srvA and srvB are the servers of the tests with databases.
var srvA, srvB *pghost.Server

func TestMain(m *testing.M) {
	const schema = testdb.Accounts
	testmain.Run(m,
		testdb.Postgres(&srvA, pghost.Config{Name: "bank_a"}, schema),
		testdb.Postgres(&srvB, pghost.Config{Name: "bank_b"}, schema))
}
