package postgres

import (
	"fmt"

	"github.com/gavel-tx/gavel/internal/base/usertext/shell"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// explainBlocked explains why a session's role cannot finish a prepared branch, and gives the SQL
// that an operator must run. The text appears in votes, findings, listings, the server log,
// commands and the readiness page. Callers that know the outcome apply [shell.ChooseFinish].
//
// After a GRANT, the coordinator finishes the branch on its next retry. Otherwise an operator
// finishes the branch manually, and the coordinator detects the outcome. If the client has ignored
// the owner role, no GRANT is advised: it would give the coordinator the application's permissions,
// which the owner role exists to avoid.
func (r *Resource) explainBlocked(s *session, b participant.Listed, grantable bool) string {
	role := s.ParameterStatus("session_authorization")
	why := fmt.Sprintf("the branch is prepared as role %s, which role %s may not take", b.Owner,
		role)
	finisher := "role " + b.Owner + " or a superuser" // A managed server has no superuser.
	switch owner := r.config.OwnerRole; {
	case b.Owner == "":
		why, finisher = "the branch is prepared as a role that was dropped", "a superuser"
	case owner != "" && b.Owner != owner:
		why = fmt.Sprintf("the client did not run SET LOCAL ROLE %s before PREPARE TRANSACTION, "+
			"so role %s cannot finish the branch", pgbranch.QuoteIdentifier(owner), role)
	case grantable:
		return why + "; it keeps its locks until an operator acts; run: " +
			pgbranch.Grant(s.PgConn, b.Owner, role)
	}
	return fmt.Sprintf("%s; to release its locks, connect to %s as %s%s", why, r.config.Name,
		finisher, shell.FinishEitherWay(b.Name.String()))
}

// explainNoVote explains a blocked branch to its client. The client receives only the first No, but
// has probably prepared its other branches in the same way.
func explainNoVote(b participant.Listed) string {
	reason := shell.ChooseFinish(b.Blocked, b.Name.String(), false)
	if reason != b.Blocked {
		reason += " gavel status shows the statement for other such branches"
	}
	return reason
}

func foreignFinding(b participant.Listed) participant.Finding {
	return participant.Finding{Standing: txn.StandingForeign, Reason: b.Blocked}
}
