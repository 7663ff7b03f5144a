package protocol

import (
	"container/heap"
	"fmt"

	"github.com/gavel-tx/gavel/coordinator/protocol/internal/locktable"
	"github.com/gavel-tx/gavel/coordinator/protocol/internal/readtracker"
	"github.com/gavel-tx/gavel/txn"
)

// timerHeap orders the transaction timers. An entry is a hint; the transaction has the deadlines.
type timerHeap []timerEntry

type timerEntry struct {
	at Instant
	id txn.ID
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

// armTimer schedules a timer for the earliest deadline of t.
func (m *Machine) armTimer(t *transaction) {
	next := Instant(0)
	soonest := func(at Instant) {
		if at != 0 && (next == 0 || at < next) {
			next = at
		}
	}
	if t.isUndecided() {
		soonest(t.deadline)
	}
	if t.state == txn.StatePreparing {
		soonest(t.voteDeadline)
		soonest(t.retryVotesAt)
	}
	if t.state == txn.StateCommitting || t.awaitsResourceDecision() {
		for _, w := range t.waiters {
			soonest(w.deadline)
		}
	}
	if next == 0 || t.timer != 0 && t.timer <= next {
		return
	}
	t.timer = next
	heap.Push(&m.timers, timerEntry{next, t.id})
	if len(m.timers) > 2*len(m.live)+1024 {
		m.compactTimers()
	}
}

// compactTimers drops stale entries, so the long deadline of an ended transaction costs no memory.
func (m *Machine) compactTimers() {
	keep := m.timers[:0]
	for _, e := range m.timers {
		if t := m.live[e.id]; t != nil && t.timer == e.at {
			keep = append(keep, e)
		}
	}
	m.timers = keep
	heap.Init(&m.timers)
}

// NextTimer returns the time at which the next Tick is needed, or zero.
func (m *Machine) NextTimer() Instant {
	next := Instant(m.reads.NextTimer())
	if len(m.timers) > 0 && (next == 0 || m.timers[0].at < next) {
		next = m.timers[0].at
	}
	if at := Instant(m.locks.NextTimer()); at != 0 && (next == 0 || at < next) {
		next = at
	}
	return next
}

func (m *Machine) tick(now Instant) {
	if now < m.now {
		panic("protocol: the clock went backwards")
	}
	m.now = now
	m.locks.SetClock(locktable.Instant(now))
	for len(m.timers) > 0 && m.timers[0].at <= now {
		e := heap.Pop(&m.timers).(timerEntry)
		if t := m.live[e.id]; t != nil && t.timer == e.at {
			t.timer = 0
			m.handleTimeouts(t)
			m.armTimer(t)
		}
	}
	m.reads.Tick(readtracker.Instant(now))
	m.locks.Expire()
	m.flushLocks()
	m.applyRetention()
}

// handleTimeouts handles the expired deadlines of t. A decision in progress has no deadline.
func (m *Machine) handleTimeouts(t *transaction) {
	switch {
	case t.isUndecided() && t.isExpired(m.now):
		m.abortExpired(t)
	case t.state == txn.StatePreparing && t.voteDeadline != 0 && m.now >= t.voteDeadline:
		b := t.firstUnvotedBranch()
		m.abortForResource(t, m.resources[b.rm-1], txn.CausePrepareLimit, "%s",
			withDetail("no vote in time", b.lastErr))
	case t.state == txn.StatePreparing && t.retryVotesAt != 0 && m.now >= t.retryVotesAt:
		m.sendPrepares(t)
	case t.state == txn.StateCommitting || t.awaitsResourceDecision():
		m.replyToWaiters(t)
	}
}

func (t *transaction) isExpired(now Instant) bool { return now >= t.deadline }

// abortExpired rolls back a transaction that was not decided in time. The reason names the limit
// and its settings, because the application's error shows nothing else.
func (m *Machine) abortExpired(t *transaction) {
	why := abortReason{cause: txn.CauseExpired, reason: fmt.Sprintf(
		"undecided after %v, its timeout (set by client.Timeout in the SDK or timeout in the "+
			"API, else by --timeout of the coordinator; at most --max-timeout, %v)",
		txn.Nanoseconds(int64(t.deadline-t.begun)),
		txn.Nanoseconds(int64(m.cfg.MaxTimeout)))}
	if b := t.firstUnvotedBranch(); b != nil && t.state == txn.StatePreparing {
		why.resource = m.resources[b.rm-1].Name
		why.reason = "no vote of " + why.resource + " in time: " + why.reason
	}
	if m.seemsUnused(t) && !t.wasListed {
		m.expireUnused(t, why)
		return
	}
	m.abort(t, why)
}

// applyRetention expires outcomes that are older than the retention, measured in uptime since
// Begin. It keeps an outcome while a branch might still appear at a resource, because a missing
// record means abort only for known sequences.
func (m *Machine) applyRetention() {
	if m.now < m.nextRetentionAt {
		return
	}
	m.nextRetentionAt = m.now + second
	up := m.appendUptimeMark()
	low := m.state.Low
	for len(m.marks) > 0 && up-m.marks[0].Uptime >= m.cfg.Retention {
		low = max(low, m.marks[0].Next)
		m.marks = m.marks[1:]
	}
	m.forgetBelow = max(m.forgetBelow, low)
	low = min(m.forgetBelow, m.nextSeq)
	// An unconfigured resource may have been omitted by mistake, or by gavel recover. Ignore the
	// resource only after this epoch has run for the whole retention period.
	retired := m.now-m.started >= m.cfg.Retention
	for _, r := range m.resources {
		if !r.unconfigured || !retired {
			low = min(low, r.cleanBelow)
		}
	}
	if low > m.state.Low && m.pendingHigh == 0 {
		low = min(low, m.oldestLiveSeq())
		if low > m.state.Low {
			// END precedes RANGE: a snapshot between the two records must hold no open commit below
			// Low, unless the commit has a KEPT record.
			m.appendEnds()
			m.appendKeptBelow(low)
			m.append(RangeRecord{Low: low, High: max(m.state.High, m.nextSeq)}, false)
			m.pendingHigh, m.pendingLow = max(m.state.High, m.nextSeq), low
		}
	}
}

// markEvery is the minimum time between two MarkRecords.
const markEvery = 60 * second

// appendUptimeMark returns the total uptime of the log, and periodically records it with the next
// sequence. Without marks, a coordinator that restarts daily would never expire an outcome. The
// record is lazy: losing it can only lengthen the retention.
func (m *Machine) appendUptimeMark() Instant {
	up := m.uptime + m.now - m.started
	n := len(m.marks)
	if n == 0 || up-m.marks[n-1].Uptime >= min(markEvery, m.cfg.Retention/64) {
		r := MarkRecord{Uptime: up, Next: m.nextSeq}
		m.marks = append(m.marks, r)
		m.append(r, false)
	}
	return up
}

// oldestLiveSeq returns the lowest sequence in memory, or the next unissued sequence. It ignores
// transactions that only wait for an operator.
func (m *Machine) oldestLiveSeq() txn.Seq {
	low := m.nextSeq
	for id, t := range m.live {
		if id.Log() == m.state.Log && !t.awaitsOnlyOperator() {
			low = min(low, id.Seq())
		}
	}
	return low
}
