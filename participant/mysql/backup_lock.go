package mysql

import (
	"context"
	"errors"
	"fmt"

	"github.com/gavel-tx/gavel/txn"
)

// A backup takes a global lock, as with FLUSH TABLES WITH READ LOCK. The lock waits for the writes
// that are running, and blocks all new writes from the moment of the request.

// numLockTimeout is the server's error for a wait that has exceeded its lock timeout.
const numLockTimeout = 1205

const setShortLockTimeouts = `SET SESSION innodb_lock_wait_timeout = 1, lock_wait_timeout = 1`

// withShortLockWait runs a write that can be postponed. Behind a backup's lock, the write fails
// with numLockTimeout after one second, which is MySQL's minimum.
func (s *session) withShortLockWait(ctx context.Context, write func() error) error {
	if _, err := s.ExecContext(ctx, setShortLockTimeouts); err != nil {
		return err
	}
	writeErr := write()
	if _, err := s.ExecContext(ctx, setLockTimeouts); err != nil {
		s.broken = true
		return errors.Join(err, writeErr)
	}
	return writeErr
}

// backupCycleSQL lists the sessions that are probably in this cycle, which the server does not
// detect because it has two lock managers:
//
//	a branch's INSERT ─▶ a requested global lock ─▶ a running write ─▶ the branch's rows
//
// FLUSH and a change of read_only request that lock, and are listed only until it is granted. The
// write may wait for the branch through other transactions, so any wait for a row counts.
const backupCycleSQL = `SELECT id FROM information_schema.processlist
	WHERE ` + awaitsGlobalLock + ` AND LOCATE('INSERT INTO gavel.', info)
	AND EXISTS (SELECT 1 FROM information_schema.processlist
		WHERE time >= 1 AND state LIKE 'Waiting%' AND LEFT(info, 4096) RLIKE CONCAT(
			'FLUSH[[:space:]][^;]*READ[[:space:]]+LOCK|',
			'GLOBAL[[:space:].]+(super_)?read_only[[:space:]]*='))
	AND EXISTS (SELECT 1 FROM information_schema.innodb_trx WHERE trx_state = 'LOCK WAIT')`

// awaitsGlobalLock is a condition on the process list, with the states of MySQL and MariaDB.
const awaitsGlobalLock = `state IN ('Waiting for global read lock', 'Waiting for backup lock')`

// markBackupCycles makes each transaction in the cycle of backupCycleSQL its own lock holder.
func markBackupCycles(ctx context.Context, s *session, waits []txn.LockWait) error {
	ending := map[uint64]*txn.LockWait{}
	for i, w := range waits {
		if w.Ending && len(w.Sessions) > 0 {
			ending[uint64(w.Sessions[0].Session)] = &waits[i]
		}
	}
	if len(ending) == 0 {
		return nil
	}
	rows, err := s.QueryContext(ctx, backupCycleSQL)
	if err != nil {
		return fmt.Errorf("mysql: look for a backup's lock: %w", s.trackError(err))
	}
	defer rows.Close()
	for rows.Next() {
		var id uint64
		if err := rows.Scan(&id); err != nil {
			return err
		}
		if w := ending[id]; w != nil {
			w.Lock = "a global read lock that is itself waiting for a row"
			w.Holders = []txn.LockHolder{{Session: w.Sessions[0].Session, ID: w.ID}}
		}
	}
	return rows.Err()
}
