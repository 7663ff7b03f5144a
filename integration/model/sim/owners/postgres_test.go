package owners

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/etcdtest"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// postgres makes the world's etcd behave as a PostgreSQL with a synchronous standby does under
// package pglog. The etcd holds what is visible at the newest primary.
type postgres struct {
	w          *world
	isLossless bool
	// watchdog is the time after which a process gives up a call that no server will answer.
	watchdog time.Duration

	mu      sync.Mutex
	primary *primary
	// timeline is that of the primary, and known that in the head row of the log.
	timeline, known int
}

// primary is one life of a server. Its fields are guarded by postgres.mu.
type primary struct {
	number int
	// isReplaced is set by a failover or a restore. If the server goes on anyway, old has its keys.
	isReplaced bool
	old        *etcdtest.Etcd
	// stall is set while the standby receives nothing.
	stall *stall
}

// stall is what commits wait for.
type stall struct {
	// replicated are the keys that the standby has.
	replicated map[string][]byte
	// isConfirmed is valid once over is closed.
	over        chan struct{}
	isConfirmed bool
}

// primaryKey has the number of the primary. Each transaction compares it, so one that was on its
// way to another primary has no effect.
const primaryKey = "/primary"

func (p *primary) name() []byte { return fmt.Append(nil, p.number) }

// errStopped matches what a *pglog.StoppedError does.
var errStopped = fmt.Errorf("stopped after a failover: %w",
	errors.Join(&txlog.CopyError{Dir: prefix}, etcdlog.ErrOtherCluster))

func newPostgres(w *world) *postgres {
	d := w.roll("postgres")
	pg := &postgres{w: w, isLossless: d.some(600), primary: &primary{},
		watchdog: time.Duration(1+d.IntN(5)) * time.Second}
	w.opt.plan[etcdFull] = 0
	w.opt.plan[standbyStalled], w.opt.plan[promoted] = d.maybe(500, 2), d.maybe(300, 2)
	w.etcd.KeepNoOldValues()
	w.etcd.Restore(map[string][]byte{primaryKey: pg.primary.name()}, false)
	return pg
}

// stallStandby lets commits become visible without reaching the standby. In the end it catches up,
// or it is promoted as it is.
func (pg *postgres) stallStandby(d dice) {
	w := pg.w
	pg.mu.Lock()
	if pg.primary.stall == nil {
		pg.primary.stall = &stall{replicated: w.etcd.Keys(), over: make(chan struct{})}
	}
	pg.mu.Unlock()
	w.count(standbyStalled)
	w.say("the standby receives nothing")
	// A frame needs some time to arrive.
	if until(w.ctx, time.Now().Add(time.Duration(d.IntN(int(time.Second))))) != nil {
		return
	}
	if d.some(500) {
		w.lasts(d, time.Second, pg.cancelWaits)
	}
	w.lasts(d, 4*time.Second, func() {
		if d.some(600) {
			pg.promote(d)
		} else {
			pg.catchUp()
		}
	})
}

// cancelWaits ends the waits for the standby with a warning.
func (pg *postgres) cancelWaits() {
	pg.mu.Lock()
	defer pg.mu.Unlock()
	if s := pg.primary.stall; s != nil {
		pg.w.count(waitsCancelled)
		pg.primary.stall = &stall{replicated: s.replicated, over: make(chan struct{})}
		close(s.over)
	}
}

func (pg *postgres) catchUp() {
	pg.mu.Lock()
	defer pg.mu.Unlock()
	pg.endStallLocked(true)
}

func (pg *postgres) endStallLocked(isConfirmed bool) {
	if s := pg.primary.stall; s != nil {
		pg.primary.stall, s.isConfirmed = nil, isConfirmed
		close(s.over)
	}
}

// promote makes the standby the primary, and loses nothing that was acknowledged. Without the
// declaration, an operator accepts that after a while.
func (pg *postgres) promote(d dice) {
	w := pg.w
	w.count(promoted)
	pg.mu.Lock()
	visible := w.etcd.Keys()
	keys := visible
	if s := pg.primary.stall; s != nil {
		keys = s.replicated
	}
	if ends(keys) < ends(visible) {
		w.count(visibleLost)
	}
	if d.some(500) {
		w.count(twoPrimaries)
		pg.primary.old = etcdtest.New()
		pg.primary.old.Restore(visible, false)
	}
	w.say("the standby is promoted at LSN %d; the old primary goes on: %v", ends(keys),
		pg.primary.old != nil)
	pg.timeline++
	pg.replaceLocked(keys, false)
	pg.mu.Unlock()
	if !pg.isLossless {
		w.lasts(d, 4*time.Second, pg.accept)
	}
}

// restore starts a server from a backup: from a dump if isCopy, and otherwise from a snapshot of
// the volume or, with a new timeline, from an asynchronous standby.
func (pg *postgres) restore(keys map[string][]byte, isCopy, hasNewTimeline bool) {
	pg.mu.Lock()
	defer pg.mu.Unlock()
	if hasNewTimeline {
		pg.timeline++
	}
	pg.replaceLocked(keys, isCopy)
}

func (pg *postgres) replaceLocked(keys map[string][]byte, isCopy bool) {
	pg.endStallLocked(false)
	pg.primary.isReplaced = true
	pg.primary = &primary{number: pg.primary.number + 1}
	keys[primaryKey] = pg.primary.name()
	pg.w.etcd.Restore(keys, isCopy)
}

// accept is an operator who knows whether anything was lost.
func (pg *postgres) accept() {
	if pg.isLossless || pg.w.setBack() {
		return
	}
	pg.mu.Lock()
	defer pg.mu.Unlock()
	if pg.known != pg.timeline {
		pg.known = pg.timeline
		pg.w.count(accepted)
		pg.w.say("the failover is accepted")
	}
}

// restartIfStopped is the supervisor of a process that ends after a failover without loss. It
// reports whether that is the reason.
func (pg *postgres) restartIfStopped(p *process, err error) bool {
	w := pg.w
	if pg.isLossless || !errors.Is(err, errStopped) || w.setBack() {
		return false
	}
	w.count(stoppedByFailover)
	again := time.Now().Add(300*time.Millisecond + w.roll("restart "+p.name).upTo(time.Second))
	w.join.Go(func() {
		if until(w.ctx, again) == nil && !w.setBack() {
			p.boot()
		}
	})
	return true
}
