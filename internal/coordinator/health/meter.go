package health

import (
	"time"

	"github.com/gavel-tx/gavel/internal/base/threshold"
	"github.com/gavel-tx/gavel/txn"
)

const (
	bucketWidth = 5 * time.Second
	// A window has minBuckets, and grows up to maxBuckets until it has minSample transactions.
	minBuckets = 6
	maxBuckets = 60
	minSample  = 2 * minFailures
	// The window stops growing at minRecovered normal transactions, to exclude past failures.
	minRecovered = 5

	// period is the minimum duration of one sample for the baseline.
	period = time.Minute
	// The baseline needs minPeriods samples, and averages roughly the last maxPeriods.
	minPeriods = 5
	maxPeriods = 60
	// acceptAfter is the number of consecutive abnormal periods that reset the baseline.
	acceptAfter = 6 * 60

	slowSync = threshold.SlowSync
)

// Meter measures [Traffic], and maintains a baseline: the usual failure ratio.
//
// Only normal minutes update the baseline, so a persistent failure stays visible. But an
// application's failure rate may change permanently. So a higher ratio becomes the baseline after
// six hours of traffic, unless nothing commits.
//
// The zero value is ready to use. A Meter is not safe for concurrent use.
type Meter struct {
	start time.Time
	// buckets is a ring buffer. newest is the index of the latest bucket, counted from start.
	buckets [maxBuckets]bucket
	newest  int

	// current is the period that began at periodStart.
	current     Traffic
	periodStart time.Time
	// usual is the mean ratio of the normal periods. abnormal counts consecutive abnormal periods.
	usual            float64
	normal, abnormal int

	// syncs and slowSyncs are counted since syncsStart. slowMinutes counts slow minutes in a row.
	syncs, slowSyncs, slowMinutes int
	syncsStart                    time.Time
}

// AddOutcome counts a transaction that has ended.
func (m *Meter) AddOutcome(now time.Time, o txn.Outcome, cause txn.Cause) {
	switch {
	case o == txn.OutcomeCommitted:
		m.add(now, Traffic{Committed: 1})
	case cause == txn.CauseClient:
		m.add(now, Traffic{Canceled: 1})
	case cause == txn.CauseNoSlot: // AddRefusal has counted it.
	case o == txn.OutcomeRolledBack:
		m.add(now, Traffic{Failed: 1})
	}
}

// AddRefusal counts a rejected request as a failure. It ignores reasons that a correct client
// encounters in normal operation.
func (m *Meter) AddRefusal(now time.Time, reason txn.Reason) {
	switch reason {
	case txn.ReasonOverloaded, txn.ReasonPrepared, txn.ReasonNoResource, txn.ReasonOtherLog:
		m.add(now, Traffic{Failed: 1})
	case txn.ReasonNotReady, txn.ReasonLogFull:
		m.add(now, Traffic{Failed: 1, Explained: 1})
	}
}

// AddSync counts a sync of the log.
func (m *Meter) AddSync(now time.Time, took time.Duration) {
	m.advanceSyncs(now)
	m.syncs++
	if took > slowSync {
		m.slowSyncs++
	}
}

// Measure returns the traffic of the last 30 seconds. If the sample is too small, Measure extends
// the window up to five minutes.
func (m *Meter) Measure(now time.Time) Traffic {
	t, _ := m.measureWindow(now)
	return t
}

// measureWindow also returns the index of the window's first bucket.
func (m *Meter) measureWindow(now time.Time) (Traffic, int) {
	m.advanceBuckets(now)
	m.advanceSyncs(now)
	t := Traffic{Usual: m.usual, HasUsual: m.normal >= minPeriods,
		SlowSyncs: time.Duration(m.slowMinutes) * time.Minute}
	first := m.newest
	for n := m.newest; n >= 0 && n > m.newest-maxBuckets; n-- {
		isRecent, b := n > m.newest-minBuckets, m.buckets[n%maxBuckets].Traffic
		hasRecovered := t.total() >= minRecovered && !t.isAbnormal()
		if !isRecent && (t.total() >= minSample || hasRecovered) {
			break
		}
		if t.addCounts(b); isRecent || b != (Traffic{}) {
			first = n
		}
	}
	t.Seconds = max(now.Sub(m.start)-time.Duration(first)*bucketWidth, time.Second).Seconds()
	t.Canceled, t.Failed = max(0, t.Canceled), max(0, t.Failed)
	return t, first
}

func (t *Traffic) addCounts(more Traffic) {
	t.Committed += more.Committed
	t.Canceled += more.Canceled
	t.Failed += more.Failed
	t.LocalCommits += more.LocalCommits
	t.Violations += more.Violations
	t.Explained += more.Explained
}

func (m *Meter) add(now time.Time, one Traffic) {
	m.advanceBuckets(now)
	m.buckets[m.newest%maxBuckets].addCounts(one)
	m.current.addCounts(one)
}

// advanceBuckets clears expired buckets, and ends the period if it is complete.
func (m *Meter) advanceBuckets(now time.Time) {
	if m.start.IsZero() {
		m.start, m.periodStart = now, now
	}
	n := int(now.Sub(m.start) / bucketWidth)
	for m.newest = max(m.newest, n-maxBuckets); m.newest < n; {
		m.newest++
		m.buckets[m.newest%maxBuckets] = bucket{}
	}
	if now.Sub(m.periodStart) >= period && m.current.total() >= minSample {
		m.updateBaseline(m.current)
		m.current, m.periodStart = Traffic{}, now
	}
}

func (m *Meter) updateBaseline(t Traffic) {
	t.Usual, t.HasUsual = m.usual, m.normal >= minPeriods
	switch {
	case !t.isAbnormal():
		m.normal, m.abnormal = min(m.normal+1, maxPeriods), 0
		m.usual += (t.FailureRatio() - m.usual) / float64(m.normal)
	case t.commits() == 0:
		m.abnormal = 0
	case m.abnormal+1 < acceptAfter:
		m.abnormal++
	default:
		m.usual, m.normal, m.abnormal = t.FailureRatio(), minPeriods, 0
	}
}

func (m *Meter) advanceSyncs(now time.Time) {
	elapsed := now.Sub(m.syncsStart)
	if elapsed < time.Minute {
		return
	}
	if m.slowMinutes++; 100*m.slowSyncs <= m.syncs || elapsed >= 2*time.Minute {
		m.slowMinutes = 0
	}
	m.syncs, m.slowSyncs, m.syncsStart = 0, 0, now
}
