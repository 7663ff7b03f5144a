//go:build integration || soak

package pglog_test

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// shared is the server of the tests that neither stop nor change it.
var shared *pghost.Server

// pooler is the address of a pgbouncer before it.
var pooler string

func TestMain(m *testing.M) {
	testmain.Run(m, testdb.LongConnectTimeout(),
		testdb.Postgres(&shared, pghost.Config{Name: "log"}, roleSQL),
		testdb.Pgbouncer(&pooler, &shared,
			map[string]string{"pooled": "dbname=refusals user=gavel pool_mode=session"}))
}
