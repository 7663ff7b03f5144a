package relay

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
)

// leaseTime is for how long a silent process stays the relay of a database.
const leaseTime = 5 * time.Second

// lease is the advisory lock that makes a process the relay. The server ends its session when that
// is idle for [leaseTime]. The session does nothing else, because one that waits to send a large
// result to a paused process is not idle.
type lease struct{ conn *pgx.Conn }

// acquire returns when the session has the lock.
func (l lease) acquire(ctx context.Context) error {
	try := fmt.Sprintf(`SET idle_session_timeout = %d; SELECT WHERE pg_try_advisory_lock(%d, 0)`,
		leaseTime.Milliseconds(), pgbranch.MessageLocks-1)
	for {
		if rows, err := l.exec(ctx, try); err != nil || rows == 1 {
			return err
		}
		// A blocking request would hold a snapshot, and keep VACUUM from its work, for weeks.
		if !pause.For(ctx, pollInterval) {
			return ctx.Err()
		}
	}
}

// evictOldWorkers ends the working sessions of earlier relays of this role. That of a paused
// process could keep its snapshot, its locks and its place in the queue of notifications.
func (l lease) evictOldWorkers(ctx context.Context) error {
	_, err := l.exec(ctx, `SELECT pg_terminate_backend(pid) FROM pg_stat_activity
		WHERE application_name = '`+workerName+`' AND datname = current_database()
			AND usename = current_user`)
	return err
}

// renew returns when the lock may be lost, or ctx has ended.
func (l lease) renew(ctx context.Context) error {
	for pause.For(ctx, pollInterval) {
		if _, err := l.exec(ctx, ";"); err != nil {
			return fmt.Errorf("renew the lease: %w", err)
		}
	}
	return nil
}

// exec sends a text in one message, and returns the rows of its last statement.
func (l lease) exec(ctx context.Context, sql string) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	tag, err := l.conn.Exec(ctx, sql)
	return tag.RowsAffected(), err
}
