package checkup

import (
	"context"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/dbsetup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
)

// ReserveSQL takes the coordinator's role. It returns the number of connections for ordinary roles,
// whether the server has reserved_connections, and whether some always remain for that role.
const ReserveSQL = `SELECT total, reserved IS NOT NULL,
	EXISTS (SELECT FROM pg_roles WHERE rolname = $1 AND (rolsuper OR reserved > 0
		AND pg_has_role(oid, to_regrole('pg_use_reserved_connections')::oid, 'USAGE')))
	OR (SELECT min(rolconnlimit) >= 0 AND sum(rolconnlimit) < total FROM pg_roles
		WHERE rolcanlogin AND NOT rolsuper AND NOT rolreplication AND rolname <> $1)
	FROM (SELECT current_setting('max_connections')::int
			- current_setting('superuser_reserved_connections')::int AS total,
		current_setting('reserved_connections', true)::int AS reserved) AS s`

// CheckReserve warns if other roles can take all connections of a PostgreSQL server.
func CheckReserve(ctx context.Context, limit time.Duration, o resource.Opened) []Finding {
	if o.Kind != resource.KindPostgres || o.Target.ReadOnly {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var row []string
	session, err := dbsetup.Connect(ctx, o.Name, o.Target, "")
	if err == nil {
		defer session.Close(ctx)
		row, err = session.QueryRow(ctx, ReserveSQL,
			session.Conn.ParameterStatus("session_authorization"))
	}
	switch {
	case err != nil:
		return []Finding{Skip(o.Name, "", "reserved connections were not checked: %s",
			exit.Classify(err).What)}
	case row[2] == "f":
		return []Finding{Warn(o.Name,
			"see docs/operations/maintenance.md#reserve-connections-for-recovery",
			"applications can take all connections, and so keep a new coordinator out")}
	}
	return []Finding{OK(o.Name, "connections are reserved for recovery")}
}
