package pgbranch

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/branchsql"
	"github.com/gavel-tx/gavel/txn"
)

// The holder of a named lock may be suspended, and resume after the lock has a new holder. So the
// database checks fencing tokens against the table gavel.fence, in two steps:
//
//  1. [Raise], before the first branch of a holder. A separate transaction raises the row to the
//     holder's token. It waits until all branches of older holders have ended, also prepared ones.
//  2. A check with the first query of each branch. It holds the row FOR SHARE until the branch has
//     ended, and fails if the row has another token.
//
// So an older holder's branch either begins before the raise, which waits for it, or fails. The new
// holder's branches begin after the raise, so their snapshots include all older holders' commits.
//
// Each part is necessary:
//
//   - If the branch raised the token itself, its snapshot would predate the wait. At REPEATABLE
//     READ and above, the branch would miss the commits that it waited for.
//   - Without FOR SHARE, a raise would not wait for the branches that have passed the check.
//   - A check after a savepoint is repeated, because ROLLBACK TO releases the row lock.
//
// A check just before PREPARE or COMMIT would be equally safe, and a suspended holder would not
// block the new holder until the idle timeout. But it would add a round trip to every
// single-database transaction.
//
// Applications may only call the two functions, so they cannot lower a token.
//
// Two logs can grant the same lock name independently. So the row records the log that raised it,
// from the setting gavel.log. Other logs are rejected while that log has a session or a prepared
// branch in the database.
//
// A token is the time of its grant, in microseconds. gavel.prune_fence deletes rows with old
// tokens. gavel.fence_floor stores the highest deleted token, and lower tokens are rejected.

// The bodies of the SQL functions. FenceSchema appends the final RAISE to raiseFenceBody.
const (
	raiseFenceBody = `DECLARE found bigint;
BEGIN
  PERFORM gavel.refuse_other_log($1);
  SELECT token INTO found FROM gavel.fence WHERE name = $1;
  IF found = $2 THEN RETURN; END IF; -- another process has raised it
  INSERT INTO gavel.fence AS f (name, token) VALUES ($1, $2) ON CONFLICT (name)
    DO UPDATE SET token = greatest(f.token, excluded.token) RETURNING token INTO found;
  PERFORM gavel.refuse_other_log($1);
  UPDATE gavel.fence SET log = current_setting('gavel.log', true)
    WHERE name = $1 AND current_setting('gavel.log', true) <> '';
  found := greatest(found, (SELECT token FROM gavel.fence_floor WHERE $1 <> ''));
  IF found > $2 THEN
`
	refuseOtherLogBody = `DECLARE other text := (SELECT log FROM gavel.fence
  WHERE name = $1 AND log <> nullif(current_setting('gavel.log', true), ''));
BEGIN
  IF other IS NULL THEN RETURN; END IF;
  IF EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database()
      AND starts_with(application_name, 'gavel/' || other || '/'))
    OR EXISTS (SELECT FROM pg_prepared_xacts WHERE database = current_database()
      AND starts_with(gid, '` + txn.NamePrefix + `' || other || '.')) THEN
    RAISE EXCEPTION 'log % uses lock % at this database, and log % has granted it too: %',
      other, $1, current_setting('gavel.log'),
      'let all its holders use one coordinator, or give the locks different names'
      USING ERRCODE = '` + txn.LockTakenState + `';
  END IF;
END $$`
	pruneFenceBody = `DECLARE deleted bigint; highest bigint;
BEGIN
  WITH old AS (DELETE FROM gavel.fence WHERE name IN (SELECT name FROM gavel.fence
    WHERE token < extract(epoch FROM now() - $1) * 1000000 FOR UPDATE SKIP LOCKED) RETURNING token)
  SELECT count(*), max(token) INTO deleted, highest FROM old;
  INSERT INTO gavel.fence_floor AS f (token) SELECT highest WHERE deleted > 0
    ON CONFLICT (one) DO UPDATE SET token = greatest(f.token, excluded.token);
  RETURN deleted;
END $$`
)

// keepFenceOwnerSQL gives new objects to the owner of gavel.fence if another role, such as a
// superuser, runs an upgrade. raise_fence runs as its original owner, which needs access to them.
const keepFenceOwnerSQL = `DO $$ DECLARE first_owner name := (SELECT pg_get_userbyid(relowner)
  FROM pg_catalog.pg_class WHERE oid = 'gavel.fence'::regclass);
BEGIN
  IF first_owner = current_user THEN RETURN; END IF;
  EXECUTE format('ALTER TABLE gavel.fence_floor OWNER TO %1$I;
    ALTER FUNCTION gavel.prune_fence OWNER TO %1$I;
    ALTER FUNCTION gavel.refuse_other_log OWNER TO %1$I', first_owner);
END $$`

const codeUndefinedFunction = "42883"

// ErrNoFence is wrapped by the error of [Raise] if the database is not set up for fencing tokens,
// or the session's role lacks access.
var ErrNoFence = errors.New("this database cannot check the tokens of locks for this role")

// FenceSchema returns idempotent statements that set up a database for fencing tokens. The role
// that runs them must be allowed to create schemas, and must own the existing objects.
//
// Tokens cannot be raised on a standby, so a read-only branch there may find an older token.
func FenceSchema(finisher string, applications ...string) []string {
	const function = " LANGUAGE plpgsql SECURITY DEFINER\n" +
		"  SET search_path = pg_catalog, pg_temp AS $$\n"
	const lost = "    RAISE EXCEPTION 'lock % is lost: its token % is older than %, that of a " +
		"newer holder',\n      $1, $2, found USING ERRCODE = '" + txn.LockLostState + "';\n"
	statements := []string{
		"CREATE SCHEMA IF NOT EXISTS gavel",
		"CREATE TABLE IF NOT EXISTS gavel.fence (name text PRIMARY KEY, token bigint NOT NULL)",
		// ALTER TABLE would wait for all fenced branches, even if the column exists.
		"DO $$ BEGIN\n  IF NOT EXISTS (SELECT FROM pg_catalog.pg_attribute\n" +
			"      WHERE attrelid = 'gavel.fence'::regclass AND attname = 'log') THEN\n" +
			"    ALTER TABLE gavel.fence ADD COLUMN log text;\n  END IF;\nEND $$",
		"COMMENT ON TABLE gavel.fence IS\n" +
			"  'The newest token of each lock that was used here. Not to be edited.'",
		"CREATE TABLE IF NOT EXISTS gavel.fence_floor (\n" +
			"  one bool PRIMARY KEY DEFAULT true CHECK (one), token bigint NOT NULL)",
		"CREATE OR REPLACE FUNCTION gavel.prune_fence(interval) RETURNS bigint\n " + function +
			pruneFenceBody,
		"CREATE OR REPLACE FUNCTION gavel.refuse_other_log(text) RETURNS void\n " + function +
			refuseOtherLogBody,
		"CREATE OR REPLACE FUNCTION gavel.raise_fence(text, bigint) RETURNS void\n " + function +
			raiseFenceBody + lost + "  END IF;\nEND $$",
		"CREATE OR REPLACE FUNCTION gavel.check_fence(text, bigint) RETURNS void\n " + function +
			"DECLARE found bigint;\nBEGIN\n" +
			"  IF current_setting('transaction_read_only')::bool THEN\n" +
			"    SELECT token INTO found FROM gavel.fence WHERE name = $1;\n" +
			"  ELSE\n" +
			"    SELECT token INTO found FROM gavel.fence WHERE name = $1 FOR SHARE;\n" +
			"  END IF;\n" +
			"  IF found > $2 THEN\n" + lost +
			"  ELSIF found IS DISTINCT FROM $2 AND NOT pg_is_in_recovery() THEN\n" +
			"    RAISE EXCEPTION 'token % of lock % is not in gavel.fence; try again', $2, $1\n" +
			"      USING ERRCODE = 'serialization_failure';\n" +
			"  END IF;\nEND $$",
		"REVOKE ALL ON FUNCTION gavel.raise_fence, gavel.check_fence FROM PUBLIC",
		"REVOKE ALL ON FUNCTION gavel.prune_fence, gavel.refuse_other_log FROM PUBLIC",
		keepFenceOwnerSQL,
	}
	for _, role := range append([]string{finisher}, applications...) {
		role = QuoteIdentifier(role)
		statements = append(statements, "GRANT USAGE ON SCHEMA gavel TO "+role,
			"GRANT EXECUTE ON FUNCTION gavel.raise_fence, gavel.check_fence TO "+role)
	}
	return statements
}

// Fence lists the named locks that protect a branch.
type Fence struct {
	Locks []txn.LockToken
	// Log is the log that granted the locks. If zero, conflicts with other logs are not detected.
	Log txn.LogID
}

// NewFence returns nil if there are no locks.
func NewFence(locks []txn.LockToken) *Fence {
	if len(locks) == 0 {
		return nil
	}
	return &Fence{Locks: locks}
}

// GrantedBy sets f.Log and returns f. f may be nil.
func (f *Fence) GrantedBy(log txn.LogID) *Fence {
	if f != nil {
		f.Log = log
	}
	return f
}

func (f *Fence) locks() []txn.LockToken {
	if f == nil {
		return nil
	}
	return f.Locks
}

// checkStatements returns the token checks that follow BEGIN. They are not in [Statements]: if the
// functions are missing, preparing them would also break branches that use no lock.
func (f *Fence) checkStatements() []statement {
	all := make([]statement, len(f.locks()))
	for i, l := range f.locks() {
		all[i] = statement{sql: branchsql.CheckFence,
			parameters: []string{l.Name, strconv.FormatInt(int64(l.Token), 10)}}
	}
	return all
}

// Raise fences out older tokens of the locks. It waits up to wait for open or prepared branches
// that use older tokens. The connection must be idle. On a standby, the error satisfies
// [ReadOnlyServer].
//
// On success the tokens are durable, including on a synchronous standby. Otherwise a failover could
// readmit an older holder.
func Raise(
	ctx context.Context, conn *pgconn.PgConn, wait time.Duration, locks []txn.LockToken,
) error {
	return Fence{Locks: locks}.Raise(ctx, conn, wait)
}

// Raise is [Raise] on behalf of a log. If another log uses one of the names at the database, the
// error has the SQLSTATE txn.LockTakenState.
func (f Fence) Raise(ctx context.Context, conn *pgconn.PgConn, wait time.Duration) error {
	sql := []string{"BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE", enforceSettingsSQL(true),
		"SET LOCAL lock_timeout = " + BeginOptions{IdleTimeout: wait}.idleMillis()}
	if f.Log != 0 {
		sql = append(sql, "SET LOCAL gavel.log = '"+f.Log.String()+"'")
	}
	for _, l := range f.Locks {
		raise := statement{sql: branchsql.RaiseFence,
			parameters: []string{l.Name, strconv.FormatInt(int64(l.Token), 10)}}
		sql = append(sql, raise.inlineSQL())
	}
	sql = append(sql, branchsql.Housekeeping(branchsql.ApplicationLocks))
	replies, err := sendQueries(ctx, conn, strings.Join(append(sql, tagCommit), "; "))
	switch {
	case err != nil:
	case replies[0].err != nil:
		rollBack(ctx, conn)
		err = wrapNoFence(ctx, conn, replies[0].err)
	case replies[0].results[len(sql)].warning != "":
		err = fmt.Errorf("%w: %s", ErrNotReplicated, replies[0].results[len(sql)].warning)
	default:
		return nil
	}
	return fmt.Errorf("pgbranch: raise the token of a lock: %w", err)
}

// wrapNoFence adds [ErrNoFence] and the fix to the error of a raise, if that is the reason.
func wrapNoFence(ctx context.Context, conn *pgconn.PgConn, err error) error {
	if code := SQLState(err); isTableUnavailable(code) || code == codeUndefinedFunction {
		return fmt.Errorf("%w: %w; run: %s", ErrNoFence, err, setUpCommand(ctx, conn, "fence", ""))
	}
	return err
}

// ReadOnlyServer reports whether an error from [Raise] means that the server is a standby.
func ReadOnlyServer(err error) bool { return SQLState(err) == codeNotSupported }

// TryFence tests the fencing functions in a transaction that it rolls back. fault is the server's
// error message, or empty. The connection must be idle, and its role needs access to the functions.
func TryFence(ctx context.Context, conn *pgconn.PgConn) (fault string, err error) {
	replies, err := sendQueries(ctx, conn, `BEGIN ISOLATION LEVEL READ COMMITTED;
		SELECT gavel.raise_fence('', 1), gavel.check_fence('', 1)`, "ROLLBACK")
	if err == nil && replies[0].err != nil {
		fault = replies[0].err.Message
	}
	return fault, err
}
