package relay

import "slices"

// The queue's memory is counted in ids, of 8 bytes each.
const (
	// laneWeight is what a lane takes without its ids.
	laneWeight = 12
	// maxTopicWeight limits a topic. It is read again when half of that is free.
	maxTopicWeight = 1_000_000
	// maxQueueWeight limits all topics. Beyond it, each topic still gets minTopicWeight.
	maxQueueWeight = 8 * maxTopicWeight
	minTopicWeight = 2 * slotsPerTopic * (laneWeight + 1)
	// maxQueuedTopics limits the topics with waiting messages.
	maxQueuedTopics = 10_000
)

// lane is the messages of a topic that have one order. At any time it is in one place: in a list
// of its topic, in a timer, or being sent.
type lane struct {
	topic *topic
	hash  int64
	// ids ascend. With an id they have all earlier ones of the lane that are in the table.
	ids []int64
	// batch is how many messages are fetched at one time. It follows the broker's pace.
	batch int
	// isStuck: the lane's first message has failed often, or slowly.
	isStuck bool
}

// topic is the lanes of a topic, and their turns.
type topic struct {
	name  string
	lanes map[int64]*lane
	// count is the number of ids.
	count int
	// isPartial: the table may have messages that were skipped, so newer ones must not be added.
	isPartial bool

	// ready and stuck are the lanes that wait for a slot.
	ready, stuck []*lane
	// slots is how many are taken, and stuckSlots how many of them by stuck lanes.
	slots, stuckSlots int
	// bytes is the size of the messages that are being sent.
	bytes int
}

func (t *topic) weight() int { return t.count + laneWeight*len(t.lanes) }

// queue is the ids of the waiting messages, by topic and lane. It reads no clock or database.
type queue struct {
	topics map[string]*topic
	weight int
	// sending is the number of lanes that are being sent.
	sending int
	timers  timers
}

func newQueue() *queue { return &queue{topics: map[string]*topic{}} }

// openTopic returns a topic, or nil if it is new and there is no room for it.
func (q *queue) openTopic(name string) *topic {
	if q.topics[name] == nil && len(q.topics) < maxQueuedTopics {
		q.topics[name] = &topic{name: name, lanes: map[int64]*lane{}}
	}
	return q.topics[name]
}

// limitOf returns the weight that a topic may have.
func (q *queue) limitOf(t *topic) int {
	return max(minTopicWeight, min(maxTopicWeight, maxQueueWeight-q.weight+t.weight()))
}

// add notes a message unless it is known. The messages of one snapshot must come in the order of
// their ids. From the first one without room on, the topic is partial.
func (q *queue) add(t *topic, hash, id int64) {
	if t.isPartial = t.isPartial || t.weight() >= q.limitOf(t); t.isPartial {
		return
	}
	l := t.lanes[hash]
	if l == nil {
		l = &lane{topic: t, hash: hash, batch: firstBatch}
		t.lanes[hash], t.ready = l, append(t.ready, l)
		q.weight += laneWeight
	}
	if at, isKnown := slices.BinarySearch(l.ids, id); !isKnown {
		l.ids = slices.Insert(l.ids, at, id)
		t.count++
		q.weight++
	}
}

// remove forgets a message that no longer waits. It is near the start of its lane.
func (q *queue) remove(l *lane, id int64) {
	if at, isKnown := slices.BinarySearch(l.ids, id); isKnown {
		copy(l.ids[1:], l.ids[:at])
		l.ids = l.ids[1:]
		l.topic.count--
		q.weight--
	}
}
