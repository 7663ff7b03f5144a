package pgbranch

// WatchSchema returns idempotent statements that set up a database for serializable transactions
// across databases. applications are the roles that run such transactions.
//
// The table exists only for PostgreSQL's conflict detection, and every insert is rolled back. It is
// unlogged, so no publication includes it. Vacuum could rarely get the lock to truncate it.
func WatchSchema(applications ...string) []string {
	statements := []string{
		"CREATE SCHEMA IF NOT EXISTS gavel",
		"CREATE UNLOGGED TABLE IF NOT EXISTS gavel.watched () WITH (vacuum_truncate = false)",
	}
	for _, role := range applications {
		statements = append(statements,
			"GRANT USAGE ON SCHEMA gavel TO "+QuoteIdentifier(role),
			"GRANT SELECT, INSERT ON gavel.watched TO "+QuoteIdentifier(role))
	}
	return statements
}
