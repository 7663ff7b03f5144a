package main

import (
	"bytes"
	"context"
	"fmt"
	"log"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/lab/bench"
	"github.com/gavel-tx/gavel/internal/pause"
)

const recoveryHeading = `
## Recovery after a crash

A process gets SIGKILL while both branches of a transfer are prepared. The table has the time from
the kill until both rows are unlocked, including any restart. "Before the decision" is when the
second PREPARE TRANSACTION has completed. "After the decision" is when the first COMMIT PREPARED is
on its way. The balances confirmed that each transfer was atomic.

Each case ran once, shortly after the start of the application. All products have their default
timeouts and recovery intervals. These settings determine the longer times, and you can lower them.
Atomikos and Narayana run inside the application, which is restarted on its old log.
` + "`make bench-recovery`" + ` repeats the run.

| line | killed process | before the decision | after the decision |
|---|---|---|---|
`

const (
	recoveryTimeout      = 10 * time.Minute
	recoveryPollInterval = 50 * time.Millisecond
)

// crash is one cell of the table.
type crash struct {
	line                        line
	killsCoordinator, isDecided bool

	banks  *banks
	worker *worker
	// tap carries the message at which the process is killed.
	tap         *tap
	restartTime time.Duration
	result      string
}

// isRestarted reports whether the killed process has the transaction log.
func (c *crash) isRestarted() bool { return c.killsCoordinator || !c.line.usesGavel() }

// listCrashes returns two crashes for each row of the table.
func (r *rig) listCrashes() (all []*crash) {
	for _, l := range r.selectLines() {
		if slices.Contains([]string{atomikos, narayana, narayanaJournal, javaGavel}, l.name) {
			all = append(all, &crash{line: l}, &crash{line: l, isDecided: true})
		}
		if l.name == javaGavel {
			all = append(all, &crash{line: l, killsCoordinator: true},
				&crash{line: l, killsCoordinator: true, isDecided: true})
		}
	}
	return all
}

// measureRecovery waits for the peers in parallel, because they need minutes. The crashes of gavel
// share the coordinator and its databases, so they run in turn.
func (r *rig) measureRecovery(ctx context.Context) error {
	var coordinatorTap tap
	if err := r.restartCoordinator(ctx, r.routeThrough(&coordinatorTap)); err != nil {
		return err
	}
	crashes := r.listCrashes()
	group, groupCtx := errgroup.WithContext(ctx)
	group.Go(func() error {
		for i, c := range crashes {
			if err := r.setUpCrash(groupCtx, c, i, &coordinatorTap); err != nil {
				return err
			}
			await, err := r.injectCrash(groupCtx, c)
			if err != nil {
				return fmt.Errorf("crash %s: %w", c.line.name, err)
			}
			if !c.line.usesGavel() {
				group.Go(await)
			} else if err := await(); err != nil {
				return err
			}
		}
		return nil
	})
	if err := group.Wait(); err != nil {
		return err
	}
	fmt.Fprint(r.Report, recoveryHeading)
	for row := range slices.Chunk(crashes, 2) {
		r.AddRow(row[0].line.name, row[0].describeVictim(), row[0].result, row[1].result)
	}
	return r.writeVersions(ctx)
}

func (c *crash) describeVictim() string {
	switch {
	case c.killsCoordinator:
		return "coordinator, restarted immediately"
	case c.isRestarted():
		return "application, restarted immediately"
	}
	return "application, not restarted"
}

// setUpCrash starts a worker, and makes one transfer. A peer gets its own databases.
func (r *rig) setUpCrash(ctx context.Context, c *crash, n int, coordinatorTap *tap) (err error) {
	c.banks, c.tap = r.banks, &tap{}
	toBanks := r.routeThrough(c.tap)
	if !c.line.usesGavel() {
		name := fmt.Sprint("peer_", n)
		for _, srv := range r.Servers {
			if err := srv.CreateDatabase(ctx, name); err != nil {
				return err
			}
		}
		if c.banks, err = r.createAccounts(ctx, name, name); err != nil {
			return err
		}
	} else if c.isDecided {
		c.tap = coordinatorTap
	}
	if err := r.coordinator.Ready(ctx); err != nil {
		return err
	}
	if c.worker, err = r.startWorker(ctx, c.line); err != nil {
		return err
	}
	if err := r.connect(ctx, c.worker, c.banks, toBanks, direct, smallPool); err != nil {
		return err
	}
	_, err = c.worker.runLoad(ctx, single, 0)
	return err
}

// holdTransfer makes the tap hold the messages at the crash point until release is called.
func (c *crash) holdTransfer() (isHeld *atomic.Bool, release func()) {
	isHeld, released := new(atomic.Bool), make(chan struct{})
	// With gavel, the application prepares and the coordinator commits.
	survives := c.line.usesGavel() && c.isDecided != c.killsCoordinator
	var votes atomic.Int32
	filter := func(message []byte, isResponse bool) bool {
		isCrashPoint := !isResponse && bytes.Contains(message, []byte("COMMIT PREPARED"))
		if !c.isDecided {
			isCrashPoint = isResponse && bytes.Contains(message, []byte("PREPARE TRANSACTION")) &&
				votes.Add(1) == 2
		}
		if !isCrashPoint {
			return true
		}
		isHeld.Store(true)
		<-released
		return survives
	}
	c.tap.filter.Store(&filter)
	return isHeld, func() {
		c.tap.filter.Store(nil)
		close(released)
	}
}

// killAtCrashPoint starts a transfer, and returns the time at which it called kill.
func (c *crash) killAtCrashPoint(ctx context.Context, kill func()) (at time.Time, err error) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	isHeld, release := c.holdTransfer()
	defer release()
	if err := c.worker.send(formatRun(single, 0)); err != nil {
		return at, err
	}
	err = pause.Until(ctx, recoveryPollInterval, func() (bool, error) {
		prepared, err := c.banks.countPrepared(ctx)
		return isHeld.Load() && prepared == len(c.banks), err
	})
	at = time.Now()
	kill()
	return at, err
}

// injectCrash kills and restarts a process. It returns a function that waits for the recovery.
func (r *rig) injectCrash(ctx context.Context, c *crash) (await func() error, err error) {
	kill, restart := c.worker.Kill, c.worker.Start
	if c.killsCoordinator {
		kill, restart = r.coordinator.Kill, r.coordinator.Start
	}
	before, err := c.banks.readSums(ctx)
	if err != nil {
		return nil, err
	}
	killed, err := c.killAtCrashPoint(ctx, kill)
	if err == nil && c.isRestarted() {
		err = restart(ctx)
		c.restartTime = time.Since(killed)
	}
	return func() error { return c.awaitRecovery(ctx, killed, before) }, err
}

func (c *crash) awaitRecovery(ctx context.Context, killed time.Time, before sums) error {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	defer c.worker.Kill()
	err := pause.Until(ctx, recoveryPollInterval, func() (bool, error) {
		prepared, err := c.banks.countPrepared(ctx)
		return prepared == 0, err
	})
	if err != nil {
		return fmt.Errorf("wait for the recovery of %s: %w", c.line.name, err)
	}
	seconds := time.Since(killed).Seconds()
	switch after, err := c.banks.readSums(ctx); {
	case err != nil:
		return err
	case after == before:
		c.result = fmt.Sprintf("**%.1f s**, rolled back", seconds)
	case after == before.addTransfers(1, 2):
		c.result = fmt.Sprintf("**%.1f s**, committed", seconds)
	default:
		return fmt.Errorf("%w: %s changed the sums from %+v to %+v", bench.ErrAudit, c.line.name,
			before, after)
	}
	if c.isRestarted() {
		c.result += fmt.Sprintf(" (restart: %.1f s)", c.restartTime.Seconds())
	}
	log.Printf("%s, %s: %s", c.line.name, c.describeVictim(), c.result)
	return nil
}
