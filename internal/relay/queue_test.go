package relay

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

func TestFullTopicTakesNoLaterMessage(t *testing.T) {
	q := newQueue()
	full := q.openTopic("full")
	for id := range int64(maxTopicWeight + 100) {
		q.add(full, 1, id)
	}
	l := full.lanes[1]
	q.remove(l, 0)
	q.remove(l, 1)
	// There is room, but earlier messages of the lane were skipped.
	q.add(full, 1, maxTopicWeight+200)
	if !full.isPartial || q.weight != maxTopicWeight-2 || l.ids[len(l.ids)-1] >= maxTopicWeight {
		t.Errorf("partial %v, weight %d", full.isPartial, q.weight)
	}
	q.weight += maxQueueWeight
	other := q.openTopic("other")
	for id := range int64(1000) {
		q.add(other, id, id)
	}
	if len(other.lanes) != 2*slotsPerTopic {
		t.Errorf("another topic has %d lanes in a full queue", len(other.lanes))
	}
}

// Random results: the limits of slots hold, and in the end nothing is left.
func TestEveryLaneGetsItsTurns(t *testing.T) {
	random, now, q := testmain.NewRand(), time.Unix(0, 0), newQueue()
	for id := range int64(5000) {
		q.add(q.openTopic([]string{"a", "b"}[id%2]), random.Int64N(400), id)
	}
	var sending []*lane
	for turn := 0; len(q.topics) > 0; turn++ {
		now = now.Add(time.Second)
		for _, l := range q.pickLanes(now) {
			if slices.Contains(sending, l) || l.topic.slots > slotsPerTopic ||
				l.topic.stuckSlots > maxStuckSlots {
				t.Fatalf("a lane got a slot of %d, %d", l.topic.slots, l.topic.stuckSlots)
			}
			sending = append(sending, l)
		}
		sending = slices.DeleteFunc(sending, func(l *lane) bool {
			switch random.IntN(3) {
			case 0:
				return false
			case 1:
				q.fail(l, random.IntN(2) == 0, now.Add(time.Duration(random.Int64N(9e9))),
					now.Add(2*time.Second))
			default:
				q.remove(l, l.ids[0])
				q.release(l)
			}
			return true
		})
		if turn%50 == 0 {
			q.endPauses()
		}
		if turn > 10_000 {
			t.Fatalf("a weight of %d is never sent", q.weight)
		}
	}
	if q.weight != 0 || q.sending != 0 || len(q.timers) != 0 {
		t.Errorf("left over: %+v", q)
	}
}

// Thousands of keys fail for good, in simulated time. A sound key among them gets its turn, also
// after one failure, and in the end the broker gets few attempts.
func TestFailingKeysCostLittle(t *testing.T) {
	c := Config{FirstPause: time.Second, LastPause: 30 * time.Second}
	q, began := newQueue(), time.Unix(0, 0)
	topic := q.openTopic("paid")
	for id := range int64(4000) {
		q.add(topic, id, id)
	}
	const middle, late = 2000, 5000
	attempts, lastMinute := map[int64][]time.Duration{}, 0
	for at := time.Duration(0); at < 10*time.Minute; at += 50 * time.Millisecond {
		if at == 5*time.Minute {
			q.add(topic, late, late)
		}
		now := began.Add(at)
		for _, l := range q.pickLanes(now) {
			r := result{row: row{attempts: len(attempts[l.hash])}, err: errors.New("down")}
			attempts[l.hash] = append(attempts[l.hash], at)
			q.fail(l, r.isStuck(), now.Add(c.retryDelay(r)), now.Add(c.slotCooldown(r, l.isStuck)))
			if at > 9*time.Minute {
				lastMinute++
			}
		}
	}
	if attempts[middle][0] > 10*time.Second || attempts[late][1] > 5*time.Minute+2*time.Second ||
		lastMinute > 600 {
		t.Errorf("attempts at %v and %v; %d in the last minute", attempts[middle], attempts[late],
			lastMinute)
	}
}
