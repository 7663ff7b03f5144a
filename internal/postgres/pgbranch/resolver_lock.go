package pgbranch

import (
	"strconv"

	"github.com/gavel-tx/gavel/internal/postgres/branchsql"
)

// If coordinators share a log, a new coordinator may take over at any time and report outcomes to
// clients. Before it lists branches, it takes the resolver lock at the database, which terminates
// the old coordinator's control session. That session holds an exclusive advisory lock whose key is
// its resolver lock number. After PREPARE, the branch's session tries to take the same advisory
// lock. If it fails, the takeover has not happened yet, so a new coordinator will find the branch.

const (
	lockHeldName = "gavel_held"
	// lockHeldSQL returns the WAL position, and reports whether the resolver lock is held.
	// If it is not, this session holds the advisory lock until the statement ends.
	lockHeldSQL = branchsql.Position + `,
		(NOT pg_catalog.pg_try_advisory_xact_lock_shared($1::int8))::text`
)

// positionStatement is the statement that follows PREPARE, and the number of its columns.
func (o PrepareOptions) positionStatement() (s statement, columns int) {
	if o.Owner.Right == 0 {
		return statement{sql: branchsql.Position, name: positionName}, 1
	}
	key := strconv.FormatInt(int64(o.Owner.Right), 10)
	return statement{sql: lockHeldSQL, name: lockHeldName, parameters: []string{key}}, 2
}
