package postgres

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pgserver"
)

// SettingAdvice returns instructions for changing a setting on conn's server. The advice is an
// ALTER SYSTEM statement or, if isManaged, names the provider's configuration. conn must be idle.
func SettingAdvice(
	ctx context.Context, conn *pgconn.PgConn, setting, value string,
) (advice string, isManaged bool, err error) {
	provider, err := pgserver.ReadProvider(ctx, conn)
	if err != nil {
		return "", false, fmt.Errorf("postgres: look for the server's provider: %w", err)
	}
	return provider.SettingAdvice(setting, value), provider != "", nil
}

// replicationAdvice returns the fix for err, a rejected replication connection of conn's role. conn
// must be idle.
func replicationAdvice(ctx context.Context, conn *pgconn.PgConn, err error) string {
	if pgbranch.SQLState(err) == codeNoPrivilege {
		if provider, err := pgserver.ReadProvider(ctx, conn); err == nil {
			return provider.ReplicationGrant(conn.ParameterStatus("session_authorization"))
		}
	}
	return "see that the role may make a replication connection to the database"
}
