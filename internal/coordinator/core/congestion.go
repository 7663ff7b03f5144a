package core

import (
	"slices"
	"time"

	"github.com/gavel-tx/gavel/coordinator/protocol"
)

// A batch of commits needs less CPU time than separate calls, but its commits wait for each other's
// disk syncs. So batches pay only if syncs are quick, and calls spend most of their time in queues.
// A fast recent call shows a round trip with a sync, and the median adds the queues. The fast call
// is the 5th percentile, because a few calls join a slow sync just before its end.
//
//	fast call      median call         cause                          concurrent calls
//	slow           any                 disk, standby or network       Config.Workers
//	quick          near the fast call  none                           Config.Workers
//	quick          far above it        a CPU is saturated             congestedCalls
const (
	quickCall        = protocol.Instant(1500 * time.Microsecond)
	congestionFactor = 3
	congestedCalls   = 2
	// maxBatchDelay is how long the limit lasts while no Commit call returns. Calls may hang.
	maxBatchDelay = protocol.Instant(20 * time.Millisecond)
)

// congestion judges the durations of the Commit calls to one resource.
type congestion struct {
	durations [256]protocol.Instant
	count     int
	// isCongested is the result of the last full set of durations.
	isCongested bool
	// limitUntil is when the limit of congestedCalls expires, unless another call returns.
	limitUntil protocol.Instant
}

func (c *congestion) recordCall(startedAt, now protocol.Instant) {
	c.durations[c.count] = now - startedAt
	if c.count++; c.count == len(c.durations) {
		slices.Sort(c.durations[:])
		fast, median := c.durations[c.count/20], c.durations[c.count/2]
		c.count, c.isCongested = 0, fast < quickCall && median > congestionFactor*fast
	}
	if c.isCongested {
		c.limitUntil = now + maxBatchDelay
	}
}
