package core

import (
	"time"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// firstListingTimeout and firstSweepTimeout count from the time at which a resource was added.
	// They never delay the shutdown of a coordinator that has run for longer.
	firstListingTimeout = protocol.Instant(3 * time.Second)
	firstSweepTimeout   = protocol.Instant(10 * time.Second)
	// drainSweepEvery is the time between listings while a drain waits for them.
	drainSweepEvery = protocol.Instant(100 * time.Millisecond)
)

// ExpediteRecovery reports whether a drain should wait for the sweep of branches that earlier
// epochs have left, and schedules the necessary listings early. Without the wait, a log that only
// short-lived processes use would keep its orphans indefinitely.
func ExpediteRecovery(c *Core) (isPending bool) {
	for _, mon := range c.monitors {
		switch age := c.now - mon.addedAt; {
		case mon.queue.mode == txn.ResourcePaused:
		case !mon.polled:
			isPending = isPending || age < firstListingTimeout
		case mon.hasOldBranches && mon.helloAccepted && age < firstSweepTimeout &&
			c.machine.Unsettled(mon.resource.Name) != "":
			isPending = true
			mon.nextPoll = min(mon.nextPoll, mon.listedAt+drainSweepEvery)
			c.scheduler.wake(mon.queue)
		}
	}
	return isPending
}
