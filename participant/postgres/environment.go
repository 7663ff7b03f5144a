package postgres

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/pgserver"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/check"
)

// unpreparableSQL counts the triggers that appear to use features that PREPARE rejects (0A000), and
// names the first. It only matches source text, so false positives and negatives are possible.
const unpreparableSQL = `SELECT count(*)::text, coalesce(min(format('%I on %s', t.tgname,
		t.tgrelid::regclass)), ''), coalesce((array_agg(p.oid::regprocedure::text
		ORDER BY format('%I on %s', t.tgname, t.tgrelid::regclass)))[1], '')
	FROM pg_trigger t JOIN pg_proc p ON p.oid = t.tgfoid
	WHERE NOT t.tgisinternal AND t.tgenabled <> 'D' AND p.prosrc ~* ('(?<!gavel\.)\mpg_notify\M'
		'|\mNOTIFY\s+["\w]+\s*[,;]|\m(UN)?LISTEN\s+["\w*]+\s*;'
		'|\mCREATE\s+((LOCAL|GLOBAL)\s+)?TEMP(ORARY)?\M')`

// checkTriggers looks for triggers that keep transactions from being prepared.
func checkTriggers(ctx context.Context, conn *pgconn.PgConn) (participant.Check, error) {
	rows, err := queryRows(ctx, conn, unpreparableSQL)
	if err != nil {
		return participant.Check{}, err
	}
	if row := rows[0]; row[0] != "0" {
		return check.Warn("-- choose this database with gavel init --delegate; or, in function "+
			row[2]+", call gavel.pg_notify instead, which gavel init outbox creates:\n\\ef "+row[2],
			"trigger %s uses NOTIFY, LISTEN or a temporary table: PostgreSQL refuses to prepare a "+
				"transaction that fires it (%s such triggers)", row[1], row[0]), nil
	}
	return check.OK("no trigger is known to prevent PREPARE"), nil
}

// checkStandbys checks whether a failover can lose the decisions of a delegate.
func checkStandbys(ctx context.Context, conn *pgconn.PgConn) (participant.Check, error) {
	if isAsync, err := pgserver.HasOnlyAsyncStandbys(ctx, conn); err != nil || !isAsync {
		return check.OK("the delegate has a synchronous standby, or no standby"), err
	}
	return check.Warn(pgserver.AsyncDelegateFix, pgserver.AsyncDelegateRisk), nil
}

// jobsSQL finds pg_cron jobs that finish prepared transactions regardless of the decision.
const jobsSQL = `SELECT jobid::text FROM cron.job WHERE active
	AND command ~* '\m(ROLLBACK|COMMIT)\s+PREPARED\M' ORDER BY jobid LIMIT 1`

// jobsAccessSQL returns whether the role can read cron.job, and whether it sees only its own jobs.
// Both columns are empty if the table does not exist. The third column names the database of
// pg_cron, if that is another database and the role can read the setting.
const jobsAccessSQL = `WITH job AS (SELECT c.oid, c.relnamespace FROM pg_class c
		JOIN pg_namespace n ON n.oid = c.relnamespace
		WHERE n.nspname = 'cron' AND c.relname = 'job')
	SELECT coalesce((SELECT (has_schema_privilege(relnamespace, 'USAGE')
			AND has_table_privilege(oid, 'SELECT'))::text FROM job), ''),
		coalesce((SELECT row_security_active(oid)::text FROM job), ''),
		coalesce((SELECT setting FROM pg_settings WHERE name = 'cron.database_name'
			AND setting <> current_database()), '')`

// checkJobs looks for a job that finishes prepared transactions. A superuser sees all jobs, and
// other roles see only their own.
func checkJobs(ctx context.Context, conn *pgconn.PgConn) (participant.Check, error) {
	rows, err := queryRows(ctx, conn, jobsAccessSQL)
	if err != nil {
		return participant.Check{}, err
	}
	const skipped = "the jobs of pg_cron were not checked: "
	mayRead, seesOnlyOwn, elsewhere := rows[0][0], rows[0][1] == "true", rows[0][2]
	switch {
	case elsewhere != "":
		return check.Skip(skipped+"they are in database %s", elsewhere), nil
	case mayRead == "":
		return check.OK("this database has no jobs of pg_cron"), nil
	case mayRead != "true":
		return check.Skip(skipped + "this role may not read cron.job"), nil
	}
	switch rows, err = queryRows(ctx, conn, jobsSQL); {
	case err != nil:
		return participant.Check{}, err
	case len(rows) > 0:
		return check.Fail(fmt.Sprintf("SELECT cron.unschedule(%s);", rows[0][0]), "job %s of "+
			"pg_cron ends prepared transactions, even if they were decided otherwise",
			rows[0][0]), nil
	case seesOnlyOwn:
		return check.Skip(skipped + "this role sees only its own"), nil
	}
	return check.OK("no scheduled job is known to end prepared transactions"), nil
}

// tablesSQL returns whether a publication could include any of gavel's tables, and the size of
// gavel.watched if that exceeds 64 MiB. That table never has live rows.
const tablesSQL = `SELECT coalesce(bool_or(relpersistence = 'p'), false)::text,
	coalesce(pg_size_pretty(nullif(greatest(max(pg_relation_size(oid))
		FILTER (WHERE relname = 'watched'), 64 << 20), 64 << 20)), '')
	FROM pg_class WHERE relnamespace = to_regnamespace('gavel') AND relkind = 'r'`

// checkTables looks for effects of gavel's tables on the rest of the database.
func checkTables(ctx context.Context, conn *pgconn.PgConn) (found []participant.Check, err error) {
	rows, err := queryRows(ctx, conn, tablesSQL)
	if err != nil {
		return nil, err
	}
	if size := rows[0][1]; size != "" {
		found = append(found, check.Warn("VACUUM FULL gavel.watched; -- and turn autovacuum on",
			"gavel.watched has %s of dead rows", size))
	}
	if rows[0][0] != "true" {
		return found, nil
	}
	p, err := pgserver.ReadPublications(ctx, conn)
	if p.Names != "" {
		found = append(found, check.Warn(p.Fix, "publication %s includes gavel's tables: a "+
			"subscriber that lacks them stops", p.Names))
	}
	return found, err
}

// checkClock compares the server's clock with the local clock.
func checkClock(ctx context.Context, conn *pgconn.PgConn) (participant.Check, error) {
	before := time.Now()
	text, err := queryValue(ctx, conn,
		"SELECT (extract(epoch FROM clock_timestamp()) * 1000000)::bigint::text")
	if err != nil {
		return participant.Check{}, err
	}
	return check.Clock(before, time.Now(), text)
}

// checkEnvironment checks old prepared transactions, triggers, jobs, the clock and encryption. A
// failed query is only a warning, because the server can still prepare transactions.
func (r *Resource) checkEnvironment(
	ctx context.Context, conn *pgconn.PgConn, f serverFacts,
) []participant.Check {
	failed := func(err error) participant.Check {
		return check.Warn(check.RetryFix, "a check failed: %v", err)
	}
	minAge := r.config.OldAfter
	if f.slots.IsLow() {
		minAge = 0 // an operator needs to know which transactions hold the slots
	}
	found, err := checkOldPrepared(ctx, conn, minAge)
	if err != nil {
		found = append(found, failed(err))
	}
	tables, err := checkTables(ctx, conn)
	if found = append(found, tables...); err != nil {
		found = append(found, failed(err))
	}
	checkCommits := checkTriggers
	if f.isChosen {
		checkCommits = checkStandbys // A delegate is not prepared, so its triggers may notify.
	}
	for _, runCheck := range []func(context.Context, *pgconn.PgConn) (participant.Check, error){
		checkCommits, checkJobs, checkClock,
	} {
		c, err := runCheck(ctx, conn)
		if err != nil {
			c = failed(err)
		}
		found = append(found, c)
	}
	return append(found, check.Wire(conn.Conn(), conn.CustomData()[hasPasswordKey] == true,
		"add sslmode=verify-full and sslrootcert=FILE to the URL"))
}
