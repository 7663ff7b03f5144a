// Package pgbranch has the statements that set up a PostgreSQL database without gavel init.
package pgbranch

import "github.com/gavel-tx/gavel/internal/postgres/pgbranch"

// WatchSchema returns idempotent statements that set up a database for serializable transactions
// across databases. applications are the roles that run such transactions. The coordinator's role
// needs USAGE on the schema gavel.
func WatchSchema(applications ...string) []string {
	return pgbranch.WatchSchema(applications...)
}
