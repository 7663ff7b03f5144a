//go:build integration || soak

package pooler

import (
	"fmt"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// srv is one server with the databases of a transfer, and bouncer the address at which pgbouncer
// has them, as MODE_NAME.
var (
	srv     *pghost.Server
	bouncer string
)

var (
	banks = [2]string{"bank_a", "bank_b"}
	modes = []string{"session", "transaction", "statement"}
)

func TestMain(m *testing.M) {
	testmain.Run(m,
		testdb.Postgres(&srv, pghost.Config{Name: "pooled"}, `CREATE ROLE gavel_owner NOLOGIN;
			CREATE ROLE app LOGIN; CREATE ROLE gavel LOGIN; GRANT gavel_owner TO app, gavel`),
		testdb.Databases(&srv, banks[:], testdb.Accounts+`GRANT ALL ON acct TO app`,
			strings.Join(pgbranch.WatchSchema("app", "gavel"), ";")),
		testdb.Pgbouncer(&bouncer, &srv, pooled()))
}

// pooled are the databases of pgbouncer, which has fewer connections to each than its clients.
func pooled() map[string]string {
	databases := map[string]string{}
	for _, mode := range modes {
		for _, name := range banks {
			size := 3
			if mode == "session" {
				size = clients // each has one for as long as it is connected
			}
			databases[mode+"_"+name] = fmt.Sprintf("dbname=%s user=app pool_mode=%s pool_size=%d",
				name, mode, size)
		}
	}
	return databases
}
