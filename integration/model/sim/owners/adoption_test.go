package owners

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/base/adoption"
	"github.com/gavel-tx/gavel/internal/testutil/etcdtest"
	"github.com/gavel-tx/gavel/participant/witness"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// withAdoption is added to a seed to get a world in which a copy of the log is adopted.
	withAdoption = onPostgres / 2
	adoptedLogID = txn.LogID(0xdef)
)

// logCopy is a second server, which gets an outdated copy of the log.
type logCopy struct {
	w                    *world
	etcd                 *etcdtest.Etcd
	isStarted, isAdopted atomic.Bool
}

func newLogCopy(w *world) *logCopy {
	w.opt.plan[restored] = 0
	w.opt.horizon += 4 * time.Second
	w.opt.perClient, w.opt.think = 20, time.Second
	return &logCopy{w: w, etcd: etcdtest.New()}
}

// isChosenBy reports whether a new process connects to the copy. The log's address names both
// servers, except at the first machine.
func (c *logCopy) isChosenBy(p *process) bool {
	return c.isStarted.Load() && (p == c.w.procs[0] || c.w.roll("server of "+p.name).some(500))
}

// adopt is the operator: it takes a backup, later restores it at the second server, restarts the
// coordinators, and adopts the copy. The operator may overlook a running coordinator.
func (c *logCopy) adopt() {
	w, d := c.w, c.w.roll("adoption")
	if until(w.ctx, time.Now().Add(d.upTo(2*time.Second))) != nil {
		return
	}
	keys := c.backUp()
	// Prefer a moment at which a transaction is half committed.
	for limit := time.Now().Add(time.Second); !w.hasHalfCommit() && time.Now().Before(limit); {
		if until(w.ctx, time.Now().Add(d.upTo(4*time.Millisecond))) != nil {
			return
		}
	}
	c.etcd.Restore(keys, true)
	c.isStarted.Store(true)
	for i, p := range w.procs {
		if i == 0 || d.some(800) {
			p.die()
			c.restart(p)
		}
	}
	if until(w.ctx, time.Now().Add(d.upTo(time.Second))) != nil {
		return
	}
	store := etcdlog.Store{KV: c.etcd.Connect(etcdtest.Faults{}), Prefix: prefix}
	if _, err := coordinator.AdoptIn(w.ctx, site{store}); err != nil {
		w.fail("adopt the copy: %v", err)
	}
	c.etcd.OnPut(w.checkEpoch)
	c.isAdopted.Store(true)
	w.say("the copy is adopted at LSN %d", ends(keys))
}

// backUp returns the keys that no failover of the original can lose.
func (c *logCopy) backUp() map[string][]byte {
	keys := c.w.etcd.Keys()
	if pg := c.w.pg; pg != nil {
		pg.mu.Lock()
		defer pg.mu.Unlock()
		if pg.primary.stall != nil {
			keys = maps.Clone(pg.primary.stall.replicated)
		}
	}
	delete(keys, prefix+"/alive")
	return keys
}

// site implements coordinator.Site.
type site struct{ etcdlog.Store }

func (s site) SetAside(ctx context.Context, to string) (coordinator.Aside, error) {
	old, err := s.Store.SetAside(ctx, to)
	return coordinator.Aside{Reader: old, Name: old.Prefix, Done: s.Done}, err
}

// Build replaces the random id, so each run has the same two logs.
func (s site) Build(ctx context.Context, _ txn.LogID, o txlog.InitOptions) error {
	return s.Store.Build(ctx, adoptedLogID, o)
}

func (c *logCopy) restart(p *process) {
	at := time.Now().Add(100*time.Millisecond + c.w.roll("restart "+p.name).upTo(time.Second))
	c.w.join.Go(func() {
		if until(c.w.ctx, at) == nil {
			p.boot()
		}
	})
}

// restartIfRefused restarts a process that had a valid reason to stop, and reports whether it did.
func (c *logCopy) restartIfRefused(l *life, err error) bool {
	switch {
	case errors.Is(err, witness.ErrNoAnswer), errors.Is(err, txlog.ErrDeposed):
	case l.isOnCopy && !l.isAfterAdoption:
		c.w.count(copyRefused)
	case !l.isOnCopy && errors.Is(err, adoption.ErrReplaced):
		c.w.count(originalRefused)
	default:
		return false
	}
	c.restart(l.p)
	return true
}

// countFences returns the number of witnesses that have fenced the original.
func (c *logCopy) countFences() (n int) {
	for _, b := range c.w.banks {
		if adoption.IsFinal(b.witness.lastOf(logID)) {
			n++
		}
	}
	return n
}

// checkOwner checks a process that has opened a log.
func (c *logCopy) checkOwner(l *life) {
	switch {
	case l.isOnCopy && !c.isAdopted.Load():
		c.w.fail("%s owns a copy that was not adopted", l.p.name)
	case l.isOnCopy && c.countFences() == 0:
		c.w.fail("%s owns the adopted log, and no witness has fenced the original", l.p.name)
	case !l.isOnCopy && l.isAfterFences:
		c.w.fail("%s owns the original, which all witnesses had fenced", l.p.name)
	}
}

// describeUnrest returns the condition that the healed world has not reached yet, or "".
func (c *logCopy) describeUnrest() string {
	if c.countFences() < len(c.w.banks) {
		return "a witness has not fenced the original"
	}
	for _, b := range c.w.banks {
		if slices.ContainsFunc(b.prepared(), func(n txn.Name) bool { return n.Log != logID }) {
			return fmt.Sprintf("%v stays prepared at %s", b.prepared(), b.name)
		}
	}
	why := "no process owns the adopted log"
	for _, p := range c.w.procs {
		switch l := p.now(); {
		case l.owner() == nil:
		case l.isOnCopy:
			why = ""
		default:
			return p.name + " still owns the original"
		}
	}
	return why
}

// checkTransactions compares each transaction's branches with each other, and with the outcome that
// a client has received. Branches of the original may stay prepared for an operator.
func (c *logCopy) checkTransactions() {
	if c.w.hasHalfCommit() {
		c.w.count(halfCommitted)
	}
	c.w.ledger.mu.Lock()
	defer c.w.ledger.mu.Unlock()
	for _, e := range c.w.ledger.all {
		if (e.told == txn.OutcomeCommitted || c.w.hasBranch(e, txn.StandingCommitted)) &&
			(e.told == txn.OutcomeRolledBack || c.w.hasBranch(e, txn.StandingRolledBack)) {
			c.w.fail("%s is both committed and rolled back; a client received %s", e.id, e.told)
		}
	}
	c.w.once()
}

func (w *world) hasHalfCommit() bool {
	w.ledger.mu.Lock()
	defer w.ledger.mu.Unlock()
	return slices.ContainsFunc(w.ledger.all, func(e *entry) bool {
		return w.hasBranch(e, txn.StandingCommitted) && w.hasBranch(e, txn.StandingPrepared)
	})
}

func (w *world) hasBranch(e *entry, s txn.Standing) bool {
	return slices.ContainsFunc(e.branches, func(x txn.Enlisted) bool {
		return w.bank(x.Resource).state(x.Name) == s
	})
}

// isUnknownToLog reports whether a coordinator has answered that its log cannot know the outcome.
func (c *logCopy) isUnknownToLog(e *entry, r txn.Result, err error) bool {
	return c != nil && c.isAdopted.Load() && (txn.ReasonOf(err) == txn.ReasonForeign ||
		e.id.Log() == logID && r.Outcome == txn.OutcomeHeuristicHazard)
}
