package mysql

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/gavel-tx/gavel/internal/mysql/branchsql"
	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/txn"
)

// numKillDenied is the server's error for a KILL without the privilege.
const numKillDenied = 1095

// runsMigration is a condition on the process list. A comment or SET STATEMENT may precede the
// statement, so the pattern has no anchor. The pattern does not match its own text.
const runsMigration = `(state IN ('copy to tmp table', 'altering table') OR LEFT(info, 4096) RLIKE
	CONCAT('(ALTER|OPTIMIZE)[[:space:]]+([a-z_]+[[:space:]]+){0,2}TABLE|',
		'CREATE[[:space:]]+([a-z]+[[:space:]]+){0,3}INDEX'))`

// inspectHolderSQL takes a session's ID. It reports whether that session is idle, or NULL if the
// session is not listed, and whether the server is MariaDB. At MariaDB, it also reports whether any
// session waits for a metadata lock, and whether any runs a migration.
const inspectHolderSQL = `SELECT MAX(IF(id = %d, command = 'Sleep', NULL)), 0 /*M! + 1 */,
	0 /*M! + COALESCE(MAX(` + awaitsMetadataLock + `), 0) */,
	0 /*M! + COALESCE(MAX(` + runsMigration + `), 0) */ FROM information_schema.processlist`

// detachBranch kills the session of an attached branch if that session is idle. A busy session
// probably runs XA COMMIT, which may wait for a backup. The error says why the session must stay:
// a migration would no longer wait for the branch, and could lose its rows.
//
// A session that is not killed ends at the wait_timeout that its client has set.
func detachBranch(ctx context.Context, s *session, name txn.Name, holder uint64) error {
	var isIdle sql.NullBool
	var isMariaDB, awaitsLock, isMigrating bool
	err := s.QueryRowContext(ctx, fmt.Sprintf(inspectHolderSQL, holder)).
		Scan(&isIdle, &isMariaDB, &awaitsLock, &isMigrating)
	switch {
	case err != nil:
		return s.trackError(err)
	case !isIdle.Valid && isMariaDB: // At MySQL, a kill is always safe.
		return errors.New("the session has just ended, or the account lacks PROCESS; without " +
			"that privilege no session is killed, because a migration could be running")
	case isIdle.Valid && !isIdle.Bool:
		return nil
	case awaitsLock:
		return errors.New("the session is not killed while a statement waits for a metadata " +
			"lock, because a migration could lose the branch's rows; cancel that statement")
	case isMigrating:
		return errors.New("the session is not killed while ALTER TABLE or OPTIMIZE TABLE runs, " +
			"because the migration could lose the branch's rows")
	}
	return s.trackError(killHolder(ctx, s, name))
}

// killIdleHolder terminates the session of a delegate's branch if it has been idle for over a
// second. The server then rolls the branch back, so no migration can lose its rows. The process
// list counts the starts of seconds, so only a time of 2 proves a whole second.
func killIdleHolder(ctx context.Context, s *session, name txn.Name) error {
	var isIdle bool
	err := s.QueryRowContext(ctx, fmt.Sprintf(`SELECT EXISTS (SELECT 1 FROM
		information_schema.processlist WHERE id = IS_USED_LOCK('%s') AND command = 'Sleep'
		AND time >= 2)`, name)).Scan(&isIdle)
	if err == nil && isIdle {
		err = killHolder(ctx, s, name)
	}
	return s.trackError(err)
}

// killHolder terminates the session that has a branch's user lock. The KILL looks the session
// up, because the client may have finished the branch and reused its connection since Sight.
func killHolder(ctx context.Context, s *session, name txn.Name) error {
	_, err := s.ExecContext(ctx, fmt.Sprintf("KILL CONNECTION COALESCE(IS_USED_LOCK('%s'), %s)",
		name, branchsql.NoSession))
	if xabranch.Number(err) == numNoThread {
		return nil
	}
	return err
}
