package mysql

import (
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/sqlresource"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// killTimeout bounds the wait for a killed control session, and the wait for its workers.
	killTimeout = 5 * time.Second
	// workerSlots is the number of worker locks, one for each possible connection of a process.
	workerSlots = sqlresource.MaxConns
)

// resolverLock is the exclusive lock for finishing one log's branches in this database. Its Mark is
// a second user lock of the control connection, with a random name that only this process knows.
type resolverLock struct{ *sqlresource.Right[*session] }

// lockName returns an SQL literal. User locks are server-wide, so the name includes the database.
func (t resolverLock) lockName() string {
	return fmt.Sprintf("'gavel.right.%s.%08x'", t.Log, t.Control.databaseID)
}

func (t resolverLock) workerLockName(n int) string {
	return fmt.Sprintf("'gavel.crew.%s.%08x.%d'", t.Log, t.Control.databaseID, n)
}

// rowCondition returns the WHERE condition for the lock's row in gavel.resolver.
func (t resolverLock) rowCondition() string {
	return fmt.Sprintf("log = %d AND db = %d", t.Log, t.Control.databaseID)
}

// takeResolverLock implements sqlresource.Dialect.Take.
func (k *connector) takeResolverLock(
	ctx context.Context, f txn.Fence, instance string,
) (*sqlresource.Right[*session], error) {
	control, err := k.connect(ctx, sqlresource.ForControl)
	if err != nil {
		return nil, err
	}
	t := resolverLock{&sqlresource.Right[*session]{Log: f.Log, Epoch: f.Epoch, Control: control,
		Mark: "'gavel.own." + rand.Text() + "'"}}
	return t.Right, t.takeOver(ctx, instance)
}

// takeOver takes the resolver lock from a lower epoch. A row lock in gavel.resolver serializes
// takeovers. The row is updated only after the old workers have terminated.
func (t resolverLock) takeOver(ctx context.Context, instance string) error {
	tx, err := t.Control.BeginTx(ctx, nil)
	if err != nil {
		return fmt.Errorf("mysql: take the right: %w", err)
	}
	err = t.takeOverInTx(ctx, tx, instance)
	if err == nil {
		err = tx.Commit()
	}
	// Rollback is a no-op after Commit.
	_ = tx.Rollback()
	if xabranch.Number(err) == numStatementLog {
		err = fmt.Errorf("%w (%w)", xabranch.ErrStatementLog, err)
	}
	if err != nil {
		return fmt.Errorf("mysql: take the right: %w", err)
	}
	return nil
}

func (t resolverLock) takeOverInTx(ctx context.Context, tx *sql.Tx, instance string) error {
	// Insert the row first, so there is a row to lock.
	_, err := tx.ExecContext(ctx, fmt.Sprintf(`INSERT INTO gavel.resolver (log, db, epoch,
		instance) VALUES (%d, %d, 0, '') ON DUPLICATE KEY UPDATE epoch = epoch`, t.Log,
		t.Control.databaseID))
	if err != nil {
		return err
	}
	var epoch txn.Epoch
	var holder uint64
	var last string
	err = tx.QueryRowContext(ctx, fmt.Sprintf(`SELECT epoch, instance,
		COALESCE(IS_USED_LOCK(%s), 0) FROM gavel.resolver WHERE %s FOR UPDATE`,
		t.lockName(), t.rowCondition())).Scan(&epoch, &last, &holder)
	switch {
	case err != nil:
		return err
	case epoch > t.Epoch:
		return fmt.Errorf("epoch %d holds the right, not %d: %w", epoch, t.Epoch,
			participant.ErrFenced)
	case epoch == t.Epoch && holder != 0 && last != instance:
		return fmt.Errorf("session %d holds the right: %w", holder, participant.ErrNotResolver)
	}
	if err := takeOverLock(ctx, tx, t.lockName(), holder); err != nil {
		return err
	}
	if err := takeOverLock(ctx, tx, t.Mark, 0); err != nil {
		return err
	}
	// No further worker of the old process can join, because joinWorkers would see the new holder.
	// Workers that joined earlier hold worker locks and are killed here.
	if err := t.killWorkers(ctx, tx); err != nil {
		return err
	}
	_, err = tx.ExecContext(ctx, fmt.Sprintf("UPDATE gavel.resolver SET epoch = %d, "+
		"instance = '%s' WHERE %s", t.Epoch, instance, t.rowCondition()))
	return err
}

// takeOverLock kills the session that holds a lock, if any does, and takes the lock.
func takeOverLock(ctx context.Context, tx *sql.Tx, lock string, holder uint64) error {
	if err := killSession(ctx, tx, holder); err != nil {
		return err
	}
	return awaitLock(ctx, tx, lock, holder, killTimeout)
}

// killSession kills the session with ID holder. It does nothing for ID 0.
func killSession(ctx context.Context, tx *sql.Tx, holder uint64) error {
	if holder == 0 {
		return nil
	}
	_, err := tx.ExecContext(ctx, fmt.Sprintf("KILL CONNECTION %d", holder))
	if err != nil && xabranch.Number(err) != numNoThread {
		return fmt.Errorf("%w: end session %d of an older epoch: %w",
			participant.ErrNotResolver, holder, err)
	}
	return nil
}

// awaitLock acquires a user lock, waiting up to wait for its killed holder to release it.
func awaitLock(
	ctx context.Context, tx *sql.Tx, lock string, holder uint64, wait time.Duration,
) error {
	var got sql.NullBool
	err := tx.QueryRowContext(ctx, fmt.Sprintf("SELECT GET_LOCK(%s, %.3f)", lock,
		wait.Seconds())).Scan(&got)
	if err == nil && !got.Bool {
		err = fmt.Errorf("%w: session %d of an older epoch did not end",
			participant.ErrNotResolver, holder)
	}
	return err
}

// numNoThread is the server's error for a session that is gone.
const numNoThread = 1094

// numStatementLog is the server's error for a write that binlog_format does not allow.
const numStatementLog = 1665

// killWorkers kills all sessions that hold a worker lock and waits for them to terminate. A killed
// session releases its lock when its statement has ended. All sessions are killed before the first
// wait, so they terminate in parallel.
func (t resolverLock) killWorkers(ctx context.Context, tx *sql.Tx) error {
	columns := make([]string, workerSlots)
	holders := make([]uint64, workerSlots)
	into := make([]any, workerSlots)
	for i := range columns {
		columns[i] = "COALESCE(IS_USED_LOCK(" + t.workerLockName(i) + "), 0)"
		into[i] = &holders[i]
	}
	err := tx.QueryRowContext(ctx, "SELECT "+strings.Join(columns, ", ")).Scan(into...)
	if err != nil {
		return err
	}
	for _, holder := range holders {
		if err := killSession(ctx, tx, holder); err != nil {
			return err
		}
	}
	began := time.Now()
	for i, holder := range holders {
		if holder == 0 {
			continue
		}
		lock := t.workerLockName(i)
		rest := max(killTimeout-time.Since(began), 0)
		if err := awaitLock(ctx, tx, lock, holder, rest); err != nil {
			return err
		}
		if _, err := tx.ExecContext(ctx, "DO RELEASE_LOCK("+lock+")"); err != nil {
			return err
		}
	}
	return nil
}

// joinWorkers implements sqlresource.Dialect.Join.
func joinWorkers(ctx context.Context, lock *sqlresource.Right[*session], s *session) error {
	if s.resolverLock == lock {
		return nil
	}
	t := resolverLock{lock}
	if s.resolverLock != nil {
		if _, err := s.ExecContext(ctx, "DO RELEASE_LOCK("+s.workerLock+")"); err != nil {
			return s.trackError(err)
		}
		s.resolverLock = nil
	}
	if err := t.takeWorkerLock(ctx, s); err != nil {
		return s.trackError(err)
	}
	// Connection IDs are reused after a server restart, so another process may have the control
	// session's ID. Also check the Mark lock, whose name is private.
	var holder, own uint64
	err := s.QueryRowContext(ctx, "SELECT COALESCE(IS_USED_LOCK("+t.lockName()+"), 0), "+
		"COALESCE(IS_USED_LOCK("+t.Mark+"), 0)").Scan(&holder, &own)
	if err != nil {
		return s.trackError(err)
	}
	if holder != t.Control.id || own != holder {
		s.broken = true // closing the session releases its worker lock
		return sqlresource.ErrRightLost
	}
	s.resolverLock = lock
	return nil
}

// takeWorkerLock tries the worker locks in turn and takes the first free lock.
func (t resolverLock) takeWorkerLock(ctx context.Context, s *session) error {
	for i := range workerSlots {
		var got sql.NullBool
		s.workerLock = t.workerLockName((int(s.id) + i) % workerSlots)
		err := s.QueryRowContext(ctx, "SELECT GET_LOCK("+s.workerLock+", 0)").Scan(&got)
		if err != nil || got.Bool {
			return err
		}
	}
	s.broken = true
	return fmt.Errorf("mysql: all %d places of the crew are taken: %w", workerSlots,
		participant.ErrNotResolver)
}
