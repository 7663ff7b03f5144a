package core

import (
	"cmp"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// slotPool counts the prepared transactions that a server can hold, in all of its databases. A
// PREPARE that finds no free slot fails, after all the work of its transaction.
//
//	free = limit - others - ours
//
//	others  what the last listing showed: transactions of other programs and logs, and branches of
//	        this log whose transaction is over
//	ours    branches of running transactions that are prepared, or have a reserved slot
//
// While more than half of the slots are free, Begin reserves them. Otherwise clients must request
// slots after their SQL, and are served in arrival order:
//
//	Begin ─┬─ many are free ─▶ SQL ─────────────────────────────────────▶ PREPARE
//	       └─ few are free ──▶ SQL ─▶ ask ─▶ wait until one is free ────▶ PREPARE
//
// A transaction must not wait for a slot at Begin. The SDK runs SQL meanwhile, and would lock rows
// that the slot holders need. A transaction that gets its slot after its SQL waits for no lock, so
// it ends soon and frees the slot. Half of the slots are therefore kept for such requests.
//
// A delegate needs no slot, but only the client knows whether a branch at the chosen resource
// becomes the delegate. So that branch counts like others, until the client leaves it out of a slot
// request or names it at the commit. A server without slots has no pool: its PREPARE fails.
//
// The machine computes "ours" from the branch states. There is no list of slot holders, so an
// ending transaction cannot leak a slot.
type slotPool struct {
	systemID     uint64
	limit        int
	usedByOthers int
	// free is a lower bound: transactions may have ended since the last count.
	free int
	// used is the number of prepared transactions at the last count, and peak is its maximum.
	used, peak int
	// waiters holds the requests that wait for a slot, in arrival order.
	waiters []*waiter
}

const (
	// minOrphanAge is the age from which a prepared branch without a transaction counts as an
	// orphan. A younger branch has probably ended since it was listed.
	minOrphanAge = time.Second
	// slotTimeout is how long a request waits for slots, unless its caller gives up earlier.
	slotTimeout = protocol.Instant(10 * time.Second)
	// peakSampleEvery is the sampling interval of slot usage. A branch stays prepared for only a
	// few milliseconds, so listings, which run once a second, miss most of the usage.
	peakSampleEvery = protocol.Instant(10 * time.Millisecond)
)

// updateSlots reads the server's slot limit and the usage by others from a listing.
func (rq *resourceQueue) updateSlots(list participant.Listing) {
	if list.Limit == 0 || rq.monitor.status.Description.ReadOnly {
		rq.slots = nil
		return
	}
	rq.slots = rq.c.slotPoolOf(list.Identity.System)
	own := 0
	rq.orphans = 0
	for _, b := range list.Branches {
		if b.Name.Log != rq.c.log.ID() {
			continue
		}
		own++
		if b.Age >= minOrphanAge && !rq.c.machine.Runs(b.Name.ID()) {
			rq.orphans++
		}
	}
	rq.slots.limit, rq.slots.usedByOthers = list.Limit, max(0, list.Used-max(own, list.Own))
	rq.slots.free, rq.c.nextSlotCount = 0, 0
	rq.slots.peak = max(rq.slots.peak, list.Used)
}

func (c *Core) slotPoolOf(system uint64) *slotPool {
	for _, s := range c.slots {
		if s.systemID == system {
			return s
		}
	}
	s := &slotPool{systemID: system}
	c.slots = append(c.slots, s)
	return s
}

// countSlots recounts the free slots. With more than 100 resources, counting is rate-limited, and
// countSlots reports false if it skipped the count.
func (c *Core) countSlots() bool {
	if c.now < c.nextSlotCount {
		return false
	}
	c.nextSlotCount = c.now + protocol.Instant(max(0, len(c.queues)-100))*1000
	c.slotsCountedAt = c.now
	for _, s := range c.slots {
		s.free, s.used = s.limit-s.usedByOthers, s.usedByOthers
	}
	for _, rq := range c.queues {
		if rq.slots == nil {
			continue
		}
		if rm := c.machine.RM(rq.name); rm != 0 {
			prepared, ours := c.machine.Slots(rm)
			rq.slots.free -= ours + rq.orphans
			rq.slots.used += prepared + rq.orphans
		}
	}
	for _, s := range c.slots {
		s.peak = max(s.peak, min(s.used, s.limit))
	}
	return true
}

// reserveSlots reserves slots for newly enlisted branches, or sets begun.Ask if slots are scarce.
func (c *Core) reserveSlots(begun *txn.Begun) {
	if len(c.slots) == 0 || len(begun.Branches) == 0 {
		return
	}
	part := c.machine.Part(begun.Branches[0].Name)
	if slices.Contains(c.askingParts[begun.ID], part) {
		begun.Ask = true
		return
	}
	var buf [8]*slotPool
	pools := buf[:0]
	for _, b := range begun.Branches {
		if rq := c.byName[b.Resource]; rq != nil && rq.slots != nil {
			rq.slots.free--
			pools = append(pools, rq.slots)
		}
	}
	isScarce := func(s *slotPool) bool {
		return len(s.waiters) > 0 || s.free < max(s.limit/2, len(pools))
	}
	if !slices.ContainsFunc(pools, isScarce) ||
		c.countSlots() && !slices.ContainsFunc(pools, isScarce) {
		return
	}
	begun.Ask = true
	c.askingParts[begun.ID] = append(c.askingParts[begun.ID], part)
	for _, s := range pools {
		s.free++
	}
}

// clearAskingParts records that a transaction may now prepare branches without a slot request.
func (c *Core) clearAskingParts(id txn.ID) {
	if parts := c.askingParts[id]; len(parts) > 0 {
		for _, part := range parts {
			c.machine.Asks(id, part, false)
		}
		delete(c.askingParts, id)
		c.forceSlotRecount()
	}
}

// forceSlotRecount forces a recount before the next slot is granted.
func (c *Core) forceSlotRecount() {
	for _, s := range c.slots {
		s.free = 0
	}
}

// requestSlots replies to a client that is about to prepare, once each branch has a slot. If the
// transaction already holds slots, the reply is immediate, because waiting could deadlock with
// transactions that need those slots.
func (c *Core) requestSlots(b protocol.Begin) {
	id := b.Request.ID
	begun := c.machine.Begun(id, b.Request.Part)
	if begun == nil {
		c.machine.Step(b) // The machine replies with the error.
		return
	}
	// Time out before the transaction expires, because the slot refusal is the more useful error.
	timed := b
	timed.Request.Timeout = begun.Timeout
	w := &waiter{begin: b, deadline: min(c.waitDeadline(timed), c.now+slotTimeout)}
	if c.holdsSlot(id) {
		c.forceSlotRecount()
		c.grantSlots(w)
		return
	}
	c.grantOrEnqueue(w)
}

// holdsSlot reports whether a transaction has a slot anywhere.
func (c *Core) holdsSlot(id txn.ID) bool {
	t := c.machine.Running(id)
	return t != nil && slices.ContainsFunc(t.Branches, func(b txn.BranchStatus) bool {
		rq := c.byName[b.Resource]
		return rq != nil && rq.slots != nil && b.Pending() &&
			!slices.Contains(c.askingParts[id], c.machine.Part(b.Name))
	})
}

// grantOrEnqueue grants a request if each of its branches gets a slot, and otherwise queues it.
func (c *Core) grantOrEnqueue(w *waiter) {
	full := c.tryTakeSlots(w)
	if full != nil && len(full.slots.waiters) == 0 && c.countSlots() {
		full = c.tryTakeSlots(w)
	}
	if full == nil {
		c.grantSlots(w)
		return
	}
	w.slots, w.resource = full.slots, full.name
	if w.deadline <= c.now || c.slotsNeeded(w) > w.slots.limit {
		c.refuseNoSlot(w)
		return
	}
	if c.now >= full.monitor.listedAt+protocol.Instant(time.Second) {
		full.monitor.pollNow = true // Other programs may have freed slots.
		c.scheduler.wake(full)
	}
	if c.addWaiter(w) {
		at, _ := slices.BinarySearchFunc(w.slots.waiters, w.begin.Req, compareReq)
		w.slots.waiters = slices.Insert(w.slots.waiters, at, w)
	}
}

func (s *slotPool) removeWaiter(w *waiter) {
	at, _ := slices.BinarySearchFunc(s.waiters, w.begin.Req, compareReq)
	s.waiters = slices.Delete(s.waiters, at, at+1)
}

func compareReq(w *waiter, req protocol.ReqID) int { return cmp.Compare(w.begin.Req, req) }

// tryTakeSlots takes a slot for each branch, unless the requesting process already has its slots.
// If a resource has no slot available, tryTakeSlots takes none and returns that resource.
func (c *Core) tryTakeSlots(w *waiter) *resourceQueue {
	r := w.begin.Request
	parts := c.askingParts[r.ID]
	if !slices.Contains(parts, r.Part) {
		return nil
	}
	var taken []*slotPool
	for _, name := range r.Resources {
		rq := c.byName[name]
		if rq == nil || rq.slots == nil {
			continue
		}
		s := rq.slots
		if s.free <= 0 || len(s.waiters) > 0 && s.waiters[0].begin.Req < w.begin.Req {
			for _, s := range taken {
				s.free++
			}
			return rq
		}
		s.free--
		taken = append(taken, s)
	}
	return nil
}

// slotsNeeded counts the slots that a request needs from the pool that it waits for.
func (c *Core) slotsNeeded(w *waiter) (n int) {
	for _, name := range w.begin.Request.Resources {
		if rq := c.byName[name]; rq != nil && rq.slots == w.slots {
			n++
		}
	}
	return n
}

// grantSlots replies to a request that has obtained its slots.
func (c *Core) grantSlots(w *waiter) {
	r := w.begin.Request
	c.machine.Asks(r.ID, r.Part, false)
	c.machine.SetSlotRefusal(r.ID, nil)
	if parts := c.askingParts[r.ID]; len(parts) > 1 {
		c.askingParts[r.ID] = slices.DeleteFunc(parts, func(p string) bool { return p == r.Part })
	} else if slices.Contains(parts, r.Part) {
		delete(c.askingParts, r.ID)
	}
	begun := c.machine.Begun(r.ID, r.Part)
	if begun == nil {
		c.machine.Step(w.begin) // The transaction has ended meanwhile.
		return
	}
	c.setOwners(begun.Branches)
	for _, b := range begun.Branches {
		if b.ShouldDelegate && r.Part == "" && !slices.Contains(r.Resources, b.Resource) {
			c.machine.ReleaseSlot(r.ID, b.Name.Branch)
		}
	}
	c.out.Replies = append(c.out.Replies, protocol.Reply{Req: w.begin.Req, Begun: begun})
}

func (c *Core) refuseNoSlot(w *waiter) {
	s := w.slots
	refusal := txn.Refusef(txn.ReasonPrepared, "resources",
		"the server of resource %s can hold %d prepared transactions: "+
			"transactions of this coordinator take %d, and others %d",
		w.resource, s.limit, s.limit-s.usedByOthers-s.free, s.usedByOthers).At(w.resource)
	c.machine.SetSlotRefusal(w.begin.Request.ID, refusal)
	c.refuseBegin(w.begin, refusal)
}

// serveSlotWaiters grants free slots to waiters. Without waiters, it only samples the usage.
func (c *Core) serveSlotWaiters() {
	hasWaiters := func(s *slotPool) bool { return len(s.waiters) > 0 }
	anyWaiter := len(c.waiters) > 0 && slices.ContainsFunc(c.slots, hasWaiters)
	if len(c.slots) == 0 || !anyWaiter && c.now < c.slotsCountedAt+peakSampleEvery ||
		!c.countSlots() {
		return
	}
	for _, s := range c.slots {
		for hasWaiters(s) && s.free > 0 {
			w := s.waiters[0]
			c.removeWaiter(w.begin.Req)
			c.grantOrEnqueue(w)
			if hasWaiters(s) && s.waiters[0] == w {
				break // The first waiter needs more slots than are free.
			}
		}
	}
}
