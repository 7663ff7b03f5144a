package postgres

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/check"
	"github.com/gavel-tx/gavel/participant/internal/sqlresource"
)

const (
	// outboxPollInterval is the polling interval without commits.
	outboxPollInterval = time.Second
	// outboxMinInterval and outboxMaxInterval bound the pause after a poll. The pause doubles with
	// each poll that finds nothing, because most commits publish nothing.
	outboxMinInterval = 5 * time.Millisecond
	outboxMaxInterval = 50 * time.Millisecond
	// outboxTimeout limits each query. TCP alone takes about 15 minutes to detect a dead host.
	outboxTimeout = 30 * time.Second
	// outboxWarnAfter is the age of a notification or message at which [Resource.Describe] warns.
	outboxWarnAfter = time.Minute
	// pruneInterval is how often expired ids of received messages are deleted.
	pruneInterval = time.Hour
)

const (
	// outboxColumns reports whether anything was ever published, and whether notifications are
	// pending. A table has no pages before its first row.
	outboxColumns = `pg_relation_size('gavel.outbox') + pg_relation_size('gavel.message') > 0,
		(SELECT true FROM gavel.outbox ORDER BY id LIMIT 1)`
	// pollOutboxSQL also reports whether messages may be pending. It does not scan a large table.
	pollOutboxSQL = shortLockTimeoutSQL + `SELECT ` + outboxColumns + `,
		pg_relation_size('gavel.message') > 1e6
			OR EXISTS (SELECT FROM gavel.message WHERE dead IS NULL)`
)

// outbox sends the notifications of branches as soon as they commit. It runs its queries on pooled
// sessions, and listens on the control session. Several processes may deliver concurrently: see
// [pgbranch.Deliver].
//
// Any SQL can publish, so the adapter does not know which commits did. Commits trigger a poll only
// at a database where something was published before. The periodic poll finds the first row.
type outbox struct {
	wg sync.WaitGroup
	// timeout is [outboxTimeout].
	timeout time.Duration
	// wakeup requests a poll. seenEmpty postpones the periodic poll. Both buffer one signal.
	wakeup, seenEmpty chan struct{}
	// isActive is set while this process delivers. isUsed is set once anything was published.
	isActive, isUsed atomic.Bool

	mu     sync.Mutex
	closed bool
	// stop cancels the delivery goroutine. It is nil until the goroutine starts.
	stop context.CancelFunc
}

// startIfUsable starts delivery if the outbox tables are usable. It ignores server errors, because
// they must not prevent the listing of branches. Describe reports those errors.
func (o *outbox) startIfUsable(
	ctx context.Context, s *session, pool *sqlresource.Resource[*session],
) error {
	if o.isActive.Load() {
		return nil
	}
	setup, err := pgbranch.LookOutbox(ctx, s.PgConn)
	if _, answered := errors.AsType[*pgconn.PgError](err); answered {
		return nil
	}
	if err != nil || !setup.Usable {
		return err
	}
	o.isActive.Store(true)
	signal(o.wakeup)
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed || o.stop != nil {
		return nil
	}
	runCtx, stop := context.WithCancel(context.Background())
	o.stop = stop
	o.wg.Go(func() { o.run(runCtx, pool) })
	return nil
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// wakeIfUsed triggers a poll after a commit, unless nothing was ever published in the database.
func (o *outbox) wakeIfUsed() {
	if o.isUsed.Load() {
		signal(o.wakeup)
	}
}

// recordPoll handles the outboxColumns from a listing, so the next periodic poll can be skipped.
func (o *outbox) recordPoll(row []string) {
	if row[1] == "t" || row[0] == "t" && !o.isUsed.Load() {
		signal(o.wakeup)
	} else {
		signal(o.seenEmpty)
	}
}

// listen triggers a poll for each [pgbranch.WakeOutbox] until the control session ends. The session
// must not run queries afterwards.
func (o *outbox) listen(ctx context.Context, control *session) error {
	if err := pgbranch.ListenOutbox(ctx, control.PgConn); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	var listener sync.WaitGroup
	listener.Go(func() {
		for control.WaitForNotification(ctx) == nil {
			signal(o.wakeup)
		}
		control.hasEnded.Store(true)
	})
	control.stopListening = func() {
		cancel()
		listener.Wait()
	}
	return nil
}

func (o *outbox) close() {
	o.mu.Lock()
	o.closed = true
	if o.stop != nil {
		o.stop()
	}
	o.mu.Unlock()
	o.wg.Wait()
}

// run delivers until ctx is done, and retries after an error such as a lost table or server. Unsent
// notifications stay in the table, and Describe warns if they get old.
func (o *outbox) run(ctx context.Context, pool *sqlresource.Resource[*session]) {
	var pruneAt time.Time
	for delay := time.Duration(0); pause.For(ctx, delay) && o.awaitPoll(ctx, pruneAt); {
		delay = min(max(2*delay, outboxMinInterval), outboxMaxInterval)
		if !o.isActive.Load() {
			continue
		}
		// Delivery is atomic, so a timeout causes no duplicates.
		pollCtx, cancel := context.WithTimeout(ctx, o.timeout)
		err := pool.Poll(pollCtx, func(s *session) error {
			hadWork, err := o.deliverIfDue(pollCtx, s.PgConn)
			if hadWork {
				delay = outboxMinInterval
			}
			if err != nil || time.Now().Before(pruneAt) {
				return err
			}
			hasMore, err := pgbranch.Forget(pollCtx, s.PgConn)
			if !hasMore { // A failure also postpones the next attempt.
				pruneAt = time.Now().Add(pruneInterval)
			}
			return err
		})
		cancel()
		if err != nil {
			delay = outboxPollInterval
		}
	}
}

// awaitPoll waits until a poll is due. It reports false if ctx is done.
func (o *outbox) awaitPoll(ctx context.Context, pruneAt time.Time) bool {
	// Listings usually come once a second. After one, wait longer, so the next replaces the poll.
	for timeout := outboxPollInterval; ; timeout = 3 * outboxPollInterval / 2 {
		select {
		case <-ctx.Done():
			return false
		case <-o.seenEmpty:
			if time.Now().Before(pruneAt) {
				continue
			}
		case <-o.wakeup:
		case <-time.After(timeout):
		}
		return true
	}
}

// deliverIfDue calls [pgbranch.Deliver] if notifications or messages are pending.
func (o *outbox) deliverIfDue(ctx context.Context, conn *pgconn.PgConn) (hadWork bool, err error) {
	rows, err := queryRows(ctx, conn, pollOutboxSQL)
	if pgbranch.NoTable(err) {
		o.isActive.Store(false) // A listing restarts delivery when the tables are usable again.
	}
	if err != nil {
		return false, err
	}
	if rows[0][0] == "t" {
		o.isUsed.Store(true)
	}
	if !slices.Contains(rows[0][1:], "t") {
		return false, nil
	}
	return true, pgbranch.Deliver(ctx, conn)
}

// pendingNotificationSQL waits for rows that a concurrent delivery has locked. Its timeout expires
// before the caller's deadline, for the same reason as in topicBacklogSQL.
const pendingNotificationSQL = `SET LOCAL statement_timeout = 1000; SET LOCAL lock_timeout = 0;
	SELECT id FROM gavel.outbox ORDER BY id LIMIT 1 FOR UPDATE`

// FlushNotifications sends committed notifications until none is left. A coordinator calls it
// before it removes the resource, because the next poll would come too late.
func (r *Resource) FlushNotifications(ctx context.Context) error {
	return r.shared.Poll(ctx, func(s *session) error {
		setup, err := pgbranch.LookOutbox(ctx, s.PgConn)
		if err != nil || !setup.There {
			return err
		}
		for {
			pending, err := queryRows(ctx, s.PgConn, pendingNotificationSQL)
			if err != nil || len(pending) == 0 {
				return err
			}
			if err := pgbranch.Deliver(ctx, s.PgConn); err != nil {
				return err
			}
		}
	})
}

// checkOutbox reports whether notifications are sent, if the database is set up for them.
func (r *Resource) checkOutbox(ctx context.Context, conn *pgconn.PgConn) []participant.Check {
	setup, err := pgbranch.LookOutbox(ctx, conn)
	var waits pgbranch.Undelivered
	if err == nil && setup.Usable {
		_, err = queryRows(ctx, conn, lockTimeoutSQL)
	}
	if err == nil && setup.Usable {
		waits, err = pgbranch.LookUndelivered(ctx, conn)
	}
	switch {
	case err != nil:
		return []participant.Check{check.Warn(r.formatSetUpFix(conn, "outbox"),
			"notifications cannot be sent: %v", err)}
	case !setup.There:
		return nil
	case !setup.Usable:
		return []participant.Check{check.Warn(r.formatSetUpFix(conn, "outbox"),
			"notifications and messages cannot be sent: a table is missing, or the session's role "+
				"may not read and remove rows of gavel.outbox, gavel.message and gavel.received")}
	}
	return checkUndelivered(waits)
}

// checkUndelivered returns a separate warning for each kind of backlog, so none is hidden.
func checkUndelivered(waits pgbranch.Undelivered) (checks []participant.Check) {
	const list = "gavel outbox ls"
	if waits.Dead {
		checks = append(checks, check.Warn(list,
			"a broker has refused messages in gavel.message, which are no longer sent"))
	}
	if waits.Message > outboxWarnAfter {
		checks = append(checks, check.Warn(list,
			"a message in gavel.message has waited for %v", waits.Message))
	}
	if waits.Notification > outboxWarnAfter {
		checks = append(checks, check.Warn("SELECT id, written, topic FROM gavel.outbox "+
			"ORDER BY id LIMIT 10; -- the server log of PostgreSQL has the errors",
			"a notification in gavel.outbox has waited for %v", waits.Notification))
	}
	if len(checks) == 0 {
		return []participant.Check{
			check.OK("notifications are sent after the commit, by gavel.outbox")}
	}
	return checks
}
