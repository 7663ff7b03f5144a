package core

import (
	"fmt"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// takeoverTimeout is how long a new epoch waits for the resolver lock at its resources. Only the
// holder of that lock may finish the log's branches at a resource.
const takeoverTimeout = protocol.Instant(10e9)

// takeover is the start of an epoch. An older epoch may still run, if this log is a volume snapshot
// or a network file system lost its lock. A resource fences the older epoch once it receives
// [Hello]. If this epoch rolled back a branch before all resources were fenced, the older epoch
// could still commit another branch of that transaction.
//
//	transactions of this epoch    proceed immediately
//	transactions of older epochs  wait until each resource has answered Hello, or is down
//
// A resource that is down delays the others only until its failure is detected.
//
// A resource gets no inquiry before this epoch has its resolver lock. With a shared log, an older
// coordinator may still acknowledge a commit if all branches were prepared while that coordinator
// held the resolver locks.
type takeover struct {
	// firstSeq is the lowest sequence that this epoch issues.
	firstSeq txn.Seq
	// deadline is when the wait ends in any case.
	deadline protocol.Instant
	done     bool
	// held queues the messages about older epochs' transactions until done is set. Inquiries that
	// still lack a resolver lock then move to resourceQueue.heldInquiries.
	held []protocol.Message
}

func newTakeover(state *protocol.State, resources int, now protocol.Instant) takeover {
	return takeover{firstSeq: state.High, deadline: now + takeoverTimeout, done: resources == 0}
}

// holdForTakeover defers a message that must wait for the takeover, and reports whether it did.
func (c *Core) holdForTakeover(m protocol.Message, rq *resourceQueue) bool {
	switch {
	case m.Name.Log != c.log.ID() || m.Name.Seq >= c.takeover.firstSeq:
		return false
	case !c.takeover.done:
		c.takeover.held = append(c.takeover.held, m)
		return true
	case m.Act == protocol.ActInquire && rq != nil && !rq.monitor.helloAccepted:
		rq.heldInquiries = append(rq.heldInquiries, m)
		return true
	}
	return false
}

// maybeEndTakeover ends the takeover once every resource was tried, or at the deadline.
func (c *Core) maybeEndTakeover() {
	if c.takeover.done {
		return
	}
	for _, mon := range c.monitors {
		if !mon.helloAccepted && !mon.helloTried && c.now < c.takeover.deadline {
			return
		}
	}
	c.takeover.done = true
	c.sendHeld(&c.takeover.held)
	for _, mon := range c.monitors {
		if mon.listDeferred {
			mon.listDeferred = false
			mon.requestListing()
		}
	}
}

// First returns the lowest sequence that this epoch can issue. Lower sequences predate it.
func (c *Core) First() txn.Seq { return c.takeover.firstSeq }

// sendHeld sends deferred messages. Some may be deferred again for another reason.
func (c *Core) sendHeld(held *[]protocol.Message) {
	all := *held
	*held = nil
	for _, m := range all {
		c.sendMessage(m)
	}
}

// startSweep takes the resolver lock, once in an epoch, and lists the prepared branches.
func (mon *monitor) startSweep() {
	if mon.helloAccepted {
		mon.listAfterTakeover()
		return
	}
	mon.queue.awaitingHello = true
	mon.c.startCall(mon.resource.Name, Hello)
}

// handleHello processes the response to Hello. Without the resolver lock no branch can be finished,
// but the prepared branches are still listed for operators.
func (mon *monitor) handleHello(err error) {
	mon.queue.awaitingHello = false
	if err != nil && isDeposed(err) {
		mon.endPoll(err)
		return
	}
	if err != nil && mon.setupErr == nil {
		mon.setupErr = fmt.Errorf("take the right to finish branches: %w", err)
	}
	mon.helloAccepted, mon.helloTried = err == nil, true
	mon.c.maybeEndTakeover()
	if mon.helloAccepted {
		mon.c.sendHeld(&mon.queue.heldInquiries)
	}
	mon.listAfterTakeover()
}

// listAfterTakeover requests a listing, or defers the request until the takeover has ended.
func (mon *monitor) listAfterTakeover() {
	if mon.listDeferred = !mon.c.takeover.done; !mon.listDeferred {
		mon.requestListing()
	}
}
