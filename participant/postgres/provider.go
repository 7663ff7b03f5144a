package postgres

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
)

// provider identifies a managed service by its admin role, and is empty for other servers. Managed
// services offer no superuser, so advice for them must not require superuser access.
type provider string

// Aurora uses the same role and the same advice as RDS.
const (
	providerAmazon   provider = "rds_superuser"
	providerGoogle   provider = "cloudsqlsuperuser"
	providerAzure    provider = "azure_pg_admin"
	providerNeon     provider = "neon_superuser"
	providerSupabase provider = "supabase_admin"
)

const providerColumn = `coalesce((SELECT min(rolname) FROM pg_roles WHERE rolname IN ('` +
	string(providerAmazon+"', '"+providerGoogle+"', '"+providerAzure+"', '"+providerNeon+"', '"+
		providerSupabase) + `')), '')`

// settingLocations describes where each provider lets customers change server settings. Neon and
// Supabase do not list the settings that gavel checks as configurable.
var settingLocations = map[provider]string{
	providerAmazon:   "in the DB parameter group (Aurora: that of the cluster)",
	providerGoogle:   "among the database flags of the instance",
	providerAzure:    "among the server parameters",
	providerNeon:     "through Neon's support, or use another server",
	providerSupabase: "through Supabase's support, or use another server",
}

// settingAdvice returns instructions for changing a server setting. An empty value resets it.
func (p provider) settingAdvice(name, value string) string {
	place, managed := settingLocations[p]
	switch {
	case managed && value == "":
		return fmt.Sprintf("reset %s %s", name, place)
	case managed:
		return fmt.Sprintf("set %s to %s %s", name, value, place)
	case value == "":
		return fmt.Sprintf("ALTER SYSTEM RESET %s; SELECT pg_reload_conf();", name)
	}
	return fmt.Sprintf("ALTER SYSTEM SET %s = %s;", name, value)
}

// replicationGrant returns the SQL that allows a role to open replication connections. Cloud SQL
// and Azure administrators can set the REPLICATION attribute, but RDS administrators cannot.
func (p provider) replicationGrant(role string) string {
	role = pgbranch.QuoteIdentifier(role)
	if p == providerAmazon {
		return "GRANT rds_replication TO " + role + ";"
	}
	return "ALTER ROLE " + role + " REPLICATION;"
}

// replicationAdvice returns the fix for err, a rejected replication connection of conn's role. conn
// must be idle.
func replicationAdvice(ctx context.Context, conn *pgconn.PgConn, err error) string {
	if pgbranch.SQLState(err) == codeNoPrivilege {
		if name, err := queryValue(ctx, conn, "SELECT "+providerColumn); err == nil {
			return provider(name).replicationGrant(conn.ParameterStatus("session_authorization"))
		}
	}
	return "see that the role may make a replication connection to the database"
}
