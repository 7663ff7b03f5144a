package postgres

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/pause"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/check"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
)

const (
	// outboxPollInterval is the polling interval without commits, and the delay before a reconnect.
	outboxPollInterval = time.Second
	// outboxMinInterval is the minimum time between polls. Most commits write no notification.
	outboxMinInterval = 5 * time.Millisecond
	// outboxTimeout limits each query. TCP alone takes about 15 minutes to detect a dead host.
	outboxTimeout = 30 * time.Second
	// outboxWarnAfter is the age of a notification or message at which [Resource.Describe] warns.
	outboxWarnAfter = time.Minute
	// pruneInterval is how often expired ids of received messages are deleted.
	pruneInterval = time.Hour
)

// outbox sends the notifications of branches as soon as they commit. If the database has the outbox
// tables, it holds one connection while the resource is open. Several processes may deliver
// concurrently: see [pgbranch.Deliver].
type outbox struct {
	wg sync.WaitGroup
	// timeout is [outboxTimeout].
	timeout time.Duration

	mu     sync.Mutex
	closed bool
	// stop cancels the delivery goroutine. It is nil until the goroutine starts.
	stop context.CancelFunc
	// woken is set if branches committed since the last poll. cancelWait interrupts awaitWakeup.
	woken      bool
	cancelWait context.CancelFunc
}

// startIfUsable starts delivery if the outbox tables are usable. It ignores server errors, because
// they must not prevent the listing of branches. Describe reports those errors.
func (o *outbox) startIfUsable(ctx context.Context, s *session, k *connector) error {
	o.mu.Lock()
	begun := o.stop != nil
	o.mu.Unlock()
	if begun {
		return nil
	}
	setup, err := pgbranch.LookOutbox(ctx, s.PgConn)
	if _, answered := errors.AsType[*pgconn.PgError](err); answered {
		return nil
	}
	if err != nil || !setup.Usable {
		return err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed || o.stop != nil {
		return nil
	}
	runCtx, stop := context.WithCancel(context.Background())
	o.stop = stop
	o.wg.Go(func() { o.run(runCtx, k) })
	return nil
}

// wake triggers a poll of the outbox.
func (o *outbox) wake() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.woken = true
	if o.cancelWait != nil {
		o.cancelWait()
	}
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

// run delivers until ctx is done, and reconnects after an error such as a lost table or server.
// Unsent notifications stay in the table, and Describe warns if they get old.
func (o *outbox) run(ctx context.Context, k *connector) {
	for ctx.Err() == nil {
		if s, err := k.connect(ctx, "gavel outbox"); err == nil {
			o.deliverLoop(ctx, s.PgConn)
			<-s.Discard()
		}
		pause.For(ctx, outboxPollInterval)
	}
}

func (o *outbox) deliverLoop(ctx context.Context, conn *pgconn.PgConn) {
	err := o.callWithTimeout(ctx, conn, pgbranch.ListenOutbox)
	var lastPrune time.Time
	prune := func(ctx context.Context, conn *pgconn.PgConn) error {
		more, err := pgbranch.Forget(ctx, conn)
		if !more {
			lastPrune = time.Now()
		}
		return err
	}
	for err == nil {
		if time.Since(lastPrune) >= pruneInterval {
			if err = o.callWithTimeout(ctx, conn, prune); err != nil {
				return
			}
		}
		if err = o.callWithTimeout(ctx, conn, pgbranch.Deliver); err == nil {
			pause.For(ctx, outboxMinInterval)
			err = o.awaitWakeup(ctx, conn)
		}
	}
}

// callWithTimeout calls f with a timeout. Delivery is atomic, so a timeout causes no duplicates.
func (o *outbox) callWithTimeout(
	ctx context.Context, conn *pgconn.PgConn, f func(context.Context, *pgconn.PgConn) error,
) error {
	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
	return f(ctx, conn)
}

// awaitWakeup returns when there may be notifications, or with an error when the connection is lost
// or ctx has ended.
func (o *outbox) awaitWakeup(ctx context.Context, conn *pgconn.PgConn) error {
	waitCtx, cancel := context.WithTimeout(ctx, outboxPollInterval)
	defer cancel()
	o.mu.Lock()
	if o.woken {
		cancel()
	}
	o.cancelWait = cancel
	o.mu.Unlock()
	err := conn.WaitForNotification(waitCtx)
	o.mu.Lock()
	o.woken, o.cancelWait = false, nil
	o.mu.Unlock()
	if waitCtx.Err() != nil && !conn.IsClosed() {
		return ctx.Err()
	}
	return err
}

// checkOutbox reports whether notifications are sent, if the database is set up for them.
func (r *Resource) checkOutbox(ctx context.Context, conn *pgconn.PgConn) []participant.Check {
	setup, err := pgbranch.LookOutbox(ctx, conn)
	var waits pgbranch.Undelivered
	if err == nil && setup.Usable {
		waits, err = pgbranch.LookUndelivered(ctx, conn)
	}
	switch {
	case err != nil:
		return []participant.Check{check.Warn("gavel outbox --resource NAME=URL --apply",
			"notifications cannot be sent: %v", err)}
	case !setup.There:
		return nil
	case !setup.Usable:
		return []participant.Check{check.Warn("gavel outbox --resource NAME=URL --apply",
			"notifications and messages cannot be sent: a table is missing, or the session's role "+
				"may not read and remove rows of gavel.outbox, gavel.message and gavel.received")}
	}
	return checkUndelivered(waits)
}

// checkUndelivered returns a separate warning for each kind of backlog, so none is hidden.
func checkUndelivered(waits pgbranch.Undelivered) (checks []participant.Check) {
	const list = "gavel outbox ls --resource NAME=URL"
	if waits.Dead {
		checks = append(checks, check.Warn(list,
			"a broker has refused messages in gavel.message, which are no longer sent"))
	}
	if waits.Message > outboxWarnAfter {
		checks = append(checks, check.Warn(list,
			"a message in gavel.message has waited for %v", waits.Message))
	}
	if waits.Notification > outboxWarnAfter {
		checks = append(checks, check.Warn("see the server log of PostgreSQL for errors of the "+
			"application gavel outbox",
			"a notification in gavel.outbox has waited for %v", waits.Notification))
	}
	if len(checks) == 0 {
		return []participant.Check{
			check.OK("notifications are sent after the commit, by gavel.outbox")}
	}
	return checks
}
