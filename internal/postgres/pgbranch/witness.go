package pgbranch

import (
	"context"
	"fmt"
	"strconv"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/txn"
)

// createWitnessSQL creates the table and revokes all default privileges on it. An application with
// write access could stop the coordinator, or hide that a log is outdated.
const createWitnessSQL = `DO $$ DECLARE grantee text; BEGIN
  IF to_regclass('gavel.witness') IS NOT NULL THEN RETURN; END IF;
  CREATE TABLE gavel.witness (log text PRIMARY KEY, epoch bigint NOT NULL, lsn bigint NOT NULL);
  FOR grantee IN SELECT DISTINCT CASE a.grantee WHEN 0 THEN 'PUBLIC'
        ELSE a.grantee::regrole::text END
      FROM pg_catalog.pg_class c, aclexplode(c.relacl) a
      WHERE c.oid = 'gavel.witness'::regclass AND a.grantee <> c.relowner LOOP
    EXECUTE 'REVOKE ALL ON gavel.witness FROM ' || grantee;
  END LOOP;
END $$`

// WitnessSchema returns idempotent statements that set up a database as a witness. Only finisher,
// the coordinator's role, gets privileges on the table. The role that runs the statements must be
// allowed to create schemas, and must own the existing objects.
func WitnessSchema(finisher string) []string {
	finisher = QuoteIdentifier(finisher)
	return []string{
		"CREATE SCHEMA IF NOT EXISTS gavel",
		createWitnessSQL,
		"COMMENT ON TABLE gavel.witness IS\n" +
			"  'How far each log of a coordinator has come. Not to be edited.'",
		"GRANT USAGE ON SCHEMA gavel TO " + finisher,
		"GRANT SELECT, INSERT, UPDATE ON gavel.witness TO " + finisher,
	}
}

// WitnessSetup is the state of the witness table, as seen by the session's role.
type WitnessSetup struct {
	// Exists reports whether there is a table gavel.witness.
	Exists bool
	// Fault is why the table cannot be used, or empty.
	Fault string
}

// witnessSetupSQL reads the system catalogs, so missing privileges are not mistaken for a missing
// table.
const witnessSetupSQL = `SELECT CASE
	WHEN c.relkind <> 'r' OR c.relpersistence <> 'p'
		THEN 'gavel.witness is not an ordinary table that survives a crash'
	WHEN (SELECT count(*) FROM pg_attribute a WHERE a.attrelid = c.oid AND a.attnotnull
			AND a.attname || ' ' || a.atttypid::regtype
				IN ('log text', 'epoch bigint', 'lsn bigint')) <> 3 OR NOT c.relhasindex
		THEN 'gavel.witness does not have the columns and the key that gavel gives it'
	WHEN c.relrowsecurity OR c.relhasrules
		OR EXISTS (SELECT FROM pg_trigger t WHERE t.tgrelid = c.oid AND NOT t.tgisinternal)
		THEN 'gavel.witness has rules, triggers or row security, which may hide a row'
	WHEN NOT (has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT')
		AND has_table_privilege(c.oid, 'INSERT') AND has_table_privilege(c.oid, 'UPDATE'))
		THEN 'role ' || current_user || ' may not read, insert and update in gavel.witness'
	END FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
	WHERE n.nspname = 'gavel' AND c.relname = 'witness'`

// LookWitness checks the database's witness table. The connection must be idle.
func LookWitness(ctx context.Context, conn *pgconn.PgConn) (WitnessSetup, error) {
	replies, err := sendQueries(ctx, conn, witnessSetupSQL)
	if err != nil {
		return WitnessSetup{}, err
	}
	if replies[0].err == nil && len(replies[0].results[0].rows) == 0 {
		return WitnessSetup{}, nil
	}
	row, err := replies[0].singleRow(1)
	if err != nil {
		return WitnessSetup{}, fmt.Errorf("pgbranch: look for the witness: %w", err)
	}
	return WitnessSetup{Exists: true, Fault: row[0]}, nil
}

// beginWitnessSQL sets a lock timeout. A backend that waits for its synchronous standby keeps its
// row lock after the client disconnects. Without the timeout, each retry would block a new backend.
const beginWitnessSQL = `SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
	SET LOCAL lock_timeout = '1s'; `

func readWitnessSQL(log txn.LogID) string {
	return `SELECT coalesce(max(epoch), 0), coalesce(max(lsn), 0),
		EXISTS (SELECT FROM gavel.witness)::text FROM gavel.witness WHERE log = '` +
		log.String() + `'`
}

// ReadWitness returns the epoch and position that are stored for a log, or the zero Fence, and
// reports whether any log has a row. The connection must be idle, outside of a transaction.
func ReadWitness(
	ctx context.Context, conn *pgconn.PgConn, log txn.LogID,
) (stored txn.Fence, hasLogs bool, err error) {
	replies, err := sendQueries(ctx, conn, beginWitnessSQL+readWitnessSQL(log))
	if err == nil {
		err = replies[0].asError()
	}
	if err != nil {
		return stored, false, fmt.Errorf("pgbranch: read the witness: %w", err)
	}
	return parseWitness(log, replies[0].results[len(replies[0].results)-1])
}

// RaiseWitness stores f unless the stored epoch or position is higher, and returns the stored
// fence. That fence is durable, including on a synchronous standby. The connection must be idle and
// outside a transaction. After [ErrNotReplicated] or a [TransportError], f may have been stored.
// Any other error comes from the server.
func RaiseWitness(ctx context.Context, conn *pgconn.PgConn, f txn.Fence) (txn.Fence, error) {
	// The INSERT locks the row even if its condition fails, so the SELECT shows what was compared.
	replies, err := sendQueries(ctx, conn, fmt.Sprintf(`BEGIN READ WRITE; %s %s;
		INSERT INTO gavel.witness AS w (log, epoch, lsn) VALUES ('%s', %d, %d)
		ON CONFLICT (log) DO UPDATE SET epoch = excluded.epoch, lsn = excluded.lsn
		WHERE w.epoch <= excluded.epoch AND w.lsn <= excluded.lsn; %s; %s; COMMIT`,
		beginWitnessSQL, enforceSettingsSQL(true), f.Log, f.Epoch, f.LSN, readWitnessSQL(f.Log),
		HousekeepingSQL()))
	if err == nil && replies[0].err != nil {
		rollBack(ctx, conn)
		err = replies[0].err
	}
	if err != nil {
		return txn.Fence{}, fmt.Errorf("pgbranch: write the witness: %w", err)
	}
	results := replies[0].results
	if commit := results[len(results)-1]; commit.warning != "" {
		return txn.Fence{}, fmt.Errorf("%w: %s", ErrNotReplicated, commit.warning)
	}
	stored, _, err := parseWitness(f.Log, results[len(results)-3])
	return stored, err
}

func parseWitness(log txn.LogID, r result) (stored txn.Fence, hasLogs bool, err error) {
	if len(r.rows) != 1 || len(r.rows[0]) != 3 {
		return stored, false, fmt.Errorf("%w: no answer about the witness", ErrProtocol)
	}
	row := r.rows[0]
	epoch, epochErr := strconv.ParseUint(row[0], 10, 32)
	lsn, lsnErr := strconv.ParseUint(row[1], 10, 64)
	if epochErr != nil || lsnErr != nil {
		return stored, false, fmt.Errorf("%w: gavel.witness has epoch %s and position %s",
			ErrProtocol, row[0], row[1])
	}
	if epoch > 0 || lsn > 0 {
		stored = txn.Fence{Log: log, Epoch: txn.Epoch(epoch), LSN: lsn}
	}
	return stored, row[2] == "true", nil
}
