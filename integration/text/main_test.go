//go:build integration || soak

package text_test

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// shared has the servers and the binary, for the whole package.
var shared struct {
	server *pghost.Server
	maria  *mariahost.Server
	pooler string
	gavel  string
}

func TestMain(m *testing.M) {
	testmain.Run(m, testdb.SharedGavel(&shared.gavel),
		testdb.Postgres(&shared.server, pghost.Config{Name: "text"}, roles),
		testdb.Pgbouncer(&shared.pooler, &shared.server, map[string]string{
			"pooled": "dbname=pooled user=app pool_mode=transaction pool_size=1"}),
		testdb.MariaDB(&shared.maria, mariahost.Config{Name: "text"}))
}

const roles = `CREATE ROLE gavel_owner NOLOGIN; CREATE ROLE app LOGIN;
	CREATE ROLE gavel LOGIN PASSWORD '` + planted + `'; GRANT gavel_owner TO app, gavel`
