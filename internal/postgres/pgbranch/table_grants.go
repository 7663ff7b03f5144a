package pgbranch

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

// tablePrivilegesSQL looks up a table, and the schema that contains or would contain it. For an
// unqualified name, that is the first usable schema in search_path, or else the first that exists.
// Since PostgreSQL 15, ordinary roles cannot create objects in the schema public. The query reads
// only the system catalogs, and needs no privileges.
const tablePrivilegesSQL = `SELECT current_user::text, n.nspname::text, (c.oid IS NOT NULL)::text,
	pg_catalog.has_schema_privilege(n.oid, 'USAGE')::text
	FROM pg_catalog.pg_namespace AS n
	LEFT JOIN pg_catalog.pg_class AS c ON c.relnamespace = n.oid AND c.relname = $2::text
	WHERE n.nspname = coalesce(nullif($1::text, ''), pg_catalog.current_schema()::text,
		(SELECT s.nspname FROM pg_catalog.unnest(pg_catalog.string_to_array(
				pg_catalog.current_setting('search_path'), ',')) WITH ORDINALITY AS p (name, place)
			JOIN pg_catalog.pg_namespace AS s ON s.nspname = CASE pg_catalog.btrim(p.name, ' "')
				WHEN '$user' THEN current_user ELSE pg_catalog.btrim(p.name, ' "') END
			ORDER BY p.place LIMIT 1))`

// ExplainTable adds the required GRANT statements to a permission error from creating or using a
// table, given as "name" or "schema.name". Other errors are returned unchanged. The connection must
// be idle and outside a transaction.
func ExplainTable(ctx context.Context, conn *pgconn.PgConn, table string, refusal error) error {
	// CREATE TABLE returns codeInvalidSchema if the role can use no schema in its search_path.
	if code := SQLState(refusal); code != codeNoPrivilege && code != codeInvalidSchema {
		return refusal
	}
	schema, name, qualified := strings.Cut(table, ".")
	if !qualified {
		schema, name = "", table
	}
	replies, err := sendMessages(ctx, conn, buildMessage(false, statement{sql: tablePrivilegesSQL,
		parameters: []string{schema, name}}))
	if err != nil {
		return errors.Join(refusal, err)
	}
	row, err := replies[0].singleRow(4)
	if err != nil {
		// The schema does not exist, so the original error is accurate.
		return refusal
	}
	return fmt.Errorf("%w; run: %s", refusal, tableGrants(row, name))
}

// tableGrants returns the missing GRANT statements for a row of tablePrivilegesSQL.
func tableGrants(row []string, table string) string {
	role, schema := QuoteIdentifier(row[0]), QuoteIdentifier(row[1])
	exists, usable := row[2] == "true", row[3] == "true"
	if !exists {
		return fmt.Sprintf("GRANT USAGE, CREATE ON SCHEMA %s TO %s;", schema, role)
	}
	grant := fmt.Sprintf("GRANT SELECT, INSERT, UPDATE, DELETE ON %s.%s TO %s;", schema,
		QuoteIdentifier(table), role)
	if !usable {
		grant = fmt.Sprintf("GRANT USAGE ON SCHEMA %s TO %s; ", schema, role) + grant
	}
	return grant
}
