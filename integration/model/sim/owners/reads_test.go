package owners

import (
	"context"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/txn"
)

// shot is a snapshot of a bank, and the transactions whose changes it has.
type shot struct {
	txn.Snapshot
	has map[txn.ID]bool
}

// snapshot is what a session sees that begins now.
func (b *bank) snapshot() shot {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := shot{txn.Snapshot{Resource: b.name, Identity: b.id, Timeline: 1, Min: b.at + 1,
		Max: b.at + 1}, map[txn.ID]bool{}}
	for _, n := range b.order {
		switch x := b.branches[n]; x.state {
		case txn.StandingPrepared:
			s.Running = append(s.Running, x.xid)
		case txn.StandingCommitted:
			s.has[n.ID()] = true
		}
	}
	slices.Sort(s.Running)
	if len(s.Running) > 0 {
		s.Min = s.Running[0]
	}
	return s
}

// read reads all banks as they were at one moment, again and again. It asks any process, and
// believes one that was deposed. What etcd has lost is known to no coordinator, so it does not read
// in worlds in which that happens.
func (c *client) read() {
	for c.w.opt.plan[restored] == 0 && c.w.ctx.Err() == nil && !c.w.healed.Load() {
		d := c.w.roll(c.name + " reads")
		_ = until(c.w.ctx, time.Now().Add(d.upTo(c.w.opt.think)))
		at, start := d.IntN(len(c.w.procs)), txn.ReadStart{}
		for _, b := range c.w.banks {
			start.Resources = append(start.Resources, b.name)
		}
		token, err := call(c, at, "start a read",
			func(ctx context.Context, o *coordinator.Coordinator) (string, error) {
				return o.StartRead(ctx, start)
			})
		if err == nil {
			c.compare(d, at, token)
		} else if txn.ReasonOf(err) == txn.ReasonOtherLog {
			c.w.count(readRefused)
		}
	}
}

// compare opens the snapshots one after the other, and has them checked.
func (c *client) compare(d dice, at int, token string) {
	shots, check := make([]shot, len(c.w.banks)), txn.ReadCheck{Token: token}
	for i, b := range c.w.banks {
		shots[i] = b.snapshot()
		check.Snapshots = append(check.Snapshots, shots[i].Snapshot)
		_ = until(c.w.ctx, time.Now().Add(d.upTo(c.w.opt.think)))
	}
	behind, err := call(c, at, "check a read",
		func(ctx context.Context, o *coordinator.Coordinator) ([]string, error) {
			return o.CheckRead(ctx, check)
		})
	switch {
	case err != nil:
		return
	case len(behind) > 0:
		c.w.count(readAgain)
		return
	}
	c.w.count(read)
	for i, s := range shots {
		for id := range s.has {
			for j, other := range shots {
				if !other.has[id] && c.w.banks[j].wrote(id) {
					c.w.fail("an accepted read shows %d at %s, and not at %s", id.Seq(),
						c.w.banks[i].name, c.w.banks[j].name)
				}
			}
		}
	}
}

// wrote reports whether a transaction has a branch with changes.
func (b *bank) wrote(id txn.ID) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.ContainsFunc(b.order, func(n txn.Name) bool { return n.ID() == id })
}
