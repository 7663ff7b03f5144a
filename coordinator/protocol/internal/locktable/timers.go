package locktable

import (
	"container/heap"
	"slices"
)

// SetClock advances the clock. Nothing expires before Expire is called.
func (t *Table) SetClock(now Instant) { t.now = now }

// NextTimer returns the time at which Expire must be called next, or zero.
func (t *Table) NextTimer() Instant {
	if len(t.timers) == 0 {
		return 0
	}
	return t.timers[0].at
}

// Expire ends the leases and the waits that have expired.
func (t *Table) Expire() {
	for len(t.timers) > 0 && t.timers[0].at <= t.now {
		e := heap.Pop(&t.timers).(timerEntry)
		if t.isStale(e) {
			continue
		}
		l := t.byName[e.name]
		l.timer = 0
		t.removeWaiters(l, func(w waiter) bool {
			if t.now < w.deadline {
				return false
			}
			t.rejectAfterProof(w.req, t.heldError(l, w.Principal))
			return true
		})
		if l.leaseEnd != 0 && t.now >= l.leaseEnd {
			t.unlock(l, false)
		} else {
			t.armTimer(l)
		}
	}
}

// armTimer schedules a timer for the end of l's lease or the earliest waiter deadline.
func (t *Table) armTimer(l *lock) {
	next := l.leaseEnd
	for _, w := range l.queue {
		if next == 0 || w.deadline < next {
			next = w.deadline
		}
	}
	if next == 0 || l.timer != 0 && l.timer <= next {
		return
	}
	l.timer = next
	heap.Push(&t.timers, timerEntry{next, l.Name})
	if len(t.timers) > 2*len(t.byName)+1024 {
		t.timers = slices.DeleteFunc(t.timers, t.isStale)
		heap.Init(&t.timers)
	}
}

func (t *Table) isStale(e timerEntry) bool {
	l := t.byName[e.name]
	return l == nil || l.timer != e.at
}

// timerHeap orders the lock timers. An entry is a hint; the lock has the deadlines.
type timerHeap []timerEntry

type timerEntry struct {
	at   Instant
	name string
}

func (h timerHeap) Len() int           { return len(h) }
func (h timerHeap) Less(i, j int) bool { return h[i].at < h[j].at }
func (h timerHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *timerHeap) Push(x any)        { *h = append(*h, x.(timerEntry)) }
func (h *timerHeap) Pop() any {
	old := *h
	x := old[len(old)-1]
	*h = old[:len(old)-1]
	return x
}
