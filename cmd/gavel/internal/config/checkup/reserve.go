package checkup

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/dbsetup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pgserver"
	"github.com/gavel-tx/gavel/participant"
)

// SpareConnections is what a starting coordinator needs at a server in addition to its idle need.
const SpareConnections = 4

// fromOtherRoles selects the roles that compete for connections with the coordinator's role, $1.
const fromOtherRoles = ` FROM pg_roles
	WHERE rolcanlogin AND NOT rolsuper AND NOT rolreplication AND rolname <> $1`

// ReserveSQL takes the coordinator's role. It returns the number of connections for ordinary roles,
// whether the server has reserved_connections, and whether some always remain for that role.
const ReserveSQL = `SELECT total, reserved IS NOT NULL,
	EXISTS (SELECT FROM pg_roles WHERE rolname = $1 AND (rolsuper OR reserved > 0
		AND pg_has_role(oid, to_regrole('pg_use_reserved_connections')::oid, 'USAGE')))
	OR (SELECT min(rolconnlimit) >= 0 AND sum(rolconnlimit) < total` + fromOtherRoles + `)
	FROM (SELECT current_setting('max_connections')::int
			- current_setting('superuser_reserved_connections')::int AS total,
		current_setting('reserved_connections', true)::int AS reserved) AS s`

// FormatReserve returns the statements that reserve n connections for a role, from PostgreSQL 16.
func FormatReserve(p pgserver.Provider, role string, n int) string {
	return fmt.Sprintf("GRANT pg_use_reserved_connections TO %s;\n%s -- needs a restart",
		pgbranch.QuoteIdentifier(role), p.SettingAdvice("reserved_connections", strconv.Itoa(n)))
}

// FormatRoleLimit returns the statement that limits a role to n connections.
func FormatRoleLimit(role string, n int) string {
	return fmt.Sprintf("ALTER ROLE %s CONNECTION LIMIT %d;", pgbranch.QuoteIdentifier(role), n)
}

// CheckReserve warns if other roles can take all connections of a PostgreSQL server. found has the
// results of [CheckResources].
func CheckReserve(
	ctx context.Context, limit time.Duration, o resource.Opened, found []Finding,
) []Finding {
	if o.Kind != resource.KindPostgres || o.Target.ReadOnly {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	reserve := countServerDatabases(found, o.Name)*participant.IdleConnections + SpareConnections
	switch fix, err := proposeReserve(ctx, o, reserve); {
	case err != nil:
		return []Finding{Skip(o.Name, "", "reserved connections were not checked: %s",
			exit.Classify(err).What)}
	case fix != "":
		return []Finding{Warn(o.Name, fix,
			"applications can take all connections, and so keep a new coordinator out")}
	}
	return []Finding{OK(o.Name, "connections are reserved for recovery")}
}

// countServerDatabases counts the resources at the named resource's server.
func countServerDatabases(found []Finding, name string) (n int) {
	at := slices.IndexFunc(found, func(f Finding) bool {
		return f.Subject == name && !f.database.IsZero()
	})
	if at < 0 {
		return 1
	}
	for _, f := range found {
		if f.database.System == found[at].database.System {
			n++
		}
	}
	return n
}

// proposeReserve returns how to reserve connections, or "" if the server has a reserve.
func proposeReserve(ctx context.Context, o resource.Opened, reserve int) (string, error) {
	session, err := dbsetup.Connect(ctx, o.Name, o.Target, "")
	if err != nil {
		return "", err
	}
	defer session.Close(ctx)
	role := session.Conn.ParameterStatus("session_authorization")
	row, err := session.QueryRow(ctx, ReserveSQL, role)
	if err != nil || row[2] != "f" {
		return "", err
	}
	switch total, err := strconv.Atoi(row[0]); {
	case err != nil:
		return "", err
	case total <= reserve:
		return "raise max_connections", nil
	case row[1] == "f":
		return proposeRoleLimits(ctx, session, role, total-reserve)
	}
	provider, err := pgserver.ReadProvider(ctx, session.Conn)
	return FormatReserve(provider, role, reserve), err
}

// proposeRoleLimits lets the operator divide the connections if several roles can log in.
func proposeRoleLimits(
	ctx context.Context, session *dbsetup.Session, role string, total int,
) (string, error) {
	row, err := session.QueryRow(ctx,
		"SELECT count(*), string_agg(rolname, ', ' ORDER BY rolname)"+fromOtherRoles, role)
	switch {
	case err != nil:
		return "", err
	case row[0] == "1":
		return FormatRoleLimit(row[1], total), nil
	}
	return fmt.Sprintf("with ALTER ROLE … CONNECTION LIMIT, divide at most %d connections among "+
		"these roles: %s", total, row[1]), nil
}
