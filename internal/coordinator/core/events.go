package core

import (
	"slices"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// slowScanEvery is the interval between scans for slow transactions.
	slowScanEvery = protocol.Instant(1e9)
	// maxSlowPerScan limits the transactions that one scan reports. The next scan finds the rest.
	maxSlowPerScan = 1000
)

// reportSlow publishes an event for each transaction that has been finishing for longer than
// Config.Slow. Active transactions are skipped, because they wait only for their client.
func (c *Core) reportSlow() {
	if c.now < c.timelines.nextSlowScan {
		return
	}
	c.timelines.nextSlowScan = c.now + slowScanEvery
	var slow []txn.ID
	for id, t := range c.timelines.running {
		if !t.slow && len(t.steps) > 0 && c.now-t.since >= c.cfg.Slow &&
			len(slow) < maxSlowPerScan {
			t.slow = true
			slow = append(slow, id)
		}
	}
	slices.SortFunc(slow, func(a, b txn.ID) int { return slices.Compare(a[:], b[:]) })
	for _, id := range slow {
		switch r := c.machine.Running(id); {
		case r == nil:
		case r.State == txn.StateActive:
			c.timelines.running[id].slow = false
		default:
			c.Schedule(r)
			c.publishEvent(r)
		}
	}
}

func (c *Core) publishEvent(r *txn.Result) {
	c.timelines.events.add(txnEntry{id: r.ID, branches: int32(len(r.Branches)), result: r},
		func(txnEntry) {})
}

// maxEvents limits the events that one call of Events returns.
const maxEvents = 1000

// LastEvent returns the number that the next event will get.
func (c *Core) LastEvent() uint64 { return c.timelines.events.next }

// Events returns up to 1,000 results of ended or slow transactions, starting at event number from.
// The caller must not modify them. If first exceeds from, older events were dropped. Pass next to
// continue.
func (c *Core) Events(from uint64) (events []*txn.Result, first, next uint64) {
	e := &c.timelines.events
	first = min(max(from, e.first), e.next)
	next = min(first+maxEvents, e.next)
	for n := first; n < next; n++ {
		events = append(events, e.at(n).result)
	}
	return events, first, next
}
