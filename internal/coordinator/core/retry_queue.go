package core

import (
	"container/heap"
	"container/list"
	"math/rand/v2"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// retryQueue holds the messages of one resource. It is pure: the clock is passed in, the randomness
// injected, and one resourceQueue drives it.
//
// Queued messages are spread over the free calls, so branches do not wait for each other. Batches
// form when there are more messages than calls. Each retried message has its own backoff. After a
// whole call fails, the resource counts as down, and one message at a time probes it. Lasting
// messages, which apply or obtain a decision, are always accepted, because the machine limits their
// number. A full queue rejects other messages, and the machine or a sweep resends them.
type retryQueue struct {
	rng     *rand.Rand
	limit   int
	ready   [protocol.Acts]list.List // one FIFO of *item per operation
	delayed delayHeap
	// items holds all items: ready, delayed and in flight.
	items map[itemKey]*item
	// failures counts consecutive failed calls. notBefore is the earliest time of the next probe.
	failures  int
	notBefore protocol.Instant
	probing   bool
	batches   int
}

type itemKey struct {
	act  protocol.Act
	name txn.Name
}

type item struct {
	msg      protocol.Message
	attempts int
	retryAt  protocol.Instant
	// readyElem is the item's element in ready, or nil if the item is delayed or in flight.
	readyElem *list.Element
	// heapPos is the 1-based index in delayed, or 0.
	heapPos int
	// withdrawn: the item is in flight and must not be retried.
	withdrawn bool
}

// delayHeap orders items by retry time.
type delayHeap []*item

func (d delayHeap) Len() int           { return len(d) }
func (d delayHeap) Less(i, j int) bool { return d[i].retryAt < d[j].retryAt }
func (d delayHeap) Swap(i, j int) {
	d[i], d[j] = d[j], d[i]
	d[i].heapPos, d[j].heapPos = i+1, j+1
}
func (d *delayHeap) Push(x any) {
	it := x.(*item)
	*d = append(*d, it)
	it.heapPos = len(*d)
}
func (d *delayHeap) Pop() any {
	old := *d
	it := old[len(old)-1]
	*d = old[:len(old)-1]
	it.heapPos = 0
	return it
}

const (
	minBackoff = protocol.Instant(10e6)
	maxBackoff = protocol.Instant(5e9)
)

func newRetryQueue(limit int, rng *rand.Rand) *retryQueue {
	return &retryQueue{rng: rng, limit: limit, items: map[itemKey]*item{}}
}

// add queues a message. It reports false if the queue is full and the message is not Lasting. A
// ROLLBACK replaces an unsent PREPARE of the same branch: the vote is no longer needed, and a late
// PREPARE would prepare a branch of an ended transaction.
func (q *retryQueue) add(m protocol.Message) bool {
	if m.Act == protocol.ActRollback {
		q.withdraw(itemKey{protocol.ActPrepare, m.Name})
	}
	key := itemKey{m.Act, m.Name}
	if m.Ordered {
		for act := range protocol.Act(protocol.Acts) {
			if act != m.Act {
				q.withdraw(itemKey{act, m.Name})
			}
		}
	}
	if it := q.items[key]; it != nil {
		it.withdrawn = false
		if it.msg.Deferred && q.removeDelayed(it) {
			it.msg.Deferred, it.retryAt = false, 0
			q.enqueue(it)
		}
		return true
	}
	if !m.Act.Lasting() && len(q.items) >= q.limit {
		return false
	}
	it := &item{msg: m}
	q.items[key] = it
	q.enqueue(it)
	return true
}

// deferInterval is the minimum delay of a deferred message, and the interval between their batches.
// Most clients have committed by then, so one query and one sync prove all of their commits.
const deferInterval = protocol.Instant(100e6)

// addDeferred queues a Deferred message for a later batch. Adding the message again ends the delay.
func (q *retryQueue) addDeferred(m protocol.Message, now protocol.Instant) {
	key := itemKey{m.Act, m.Name}
	if q.items[key] != nil {
		q.add(m)
		return
	}
	it := &item{msg: m, retryAt: (now/deferInterval + 2) * deferInterval}
	q.items[key] = it
	heap.Push(&q.delayed, it)
}

// enqueue makes an item ready.
func (q *retryQueue) enqueue(it *item) { it.readyElem = q.ready[it.msg.Act].PushBack(it) }

// dequeue takes an item out of ready.
func (q *retryQueue) dequeue(it *item) {
	q.ready[it.msg.Act].Remove(it.readyElem)
	it.readyElem = nil
}

// withdraw removes an item. An item in flight may still take effect, but is not retried.
func (q *retryQueue) withdraw(key itemKey) {
	it := q.items[key]
	switch {
	case it == nil:
	case it.readyElem != nil:
		q.dequeue(it)
		q.remove(it)
	case q.removeDelayed(it):
		q.remove(it)
	default:
		it.withdrawn = true
	}
}

// dropRollbacks removes and returns the ready rollbacks of branches that are not known to be
// prepared. It keeps the orders of operators, and the first rollback, which probes the resource.
func (q *retryQueue) dropRollbacks() (dropped []protocol.Message) {
	ready := &q.ready[protocol.ActRollback]
	for e := ready.Back(); e != ready.Front(); {
		it := e.Value.(*item)
		if e = e.Prev(); it.msg.Evidence.IsZero() && !it.msg.Ordered {
			q.dequeue(it)
			q.remove(it)
			dropped = append(dropped, it.msg)
		}
	}
	return dropped
}

// removeDelayed takes an item out of delayed, and reports whether it was there.
func (q *retryQueue) removeDelayed(it *item) bool {
	if it.heapPos == 0 {
		return false
	}
	heap.Remove(&q.delayed, it.heapPos-1)
	return true
}

// nextBatch returns a batch of one operation: the ready items divided by freeCalls. If no batch is
// ready, it returns the time to check again; zero means after the next add or response.
func (q *retryQueue) nextBatch(
	now protocol.Instant, freeCalls int,
) (batch []*item, at protocol.Instant) {
	if q.failures > 0 && q.probing {
		return nil, 0
	}
	if q.failures > 0 && now < q.notBefore {
		return nil, q.notBefore
	}
	for len(q.delayed) > 0 && q.delayed[0].retryAt <= now {
		q.enqueue(heap.Pop(&q.delayed).(*item))
	}
	q.batches++
	first := 0
	if q.batches%rotateEvery == 0 {
		first = q.batches / rotateEvery
	}
	for i := range actsByPriority {
		act := actsByPriority[(first+i)%len(actsByPriority)]
		size := min((q.ready[act].Len()+freeCalls-1)/freeCalls, participant.MaxBatch)
		if e := q.ready[act].Front(); e != nil && e.Value.(*item).msg.Deferred {
			size = participant.MaxBatch
		}
		if q.failures > 0 {
			size = 1
		}
		if batch := q.takeReady(act, size); len(batch) > 0 {
			q.probing = q.failures > 0
			return batch, 0
		}
	}
	if len(q.delayed) > 0 {
		return nil, q.delayed[0].retryAt
	}
	return nil, 0
}

// takeReady takes up to size ready items of one operation, oldest first. Deferred messages get
// separate batches, because their resource may have to wait for a client.
func (q *retryQueue) takeReady(act protocol.Act, size int) []*item {
	ready := &q.ready[act]
	batch := make([]*item, 0, min(size, ready.Len()))
	for len(batch) < cap(batch) {
		it := ready.Front().Value.(*item)
		if len(batch) > 0 && it.msg.Deferred != batch[0].msg.Deferred {
			break
		}
		q.dequeue(it)
		batch = append(batch, it)
	}
	return batch
}

// actsByPriority orders the operations. Decisions come first, because their transactions also hold
// locks at other resources.
var actsByPriority = [protocol.Acts]protocol.Act{
	protocol.ActCommit, protocol.ActOnePhase, protocol.ActDecide, protocol.ActInquire,
	protocol.ActPrepare, protocol.ActRollback,
}

// rotateEvery prevents starvation by a flood of decisions: every rotateEvery-th batch starts at a
// rotating offset in actsByPriority.
const rotateEvery = 4

// recordFailure handles a batch whose whole call failed. Lasting messages are retried indefinitely.
// Other messages are dropped, and may be added again.
func (q *retryQueue) recordFailure(batch []*item, now protocol.Instant) {
	q.probing = false
	if now >= q.notBefore {
		// Concurrent calls that fail within one backoff count as one failure.
		q.failures++
		q.notBefore = now + q.backoff(q.failures)
	}
	for _, it := range batch {
		if !it.msg.Act.Lasting() || it.withdrawn {
			q.remove(it)
			continue
		}
		it.attempts++
		it.retryAt = q.notBefore
		if it.attempts > q.failures {
			// The item has failed more often than the resource, so it uses its own backoff.
			it.retryAt = max(it.retryAt, now+q.backoff(it.attempts))
		}
		heap.Push(&q.delayed, it)
	}
}

// recordSuccess resets the resource's backoff.
func (q *retryQueue) recordSuccess() (wasDown bool) {
	wasDown = q.failures > 0
	q.failures, q.probing, q.notBefore = 0, false, 0
	return wasDown
}

// skipBackoff makes all delayed items ready. It allows another probe, because the running probe may
// hang on a dead connection.
func (q *retryQueue) skipBackoff(now protocol.Instant) {
	q.probing, q.notBefore = false, min(q.notBefore, now)
	for len(q.delayed) > 0 {
		it := heap.Pop(&q.delayed).(*item)
		it.retryAt = now
		q.enqueue(it)
	}
}

// retryLater schedules a retry of one item with backoff.
func (q *retryQueue) retryLater(it *item, now protocol.Instant) {
	it.attempts++
	it.retryAt = now + q.backoff(it.attempts)
	heap.Push(&q.delayed, it)
}

// timeUntilRetry returns the remaining backoff of a branch's message. It returns zero if the
// message is in flight or does not exist.
func (q *retryQueue) timeUntilRetry(name txn.Name, now protocol.Instant) protocol.Instant {
	for act := range protocol.Acts {
		if it := q.items[itemKey{protocol.Act(act), name}]; it != nil {
			return max(0, it.retryAt-now)
		}
	}
	return 0
}

// retryNow moves a branch's messages to the front, and skips all backoff.
func (q *retryQueue) retryNow(name txn.Name, now protocol.Instant) {
	for act := range protocol.Acts {
		it := q.items[itemKey{protocol.Act(act), name}]
		if it == nil {
			continue
		}
		if q.removeDelayed(it) {
			it.retryAt = now
			q.enqueue(it)
		}
		if it.readyElem != nil {
			q.ready[act].MoveToFront(it.readyElem)
		}
		q.notBefore = min(q.notBefore, now)
	}
}

func (q *retryQueue) remove(it *item) { delete(q.items, itemKey{it.msg.Act, it.msg.Name}) }

// backoff doubles from 10 ms to 5 s. Jitter in the upper half keeps queues from retrying together.
func (q *retryQueue) backoff(attempts int) protocol.Instant {
	d := maxBackoff
	if attempts < 10 {
		d = min(minBackoff<<attempts, maxBackoff)
	}
	return d/2 + protocol.Instant(q.rng.Int64N(int64(d/2)))
}
