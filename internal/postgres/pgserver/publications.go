package pgserver

import (
	"context"

	"github.com/jackc/pgx/v5/pgconn"
)

// Publications describes a database's publications FOR ALL TABLES. They include gavel's tables, and
// a subscriber stops at the first change to a table that it does not have. Publications that
// the operator has accepted are left out.
type Publications struct {
	// Names is empty if the database has no such publication.
	Names string
	// Fix offers two alternatives, each with its SQL on a separate line: to recreate the
	// publications without the schema gavel, or to accept them.
	Fix string
}

// acceptance is the sentence in a publication's comment with which an operator accepts it. The
// server cannot show what kind of program reads a publication. Servers store this text, so it must
// not change.
const acceptance = "May include the schema gavel."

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
	), '' ORDER BY pubname) || 'COMMIT;',
	string_agg(format('COMMENT ON PUBLICATION %I IS %L;', pubname,
		concat_ws(' ', comment, '` + acceptance + `')), ' ' ORDER BY pubname)
	FROM pg_publication p, obj_description(p.oid, 'pg_publication') AS comment
	WHERE puballtables AND strpos(coalesce(comment, ''), '` + acceptance + `') = 0`

// ReadPublications queries the database of an idle connection. Every role may call it.
func ReadPublications(ctx context.Context, conn *pgconn.PgConn) (Publications, error) {
	row, err := queryRow(ctx, conn, publicationsSQL)
	if err != nil || len(row[0]) == 0 {
		return Publications{}, err
	}
	fix := "If PostgreSQL servers subscribe to it, publish only your own tables:\n" +
		string(row[1]) + "\nIf Debezium reads it, add gavel to the connector's " +
		"schema.exclude.list, unless an include list already omits that schema.\n" +
		"When every reader skips or has gavel's tables, accept the publication as its owner:\n" +
		string(row[2])
	return Publications{Names: string(row[0]), Fix: fix}, nil
}
