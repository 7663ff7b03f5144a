package branchsql

// StandbyWaitRoutine is the server's function that warns when a commit stops waiting for its
// synchronous standby. The warning has no SQLSTATE that tells it from other warnings.
const StandbyWaitRoutine = "SyncRepWaitForLSN"

// writeForStandby makes the commit of its transaction wait until the synchronous standbys have all
// earlier commits. It writes nothing on a server without such standbys.
var writeForStandby = EnforceSettings(true) + `,
	pg_catalog.pg_logical_emit_message(true, 'gavel', '')
	WHERE pg_catalog.current_setting('synchronous_standby_names') <> ''`

// AwaitStandby returns when the synchronous standbys have all visible commits.
var AwaitStandby = `SELECT ` + writeForStandby

// AwaitWriters returns when the database's open write transactions have ended, and the synchronous
// standbys have their commits. The data then shows the outcome of a plain commit in doubt.
//
// It waits for all writers, because reading the XID before each COMMIT would cost a round trip.
// Every role can read these columns of pg_stat_activity. Autovacuum has no user. The COMMIT fails
// inside a transaction block, whose snapshot could hide the outcome.
var AwaitWriters = `DO $$DECLARE writers xid[]; BEGIN COMMIT;` +
	raiseIf(`pg_catalog.pg_is_in_recovery()`, `'run this statement at the primary'`, "25006") + `
	LOOP
		writers := ARRAY(SELECT backend_xid FROM pg_catalog.pg_stat_activity
			WHERE datname = pg_catalog.current_database() AND usesysid IS NOT NULL
			AND backend_xid IS NOT NULL AND (writers IS NULL OR backend_xid = ANY (writers)));
		EXIT WHEN pg_catalog.cardinality(writers) = 0;
		PERFORM pg_catalog.pg_sleep(0.1), pg_catalog.pg_stat_clear_snapshot();
	END LOOP;
	PERFORM ` + writeForStandby + `; END$$`

var committing = []Constant{
	{Name: "STANDBY_WAIT_ROUTINE", Text: StandbyWaitRoutine,
		Doc: "The routine of the warning that a commit has stopped waiting for its standby."},
	{Name: "AWAIT_STANDBY", Text: AwaitStandby,
		Doc: "Waits until the synchronous standbys have all visible commits."},
	{Name: "AWAIT_WRITERS", Text: AwaitWriters,
		Doc: "Waits until the data shows the outcome of a plain commit."},
}
