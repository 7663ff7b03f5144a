package pgserver

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
)

// Provider identifies what manages a server's configuration. It is empty if ALTER SYSTEM works.
type Provider string

// A cloud provider is recognized by its administrative role. Aurora has the same role as RDS.
const (
	providerAmazon   = "rds_superuser"
	providerGoogle   = "cloudsqlsuperuser"
	providerAzure    = "azure_pg_admin"
	providerNeon     = "neon_superuser"
	providerSupabase = "supabase_admin"
	// providerCloudNativePG is recognized by a setting that its operator adds.
	providerCloudNativePG = "cnpg"
	// providerTool is any tool that turns allow_alter_system off.
	providerTool = "tool"
)

const providerColumn = `coalesce((SELECT min(rolname) FROM pg_roles WHERE rolname IN ('` +
	providerAmazon + "', '" + providerGoogle + "', '" + providerAzure + "', '" + providerNeon +
	"', '" + providerSupabase + `')), CASE
	WHEN current_setting('cnpg.config_sha256', true) <> '' THEN '` + providerCloudNativePG + `'
	WHEN current_setting('allow_alter_system', true) = 'off' THEN '` + providerTool + `'
	ELSE '' END)`

// Neon and Supabase do not let their customers change the settings that gavel checks.
var settingLocations = map[Provider]string{
	providerAmazon:        "in the DB parameter group (Aurora: that of the cluster)",
	providerGoogle:        "among the database flags of the instance",
	providerAzure:         "among the server parameters",
	providerNeon:          "through Neon's support, or use another server",
	providerSupabase:      "through Supabase's support, or use another server",
	providerCloudNativePG: "under spec.postgresql.parameters of the CloudNativePG Cluster",
	providerTool:          "in the tool that manages the server's configuration",
}

// ReadProvider queries the server of an idle connection.
func ReadProvider(ctx context.Context, conn *pgconn.PgConn) (Provider, error) {
	row, err := queryRow(ctx, conn, "SELECT "+providerColumn)
	if err != nil {
		return "", err
	}
	return Provider(row[0]), nil
}

// SettingAdvice returns how an operator changes a setting. An empty value resets the setting.
func (p Provider) SettingAdvice(name, value string) string {
	switch {
	case p != "" && value == "":
		return fmt.Sprintf("reset %s %s", name, settingLocations[p])
	case p != "":
		return fmt.Sprintf("set %s to %s %s", name, value, settingLocations[p])
	case value == "":
		return fmt.Sprintf("ALTER SYSTEM RESET %s; SELECT pg_reload_conf();", name)
	}
	return fmt.Sprintf("ALTER SYSTEM SET %s = %s;", name, value)
}

// ReplicationGrant returns the statement that lets a role open replication connections. The
// administrator of RDS may not grant the REPLICATION attribute.
func (p Provider) ReplicationGrant(role string) string {
	role = pgbranch.QuoteIdentifier(role)
	if p == providerAmazon {
		return "GRANT rds_replication TO " + role + ";"
	}
	return "ALTER ROLE " + role + " REPLICATION;"
}

// CanReplicate is an SQL condition on a row of pg_roles: the role does not need
// [Provider.ReplicationGrant].
const CanReplicate = `(rolsuper OR rolreplication
	OR coalesce(pg_has_role(oid, to_regrole('rds_replication')::oid, 'MEMBER'), false))`
