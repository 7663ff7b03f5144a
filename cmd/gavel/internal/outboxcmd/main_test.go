package outboxcmd_test

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/testdb"
	"github.com/gavel-tx/gavel/internal/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// srv is the server of the tests with a database.
var srv *pghost.Server

func TestMain(m *testing.M) {
	testmain.Run(m,
		testdb.Postgres(&srv, pghost.Config{Name: "outbox"}, "CREATE ROLE gavel LOGIN"))
}
