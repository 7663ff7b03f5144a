package pgbranch

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/branchsql"
	"github.com/gavel-tx/gavel/txn"
)

const checkDelegateName = "gavel_check_delegate"

// checkDelegateSQL takes the owner role.
var checkDelegateSQL = `SELECT CASE ` + branchsql.CheckDelegate("$1::text") + ` END`

// CheckDelegate precedes the request for a grant, and commits nothing. It runs [WorkFirst] and the
// deferred triggers in one round trip, and takes a role that may insert the marker. The vote is:
//
//	Yes       the branch is open. Call [Decide] with IsChecked and without Begin and Work,
//	          or roll back
//	ReadOnly  the branch is open, but cannot insert a marker, because it is READ ONLY
//	No        the branch is rolled back, with SQLSTATE 0A000 if it has used a foreign table
//	Unknown   nothing was sent, and the transaction is still open: roll it back
func CheckDelegate(ctx context.Context, conn *pgconn.PgConn, o PrepareOptions) Verdict {
	o.assertValid()
	owner, _, _ := o.resolveRoles()
	results, failure := runWork(ctx, conn, o, constraintsStatement,
		statement{sql: checkDelegateSQL, name: checkDelegateName, parameters: []string{owner}})
	if failure != nil {
		return *failure
	}
	row, err := reply{results: results[len(results)-1:]}.singleRow(1)
	switch {
	case err != nil:
		rollBack(ctx, conn)
		return Verdict{Vote: txn.VoteNo, Err: fmt.Errorf("pgbranch: check the delegate: %w", err)}
	case row[0] == branchsql.DelegateIsReadOnly:
		return Verdict{Vote: txn.VoteReadOnly}
	case row[0] == branchsql.DelegateHasForeign:
		_, failure = runWork(ctx, conn, PrepareOptions{}, statement{sql: branchsql.RefuseForeign})
		if failure != nil {
			return *failure
		}
	}
	return Verdict{Vote: txn.VoteYes}
}
