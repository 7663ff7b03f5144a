// Package node has the life cycle of a process that runs a coordinator, for the binary and for
// package replica. An [Owner] drains and releases a log. A [Loop] competes for a shared log:
//
//	wait as a standby ─▶ open the log ─▶ serve ─▶ step down ─▶ back off ─┐
//	        ▲───────────────────────────────────────────────────────────┘
//
// Safety rests on the fence of the log alone (package etcdlog). This package decides only when a
// process tries to take the log.
package node

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/witness"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
	"github.com/gavel-tx/gavel/txlog/pglog"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// minStableTenure is for how long a coordinator must have owned the log to compete for it again
	// at once. Each takeover interrupts transactions that are not decided.
	minStableTenure = time.Minute
	// minBackoff and maxBackoff are the times before it competes again otherwise.
	minBackoff = time.Second
	maxBackoff = 30 * time.Second
	// vacancyInterval is the time between two looks at the log during such a pause.
	vacancyInterval = time.Second
)

// ErrYielded is returned by [Process.Serve] to give up the log. The loop continues as a standby.
var ErrYielded = errors.New("node: the owner has yielded the log")

// Process is what a [Loop] runs in.
type Process interface {
	// WatchOwner is the watch of [etcdlog.Store.Await]; see [AwaitProcessExit].
	WatchOwner(ctx context.Context, address string) bool
	// Serve lets clients call c, and returns when ctx ends or c has failed. An error ends the loop.
	Serve(ctx context.Context, c *coordinator.Coordinator) error
	// StepDown takes c, whose log has another owner, away from clients, and closes it.
	StepDown(c *coordinator.Coordinator)
}

// Loop is one process among those of a log.
type Loop struct {
	// Store is the place of the log, with the address of this process.
	Store etcdlog.Store
	// Config is that of each coordinator, without its Tenure. Its Witness may be nil.
	Config coordinator.Config
	// Pause spends the time in which the process does not compete, and returns when that is over or
	// ctx ends. Defaults to doing nothing meanwhile.
	Pause func(ctx context.Context, d time.Duration)
	// AwaitCandidacy blocks while the process does not stand for election. The returned context
	// ends when the process withdraws, and release frees it. Defaults to a permanent candidacy.
	AwaitCandidacy func(ctx context.Context) (_ context.Context, release func())
	// IsNominated reports whether this standby is one of the few that keep spare connections to the
	// resources. It is called concurrently. Defaults to always true.
	IsNominated func() bool
	// Logger has no default.
	Logger *slog.Logger
}

// Run serves as a standby, as the owner, and as a standby again. It ends if ctx ends, if Serve
// returns an error, if a coordinator fails although the log has no other owner, or if the log
// cannot be opened for a reason that no repair of its server ends. The caller closes the
// coordinator that was last given to Serve, unless StepDown has done so.
func (l Loop) Run(ctx context.Context, p Process) error {
	if l.Pause == nil {
		l.Pause = func(ctx context.Context, d time.Duration) { pause.For(ctx, d) }
	}
	spares := spareKeeper{loop: l}
	defer spares.start(ctx)()
	backoff, lostAt := minBackoff, time.Time{}
	for {
		c, err := l.acquireLog(ctx, p)
		if err != nil || c == nil {
			return err
		}
		begin := time.Now()
		if begin.Sub(lostAt) >= minStableTenure {
			backoff = minBackoff
		}
		spares.owned.Store(c)
		err = p.Serve(ctx, c)
		spares.owned.Store(nil)
		if errors.Is(err, ErrYielded) {
			p.StepDown(c)
			l.resetResources()
			l.backOff(ctx, minBackoff)
			continue
		}
		if err != nil || ctx.Err() != nil || !errors.Is(c.Err(), txlog.ErrDeposed) {
			return err
		}
		p.StepDown(c)
		l.resetResources()
		l.Logger.Warn("another coordinator has taken over the log; this one is a standby now",
			"epoch", c.Epoch())
		if lostAt = time.Now(); lostAt.Sub(begin) < minStableTenure {
			l.backOff(ctx, backoff)
			backoff = min(2*backoff, maxBackoff)
		}
	}
}

// Jitter lengthens a pause by up to half, so processes that saw the same failure do not reconnect
// together.
func Jitter(d time.Duration) time.Duration { return d + rand.N(d/2+1) }

// backOff leaves the log to other processes for a time, or until none of them takes it.
func (l Loop) backOff(ctx context.Context, d time.Duration) {
	ctx, cancel := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer cancel()
	watcher.Go(func() {
		defer cancel()
		l.awaitVacancy(ctx)
	})
	l.Pause(ctx, d)
}

// awaitVacancy returns when two looks in a row have found no owner that works, or when ctx ends.
func (l Loop) awaitVacancy(ctx context.Context) {
	for wasVacant := false; pause.For(ctx, vacancyInterval); {
		// The next turn of the loop reports errors.
		_, err := l.Store.Idle(ctx)
		if wasVacant && err == nil {
			return
		}
		wasVacant = err == nil
	}
}

// acquireLog waits until the log has no owner that works, and opens it. It returns no coordinator
// if ctx ends before.
func (l Loop) acquireLog(ctx context.Context, p Process) (*coordinator.Coordinator, error) {
	// confirmed outlasts a lost election, so the losers do not connect to every resource while the
	// winner starts. See updateWitness.
	var confirmed txn.Fence
	for retry := minBackoff; ; {
		free, err := l.awaitTurn(ctx, p, &confirmed)
		if err == nil {
			cfg := l.Config
			cfg.Tenure = pglog.Tenure{Store: free} // It opens any etcdlog.Store.
			var c *coordinator.Coordinator
			if c, err = coordinator.Open(ctx, cfg); err == nil {
				return c, nil
			}
		}
		_, lost := errors.AsType[*txlog.LockedError](err)
		switch {
		case ctx.Err() != nil:
			return nil, nil
		case lost, errors.Is(err, txlog.ErrDeposed):
			l.Logger.Info("another coordinator has taken the log first", "err", err)
		case errors.Is(err, txlog.ErrMoved):
			l.Logger.Info("the log moved on while it was read; reading it again", "err", err)
		case errors.Is(err, witness.ErrNoAnswer):
			l.Logger.Warn("this standby cannot take the log over now; trying again", "err", err)
			l.Pause(ctx, Jitter(minBackoff))
		case isTransient(err):
			l.Logger.Warn("this standby cannot take the log over now; trying again", "err", err)
			l.Pause(ctx, Jitter(retry))
			retry = min(2*retry, maxBackoff)
		default:
			return nil, err
		}
	}
}

// awaitTurn waits until this process is a candidate and the log is free.
func (l Loop) awaitTurn(
	ctx context.Context, p Process, confirmed *txn.Fence,
) (etcdlog.Store, error) {
	if l.AwaitCandidacy == nil {
		return l.awaitFreeLog(ctx, p, confirmed)
	}
	for ctx.Err() == nil {
		candidacy, release := l.AwaitCandidacy(ctx)
		free, err := l.awaitFreeLog(candidacy, p, confirmed)
		hasWithdrawn := candidacy.Err() != nil
		release()
		if !hasWithdrawn {
			return free, err
		}
		l.resetResources()
		*confirmed = txn.Fence{} // Only a candidate follows the end of the log.
	}
	return etcdlog.Store{}, ctx.Err()
}

// isTransient reports whether an error ends with a repair of the log's server. A standby that had
// given up would not be there after it.
func isTransient(err error) bool {
	for _, one := range []error{etcdlog.ErrUnreachable, etcdlog.ErrDenied, etcdlog.ErrDamaged,
		etcdlog.ErrFull, etcdlog.ErrTooOld, etcdlog.ErrNoStatus, etcdlog.ErrUnfit} {
		if errors.Is(err, one) {
			return true
		}
	}
	return false
}

// resetResources leaves rights and connections to the new owner. The identity and position of a
// database may change until this process owns the log again.
func (l Loop) resetResources() {
	for _, r := range l.Config.Resources {
		Disconnect(r.Manager)
	}
}

// Disconnect releases the locks and connections of an adapter. A later coordinator can use the
// adapter again.
func Disconnect(r participant.Resource) {
	if m, ok := r.(interface {
		Expect(txn.Identity, txn.Position)
	}); ok {
		m.Expect(txn.Identity{}, txn.Position{})
	}
}
