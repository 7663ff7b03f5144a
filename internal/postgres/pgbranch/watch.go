package pgbranch

import "github.com/gavel-tx/gavel/internal/postgres/branchsql"

// WatchSchema returns idempotent statements that set up a database for serializable transactions
// across databases. applications are the roles that run such transactions. The coordinator's role
// needs USAGE on the schema gavel.
//
// gavel.watched exists only for PostgreSQL's conflict detection, and never has a live row. It is
// unlogged, so no publication includes it. Vacuum could rarely get the lock to truncate it.
func WatchSchema(applications ...string) []string {
	statements := []string{
		"CREATE SCHEMA IF NOT EXISTS gavel",
		"CREATE UNLOGGED TABLE IF NOT EXISTS gavel.watched () WITH (vacuum_truncate = false)",
		"CREATE UNLOGGED TABLE IF NOT EXISTS gavel.mark_seed (\n" +
			"  one bool PRIMARY KEY DEFAULT true, seed uuid NOT NULL DEFAULT gen_random_uuid())",
		insertMarkFunction, validateMarksFunction,
		"GRANT EXECUTE ON FUNCTION gavel.insert_mark, gavel.validate_marks TO PUBLIC",
		keepWatchedOwnerSQL,
	}
	for _, role := range applications {
		statements = append(statements,
			"GRANT USAGE ON SCHEMA gavel TO "+QuoteIdentifier(role),
			"GRANT SELECT, INSERT ON gavel.watched TO "+QuoteIdentifier(role))
	}
	return statements
}

// LocalCommitSQL returns the statement that a serializable branch runs before its validation if it
// will commit without PREPARE. Serializable readers then get no snapshot until the branch ends.
func LocalCommitSQL() string {
	return "SELECT pg_catalog.pg_advisory_xact_lock_shared(" + branchsql.LocalCommitLock + ")"
}

// The login role inserts the mark, so roles that the application switches to need no grants.
// set_config with NULL is like SET LOCAL … TO DEFAULT.
const (
	loginRoleSQL = `SELECT pg_catalog.set_config('gavel.role', pg_catalog.current_setting('role'),
		true) || pg_catalog.set_config('role', NULL, true)`
	restoreRoleColumn = `pg_catalog.set_config('role', pg_catalog.current_setting('gavel.role'),
		true)`
)

// LocalMarkSQL returns the statements that insert the mark of a serializable branch that will
// commit without PREPARE. The mark is the first value of the only row with two columns.
func LocalMarkSQL() string {
	return loginRoleSQL + "; SELECT gavel.insert_mark(true), " + restoreRoleColumn
}

// validationStatements may precede the deferred triggers, because the validation follows PREPARE.
// The call is not prepared in advance, because a database may lack the function.
func (o PrepareOptions) validationStatements() []statement {
	if !o.NeedsValidation {
		return nil
	}
	return []statement{{sql: loginRoleSQL, name: loginRoleName},
		{sql: "SELECT gavel.insert_mark(false), " + restoreRoleColumn}}
}

// readValidationMark returns "" if the insert has not run, or has failed.
func (o PrepareOptions) readValidationMark(r reply) string {
	if at := o.workEnd() - 1; o.NeedsValidation && at < len(r.results) {
		if row, err := (reply{results: r.results[at : at+1]}).singleRow(2); err == nil {
			return row[0]
		}
	}
	return ""
}

// markFunctionOptions force TID scans. A sequential scan would conflict with every other mark.
const markFunctionOptions = `
  LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
  SET enable_seqscan = off SET enable_tidscan = on SET jit = off AS $$
`

// markPrefix identifies the contents of gavel.watched. A crash or a failover empties both unlogged
// tables, and a read of a vanished mark would find no conflict. The other values distinguish copies
// of a database.
const markPrefix = `(SELECT to_hex(hashtextextended(seed || current_database(),
    (date_part('epoch', pg_postmaster_start_time()) * 1e6)::bigint))
    FROM gavel.mark_seed WHERE one)`

// insertMarkFunction returns a mark: the prefix and the position of a new row. Its argument is true
// if the branch commits without PREPARE.
const insertMarkFunction = `CREATE OR REPLACE FUNCTION gavel.insert_mark(boolean) RETURNS text` +
	markFunctionOptions + `DECLARE mark tid;
BEGIN
  IF current_setting('transaction_isolation') <> 'serializable' THEN
    RAISE 'the branch must be SERIALIZABLE' USING ERRCODE = 'invalid_transaction_state';
  END IF;
  IF $1 THEN PERFORM pg_advisory_xact_lock_shared(` + branchsql.LocalCommitLock + `); END IF;
  INSERT INTO gavel.watched DEFAULT VALUES RETURNING ctid INTO mark;
  DELETE FROM gavel.watched WHERE ctid = mark;
  RETURN concat(` + markPrefix + `, mark);
END $$`

// validateMarksFunction reads the row of each mark, and returns one result for each mark. A call
// without marks creates a missing seed.
const validateMarksFunction = `CREATE OR REPLACE FUNCTION gavel.validate_marks(text[])
  RETURNS SETOF boolean` + markFunctionOptions + `DECLARE mark text; place tid;
  prefix text := ` + markPrefix + `;
BEGIN
  IF prefix IS NULL AND $1 = '{}' THEN
    INSERT INTO gavel.mark_seed DEFAULT VALUES ON CONFLICT DO NOTHING;
  END IF;
  FOREACH mark IN ARRAY $1 LOOP
    IF starts_with(mark, prefix || '(') IS NOT TRUE THEN RETURN NEXT false; CONTINUE; END IF;
    BEGIN
      place := substr(mark, length(prefix) + 1);
      PERFORM FROM gavel.watched WHERE ctid = place;
      RETURN NEXT true;
    EXCEPTION WHEN serialization_failure THEN RETURN NEXT false;
    END;
  END LOOP;
END $$`

// keepWatchedOwnerSQL gives new objects to the owner of gavel.watched if another role runs an
// upgrade. Otherwise that owner's triggers could run with the permissions of a superuser.
const keepWatchedOwnerSQL = `DO $$ DECLARE first_owner name := (SELECT pg_get_userbyid(relowner)
  FROM pg_catalog.pg_class WHERE oid = 'gavel.watched'::regclass);
BEGIN
  IF first_owner = current_user THEN RETURN; END IF;
  EXECUTE format('ALTER TABLE gavel.mark_seed OWNER TO %1$I;
    ALTER FUNCTION gavel.insert_mark OWNER TO %1$I;
    ALTER FUNCTION gavel.validate_marks OWNER TO %1$I', first_owner);
END $$`
