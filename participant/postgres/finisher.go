package postgres

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/pgserver"
	"github.com/gavel-tx/gavel/participant/login"
)

// finisherSQL selects the finisher role that Describe reports. Applications prepare a branch only
// if that role can finish it. A secret manager eventually drops its temporary logins, which would
// make every PREPARE fail. So if a login acts as a permanent role (ALTER ROLE login SET role =
// permanent) that can assume the owner role, the permanent role is reported.
const finisherSQL = `SELECT CASE WHEN pg_has_role(current_user, to_regrole(quote_ident(%s))::oid,
	` + pgserver.SetRolePrivilege + `) THEN current_user ELSE session_user END::text`

// recordFinisher stores the role of a new connection, if the credentials can change.
func (k *connector) recordFinisher(ctx context.Context, conn *pgconn.PgConn) (err error) {
	if login.FuncOf(k.c.Credentials) == nil {
		return nil
	}
	role := conn.ParameterStatus("session_authorization")
	if k.c.OwnerRole != "" {
		role, err = queryValue(ctx, conn, fmt.Sprintf(finisherSQL, quoteLiteral(k.c.OwnerRole)))
	}
	if err == nil {
		k.finisher.Store(role)
	}
	return err
}

// Finisher returns the role that finishes branches, as of the newest connection. It is empty before
// the first connection, and if [Config.Credentials] is not set.
func (r *Resource) Finisher() string {
	role, _ := r.connector.finisher.Load().(string)
	return role
}
