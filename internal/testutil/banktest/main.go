package banktest

import (
	"strings"

	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// A and B are the servers of the two databases while tests run with [Servers].
var A, B *pghost.Server

// Servers is what testmain.Run has to be given for the tests of a [World]. Its bank_a is set up to
// decide transactions, and to send notifications.
func Servers() []testmain.Need {
	const schema = testdb.Accounts + `CREATE TABLE notes (note text)`
	more := append(pgbranch.MarkerSchema("postgres"), pgbranch.OutboxSchema("postgres")...)
	return []testmain.Need{
		testdb.Postgres(&A, pghost.Config{Name: "bank_a"}, schema, strings.Join(more, ";")),
		testdb.Postgres(&B, pghost.Config{Name: "bank_b"}, schema)}
}
