package postgres

import (
	"fmt"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// explainBlocked explains why this session's role cannot finish a prepared branch, and gives the
// SQL that an operator must run. The same text appears in votes, findings, listings, the server
// log, commands and the readiness page. It does not depend on the outcome, which a listing lacks.
//
// After the GRANT, the coordinator finishes the branch on its next retry. If no GRANT can help, a
// superuser finishes the branch manually, and the coordinator detects the outcome.
func (s *session) explainBlocked(b participant.Listed, grantable bool) string {
	role, owner := s.ParameterStatus("session_authorization"), "role "+b.Owner
	if b.Owner == "" {
		owner = "a role that was dropped"
	}
	why := fmt.Sprintf("the branch is prepared as %s, which role %s may not take; it keeps its "+
		"locks until an operator acts; ", owner, role)
	if grantable {
		return why + "run: " + pgbranch.Grant(s.PgConn, b.Owner, role)
	}
	if b.Owner != "" {
		why += "as that role or " // A managed server has no superuser.
	}
	return why + fmt.Sprintf("as a superuser, run: COMMIT PREPARED '%[1]s'; if the transaction is "+
		"committed, or ROLLBACK PREPARED '%[1]s'; if it was rolled back", b.Name)
}

func foreignFinding(b participant.Listed) participant.Finding {
	return participant.Finding{Standing: txn.StandingForeign, Reason: b.Blocked}
}
