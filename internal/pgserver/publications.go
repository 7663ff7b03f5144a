package pgserver

import (
	"context"

	"github.com/jackc/pgx/v5/pgconn"
)

// Publications describes a database's publications FOR ALL TABLES. They include gavel's tables, and
// a subscriber stops at the first change to a table that it does not have.
type Publications struct {
	// Names is empty if the database has no such publication.
	Names string
	// Fix is a transaction that recreates the publications without the schema gavel.
	Fix string
}

// publicationsSQL lists tables before version 15, which cannot publish a schema.
const publicationsSQL = `WITH schemas AS (SELECT oid, nspname FROM pg_namespace
		WHERE nspname NOT IN ('gavel', 'information_schema') AND NOT starts_with(nspname, 'pg_'))
	SELECT string_agg(pubname, ', ' ORDER BY pubname), 'BEGIN; ' || string_agg(format(
		'DROP PUBLICATION %1$I; CREATE PUBLICATION %1$I%2$s WITH (publish = %3$L, '
			'publish_via_partition_root = %4$s%5$s); ',
		pubname,
		CASE WHEN current_setting('server_version_num')::int >= 150000
		THEN (SELECT ' FOR TABLES IN SCHEMA ' || string_agg(quote_ident(nspname), ', '
			ORDER BY nspname) FROM schemas)
		ELSE (SELECT ' FOR TABLE ' || string_agg(format('ONLY %I.%I', nspname, relname), ', '
			ORDER BY nspname, relname) FROM pg_class JOIN schemas s ON s.oid = relnamespace
			WHERE relkind IN ('r', 'p') AND relpersistence = 'p' AND NOT relispartition) END,
		concat_ws(', ', CASE WHEN pubinsert THEN 'insert' END,
			CASE WHEN pubupdate THEN 'update' END, CASE WHEN pubdelete THEN 'delete' END,
			CASE WHEN pubtruncate THEN 'truncate' END),
		pubviaroot::text,
		CASE to_jsonb(p) ->> 'pubgencols' WHEN 's' THEN ', publish_generated_columns = stored' END
	), '' ORDER BY pubname) || 'COMMIT;' FROM pg_publication p WHERE puballtables`

// ReadPublications queries the database of an idle connection. Every role may call it.
func ReadPublications(ctx context.Context, conn *pgconn.PgConn) (Publications, error) {
	row, err := queryRow(ctx, conn, publicationsSQL)
	if err != nil {
		return Publications{}, err
	}
	return Publications{Names: string(row[0]), Fix: string(row[1])}, nil
}
