package core

import (
	"cmp"
	"container/heap"
	"slices"

	"github.com/gavel-tx/gavel/coordinator/protocol"
)

// scheduler tracks which queues have work, so the cost of an event does not depend on the number of
// resources. An event wakes its resource's queue, and [Core.Work] processes the queue. The queue
// then sleeps until the next event or its wake-up time:
//
//	asleep ──event, or its time──▶ awake ──Work──▶ asleep
//
// A queue sleeps for at most Config.SweepEvery, when its next poll is due, unless its resource is
// paused or has not responded yet.
type scheduler struct {
	awake  []*resourceQueue
	asleep wakeupHeap
}

// wake schedules a queue for the next Work.
func (a *scheduler) wake(rq *resourceQueue) {
	if !rq.awake {
		rq.awake = true
		a.awake = append(a.awake, rq)
	}
}

func (a *scheduler) wakeDue(now protocol.Instant) {
	for len(a.asleep) > 0 && a.asleep[0].wakeAt <= now {
		a.wake(heap.Pop(&a.asleep).(*resourceQueue))
	}
}

// takeAwake returns the awake queues in configuration order, and marks them asleep.
func (a *scheduler) takeAwake() []*resourceQueue {
	all := a.awake
	a.awake = nil
	slices.SortFunc(all, func(x, y *resourceQueue) int { return cmp.Compare(x.order, y.order) })
	for _, rq := range all {
		rq.awake = false
	}
	return all
}

// sleepUntil sets the wake-up time of a queue. With zero, only an event wakes the queue.
func (a *scheduler) sleepUntil(rq *resourceQueue, until protocol.Instant) {
	if rq.heapPos != 0 {
		heap.Remove(&a.asleep, rq.heapPos-1)
	}
	if rq.wakeAt = until; until != 0 {
		heap.Push(&a.asleep, rq)
	}
}

func (a *scheduler) remove(rq *resourceQueue) {
	a.sleepUntil(rq, 0)
	a.awake = slices.DeleteFunc(a.awake, func(x *resourceQueue) bool { return x == rq })
}

// nextWakeup returns the earliest time at which a queue has work, or zero.
func (a *scheduler) nextWakeup(now protocol.Instant) protocol.Instant {
	switch {
	case len(a.awake) > 0:
		return now
	case len(a.asleep) > 0:
		return a.asleep[0].wakeAt
	}
	return 0
}

// wakeupHeap orders queues by the time at which they wake.
type wakeupHeap []*resourceQueue

func (s wakeupHeap) Len() int           { return len(s) }
func (s wakeupHeap) Less(i, j int) bool { return s[i].wakeAt < s[j].wakeAt }
func (s wakeupHeap) Swap(i, j int) {
	s[i], s[j] = s[j], s[i]
	s[i].heapPos, s[j].heapPos = i+1, j+1
}
func (s *wakeupHeap) Push(x any) {
	*s = append(*s, x.(*resourceQueue))
	x.(*resourceQueue).heapPos = len(*s)
}
func (s *wakeupHeap) Pop() any {
	old := *s
	rq := old[len(old)-1]
	*s, rq.heapPos = old[:len(old)-1], 0
	return rq
}
