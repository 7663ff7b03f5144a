package pgxtx_test

import (
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// The two databases of all other tests.
var srvA, srvB *pghost.Server

func TestMain(m *testing.M) {
	const schema = testdb.Accounts + `
		CREATE TABLE once (id int UNIQUE DEFERRABLE INITIALLY DEFERRED);
		CREATE ROLE gavel_owner NOLOGIN;
		CREATE ROLE app LOGIN; GRANT gavel_owner TO app; GRANT ALL ON acct TO app`
	// bank_a can keep markers and notifications, and bank_b cannot.
	testmain.Run(m,
		testdb.Postgres(&srvA, pghost.Config{Name: "bank_a"}, schema, markerSchema(),
			fenceSchema()),
		testdb.Postgres(&srvB, pghost.Config{Name: "bank_b"}, schema, fenceSchema()))
}

func markerSchema() string {
	return strings.Join(append(pgbranch.MarkerSchema("gavel_owner", "app"),
		pgbranch.OutboxSchema("gavel_owner", "app")...), ";\n")
}

func fenceSchema() string {
	return strings.Join(pgbranch.FenceSchema("gavel_owner", "app"), ";\n")
}
