package pgxtx

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
)

// A group does not end a member's wait for a lock with lock_timeout: EXCEPTION WHEN OTHERS would
// catch that error, and the member would commit without the work of the block. Instead, the group
// cancels the statement from another connection, which OTHERS does not catch.

const (
	// markerLocks is the class of the advisory locks (class, random number) that identify the
	// transaction to cancel. A process id would be wrong behind a pooler.
	markerLocks = turnLocks - 1

	// cancelSQL cancels an overlong lock wait and returns its start time. Arguments: the marker
	// lock's keys, milliseconds. It resets the role, because only the login role may cancel the
	// session.
	cancelSQL = `SET LOCAL ROLE NONE; WITH l AS MATERIALIZED (SELECT * FROM pg_catalog.pg_locks)
		SELECT waitstart, pg_catalog.pg_cancel_backend(pid) FROM l
		WHERE pid IN (SELECT pid FROM l WHERE locktype = 'advisory'
			AND classid = (%d)::oid AND objid = %d AND objsubid = 2)
		AND waitstart <= pg_catalog.clock_timestamp() - interval '%d ms'`
)

// limitWaits calls f, and meanwhile cancels each statement of the branch that waits longer than
// wait for a lock. It returns the number of cancelled waits. The server has sent all cancel signals
// by then, so none can hit a later statement. After an error this is not guaranteed, and the
// transaction must roll back.
func (b *groupBranch) limitWaits(
	ctx context.Context, wait time.Duration, f func(),
) (cancels int, err error) {
	running, stop := context.WithCancel(ctx)
	defer stop()
	done := make(chan struct{})
	timer := time.AfterFunc(wait, func() {
		defer close(done)
		lendErr := b.db.withSpareConn(running, func(conn *pgconn.PgConn) error {
			cancels, err = b.cancelWaits(ctx, running, conn, wait)
			return nil
		})
		if lendErr != nil && running.Err() == nil {
			b.warnOnce(cannotCancel, lendErr.Error())
		}
	})
	f()
	if stop(); !timer.Stop() {
		<-done
	}
	return cancels, err
}

const cannotCancel = "gavel: the group cannot cancel waits for locks, so they last until the " +
	"statement's time limit"

// cancelWaits polls until running is cancelled. A poll in progress is not interrupted.
func (b *groupBranch) cancelWaits(
	ctx, running context.Context, conn *pgconn.PgConn, wait time.Duration,
) (int, error) {
	sql := fmt.Sprintf(cancelSQL, markerLocks, b.marker, wait.Milliseconds())
	cancelled := map[string]bool{}
	for more := running.Err() == nil; more; more = pause.For(running, max(wait/8, briefWait)) {
		results, err := conn.Exec(ctx, sql).ReadAll()
		if pgbranch.SQLState(err) == codeNoPrivilege {
			b.warnOnce(cannotCancel, err.Error())
			break
		}
		if err != nil {
			return 0, fmt.Errorf("%w at %s: %w", errWatchLost, b.db.resource, err)
		}
		for _, row := range results[len(results)-1].Rows {
			cancelled[string(row[0])] = true
		}
	}
	return len(cancelled), nil
}

// newLockWaitError returns the error for a wait that limitWaits has cancelled. Callers see the
// SQLSTATE of a lock timeout.
func newLockWaitError() error {
	return &pgconn.PgError{Severity: "ERROR", Code: codeLockNotAvailable, Routine: interruptRoutine,
		Message: "the statement has waited for a lock for longer than the group's Patience"}
}

// markCancelledWaits marks the members whose waits were cancelled during these batches. If a
// cancellation has caused no error, a function may have caught it, so no member's result can be
// trusted.
func markCancelledWaits(batches [][]step, cancels int) {
	if cancels == 0 {
		return
	}
	var all []step
	for _, batch := range batches {
		for _, s := range batch {
			if s.part == nil {
				continue
			}
			if all = append(all, s); !s.part.isCancelled {
				continue
			}
			s.part.isCancelled = false
			cancels--
			// An earlier failure, such as a duplicate key, stays the member's result.
			if f := s.part.failure; pgbranch.SQLState(f.err) == codeCancelled {
				f.err = newLockWaitError()
			}
		}
	}
	if cancels > 0 {
		for _, s := range all {
			s.part.failure = &failure{statement: s.statement, err: newLockWaitError()}
		}
	}
}
