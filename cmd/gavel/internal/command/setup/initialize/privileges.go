package initialize

import (
	"context"
	"fmt"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/dbsetup"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pgserver"
)

const codeNoPrivilege = "42501"

// privilegeFacts describe the grants that not every administrator may make.
type privilegeFacts struct {
	admin          string
	canCreateRoles bool
	// canGrantReplication is about the administrator.
	canGrantReplication bool
	// canReplicate is about the coordinator's role.
	canReplicate bool
	// ownerAdmins lists the roles that may grant the owner role. It is empty if the administrator
	// may, or if the role is missing.
	ownerAdmins string
}

// privilegesSQL has a placeholder for [database.canGrantReplicationSQL]. It takes the coordinator's
// role and the owner role. Since version 16, CREATEROLE applies only to roles on which the
// administrator has ADMIN OPTION.
const privilegesSQL = `SELECT rolname, rolsuper OR rolcreaterole,
	%s,
	(SELECT ` + pgserver.CanReplicate + ` FROM pg_roles WHERE rolname = $1),
	(SELECT string_agg(a.rolname, ' or ' ORDER BY a.rolsuper, a.rolname) FROM pg_roles a, pg_roles o
		WHERE is_16 AND o.rolname = $2 AND a.rolcanlogin
		AND pg_has_role(a.oid, o.oid, 'MEMBER WITH ADMIN OPTION')
		AND NOT pg_has_role(o.oid, 'MEMBER WITH ADMIN OPTION'))
	FROM pg_roles, (SELECT current_setting('server_version_num')::int >= 160000 AS is_16) AS version
	WHERE rolname = current_user`

func surveyPrivileges(
	ctx context.Context, session *dbsetup.Session, d *database,
) (privilegeFacts, error) {
	row, err := session.QueryRow(ctx, fmt.Sprintf(privilegesSQL, d.canGrantReplicationSQL()),
		d.role, d.ownerRole)
	if err != nil {
		return privilegeFacts{}, err
	}
	return privilegeFacts{admin: row[0], canCreateRoles: row[1] == "t",
		canGrantReplication: row[2] == "t", canReplicate: row[3] == "t", ownerAdmins: row[4]}, nil
}

// checkAdminOption refuses a plan whose administrator may not grant the existing owner role.
func (s *setup) checkAdminOption(sec *section, d *database) {
	if f := d.pg.privileges; f.canCreateRoles && f.ownerAdmins != "" {
		s.plan.refuse(sec, fmt.Sprintf("role %s lacks ADMIN OPTION on role %s. As %s, run:\n"+
			"GRANT %s TO %s WITH ADMIN OPTION;", f.admin, d.ownerRole, f.ownerAdmins,
			pgbranch.QuoteIdentifier(d.ownerRole), pgbranch.QuoteIdentifier(f.admin)))
	}
}
