// Package relay sends the messages of a database to brokers: the rows of gavel.message, which
// branches have written and which are committed.
//
//	table ─▶ scan ids ─▶ queue ─▶ pick lanes ─▶ fetch ─▶ a goroutine for each: publish ─▶ save
//
// A lane is what has an order: the messages of one topic with one key. A message without a key has
// a lane alone. For each lane, the order of the ids is the order of the commits, and a message is
// visible only together with all earlier ones of its lane (pgbranch says why). So it is enough to
// publish each lane in the order of its ids.
//
// The queue has these ids in memory, so a message costs the same with any backlog, and a turn
// does not pass the rows that were removed under an old snapshot.
//
// # Crashes and pauses
//
// A message is removed after the broker has stored it. A crash in between sends it again, with the
// same id. Of each lane, the first copies still arrive in order: no message is published before the
// previous one is stored, or is on the list of dead letters.
//
// That also holds for two relays at once, so the lease only saves copies. A process that has lost
// it repeats what its successor sends, until it notices.
//
// # Failures
//
// A lane whose first message fails pauses, for 1 second at first and for 30 seconds in the end, and
// the others go on. Lanes take turns at the 64 slots of their topic, and those that keep failing
// get at most half of them. A failure keeps its slot for a time, which bounds what a broker costs
// that is down. A message that its broker has refused 8 times is a dead letter, and its lane goes
// on without it.
package relay

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/base/usertext/shell"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/relay/broker"
)

const (
	// pollInterval is the time after which the table is polled though nothing was notified, and
	// between two attempts to become the relay of a database.
	pollInterval = time.Second
	// minReconnectDelay and maxReconnectDelay are the pauses after a lost connection.
	minReconnectDelay = time.Second
	maxReconnectDelay = 30 * time.Second
	// minPollInterval is the least time from one poll of the table to the next.
	minPollInterval = 5 * time.Millisecond
	// queryTimeout is how long the database may take for one answer.
	queryTimeout = 30 * time.Second
)

// Config is for one database.
type Config struct {
	// Resource is the name of the database, and Database its address.
	Resource string
	Database Database
	// Brokers are where the topics go. Messages of other topics wait.
	Brokers broker.Brokers
	Logger  *slog.Logger
	// FirstPause and LastPause are the times from a failure to the next attempt, which double from
	// one attempt to the next. Default to 1 and 30 seconds.
	FirstPause, LastPause time.Duration
	// Attempts counts what came of each attempt. Defaults to a separate one.
	Attempts *prometheus.CounterVec
}

// Relay sends the messages of one database.
type Relay struct {
	cfg  Config
	stop context.CancelFunc
	wg   sync.WaitGroup
	// reportSetup keeps a database without an outbox from filling the server log.
	reportSetup sync.Once
	// address and identity are those of the last connection. Connections are made one at a time.
	address, identity string
}

// Start begins to send. It waits for the database, for its set-up, and for another relay to end,
// for as long as it takes.
func Start(c Config) *Relay {
	ctx, stop := context.WithCancel(context.Background())
	c.FirstPause = cmp.Or(c.FirstPause, time.Second)
	c.LastPause = cmp.Or(c.LastPause, 30*time.Second)
	if c.Attempts == nil {
		c.Attempts = NewAttemptsCounter()
	}
	r := &Relay{cfg: c, stop: stop}
	r.cfg.Logger = c.Logger.With("resource", c.Resource)
	r.wg.Go(func() { r.run(ctx) })
	return r
}

// Close stops sending, and returns when nothing is being sent. A message that was sent and not yet
// removed is sent again by the next relay.
func (r *Relay) Close() error {
	r.stop()
	r.wg.Wait()
	return nil
}

func (r *Relay) run(ctx context.Context) {
	for delay := minReconnectDelay; ctx.Err() == nil; delay = min(2*delay, maxReconnectDelay) {
		worked, err := r.runWithLease(ctx)
		if worked {
			delay = minReconnectDelay
		}
		if err != nil && ctx.Err() == nil {
			r.cfg.Logger.Warn("messages wait: the relay has no connection to the database",
				"err", err, "retry_in", delay)
		}
		pause.For(ctx, delay)
	}
}

// runWithLease relays under one lease, and reports whether it has.
func (r *Relay) runWithLease(ctx context.Context) (worked bool, err error) {
	conn, err := r.connect(ctx, leaseName)
	if err != nil {
		return false, err
	}
	defer disconnect(conn)
	setup, err := pgbranch.LookOutbox(ctx, conn.PgConn())
	if err != nil {
		return false, err
	}
	if !setup.Usable {
		r.reportSetup.Do(func() {
			r.cfg.Logger.Info("no messages are sent until the database has an outbox that this "+
				"role may use", "fix",
				shell.SetUp{Part: "outbox", Resource: r.cfg.Resource,
					Role: conn.Config().User}.String())
		})
		return false, nil
	}
	l := lease{conn}
	if err := l.acquire(ctx); err != nil {
		return false, err
	}
	if err := l.evictOldWorkers(ctx); err != nil {
		r.cfg.Logger.Debug("the session of an earlier relay may remain", "err", err)
	}
	group, leased := errgroup.WithContext(ctx)
	group.Go(func() error { return l.renew(leased) })
	group.Go(func() (err error) {
		worked, err = r.runWorker(leased)
		return err
	})
	err = group.Wait()
	return worked, err
}

// runWorker sends messages until ctx ends, or else returns an error. It reports whether it has
// begun.
func (r *Relay) runWorker(ctx context.Context) (bool, error) {
	conn, err := r.connect(ctx, workerName)
	if err != nil {
		return false, err
	}
	defer disconnect(conn)
	if _, err := conn.Exec(ctx, plannerSQL+"; LISTEN "+pgbranch.MessageChannel); err != nil {
		return false, err
	}
	r.cfg.Logger.Info("sending messages to brokers")
	return true, newWorker(r.cfg, &table{conn}).run(ctx)
}
