package relay

import (
	"container/heap"
	"slices"
	"time"
)

const (
	// slotsPerTopic is the number of a topic's slots. A lane takes one while it is being sent.
	slotsPerTopic = 64
	// maxStuckSlots is how many of them stuck lanes may take.
	maxStuckSlots = slotsPerTopic / 2
	// maxTopicBytes is the size from which a topic starts no more lanes, and leaves room for
	// others.
	maxTopicBytes = maxBytes / 4
	// maxLanes limits the lanes of all topics that are being sent.
	maxLanes = 4096
	// firstBatch and maxBatch are how many messages of a lane are fetched at one time.
	firstBatch = 4
	maxBatch   = 64
)

// timer ends the pause of a lane, or else the cooldown of a topic's slot.
type timer struct {
	at      time.Time
	lane    *lane
	topic   *topic
	isStuck bool
}

// timers is a heap, with the earliest first.
type timers []timer

func (h timers) Len() int           { return len(h) }
func (h timers) Less(i, j int) bool { return h[i].at.Before(h[j].at) }
func (h timers) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }

// Push implements heap.Interface.
func (h *timers) Push(x any) { *h = append(*h, x.(timer)) }

// Pop implements heap.Interface.
func (h *timers) Pop() any {
	last := (*h)[len(*h)-1]
	*h = slices.Delete(*h, len(*h)-1, len(*h))
	return last
}

func (t timer) fire() {
	if t.lane != nil {
		t.lane.awaitSlot()
	} else {
		t.topic.countSlot(t.isStuck, -1)
	}
}

// pickLanes gives the free slots to lanes, and returns these. Each must come back by release or
// fail.
func (q *queue) pickLanes(now time.Time) (picked []*lane) {
	for len(q.timers) > 0 && !q.timers[0].at.After(now) {
		heap.Pop(&q.timers).(timer).fire()
	}
	for name, t := range q.topics {
		if len(t.lanes)+t.slots == 0 && !t.isPartial {
			delete(q.topics, name)
		}
		for q.sending < maxLanes && t.slots < slotsPerTopic && t.bytes < maxTopicBytes {
			l := t.pickLane()
			if l == nil {
				break
			}
			t.countSlot(l.isStuck, +1)
			q.sending++
			picked = append(picked, l)
		}
	}
	return picked
}

// pickLane returns the lane whose turn it is, or nil.
func (t *topic) pickLane() (l *lane) {
	list := &t.ready
	if len(t.stuck) > 0 && t.stuckSlots < maxStuckSlots {
		list = &t.stuck
	}
	if len(*list) > 0 {
		l, (*list)[0] = (*list)[0], nil
		*list = (*list)[1:]
	}
	return l
}

func (t *topic) countSlot(isStuck bool, n int) {
	t.slots += n
	if isStuck {
		t.stuckSlots += n
	}
}

// awaitSlot gives a lane its next turn after the other lanes of its kind.
func (l *lane) awaitSlot() {
	if t := l.topic; l.isStuck {
		t.stuck = append(t.stuck, l)
	} else {
		t.ready = append(t.ready, l)
	}
}

// release frees the slot of a lane that has not failed.
func (q *queue) release(l *lane) {
	l.topic.countSlot(l.isStuck, -1)
	q.sending--
	l.isStuck = false
	if len(l.ids) > 0 {
		l.awaitSlot()
		return
	}
	delete(l.topic.lanes, l.hash)
	q.weight -= laneWeight
}

// fail pauses a lane until retryAt, and frees its slot at slotFreeAt.
func (q *queue) fail(l *lane, isStuck bool, retryAt, slotFreeAt time.Time) {
	heap.Push(&q.timers, timer{at: slotFreeAt, topic: l.topic, isStuck: l.isStuck})
	heap.Push(&q.timers, timer{at: retryAt, lane: l})
	q.sending--
	l.isStuck = isStuck
}

// endPauses lets all lanes look at their first message, which has the time of the next attempt.
func (q *queue) endPauses() {
	for _, t := range q.timers {
		t.fire()
	}
	q.timers = nil
}
