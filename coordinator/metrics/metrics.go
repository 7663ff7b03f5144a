// Package metrics exports a coordinator's metrics to Prometheus. Events update counters and
// histograms, and each scrape reads the current state. Label cardinality is bounded: labels hold
// outcomes, causes, SQLSTATEs, resource names and topic names, but never transaction ids.
//
// The package also gathers the facts for package health: see [Metrics.Health].
package metrics

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/coordinator/health"
	"github.com/gavel-tx/gavel/txn"
)

// Metrics is a coordinator.Observer and a prometheus.Collector. It is safe for concurrent use.
type Metrics struct {
	transactions *prometheus.CounterVec
	duration     *prometheus.HistogramVec
	commits      *prometheus.HistogramVec
	refused      *prometheus.CounterVec
	calls        *prometheus.HistogramVec
	fsync        *prometheus.HistogramVec
	alarms       *prometheus.CounterVec
	groups       prometheus.Histogram
	failures     *failureCounter

	owner, active, heuristic, inDoubt, oldest, foreign, pending, up, used, limit, room, keys,
	maxKeys, locks, lockWaiters, otherLogs, loss *prometheus.Desc

	verdict verdictDescs

	source atomic.Pointer[Source]
	health *healthState
}

// Source supplies the current state for a scrape. [coordinator.Coordinator] implements it.
type Source interface {
	Resources(context.Context) ([]coordinator.ResourceStatus, error)
	Active(context.Context) (int, error)
	Room() bool
}

// keySource is a Source that also knows how many idempotency keys are retained.
type keySource interface {
	Keys(context.Context) (coordinator.KeyStatus, error)
}

// lockSource is a Source that also has named locks.
type lockSource interface {
	CountLocks(context.Context) (held, waiting int, err error)
}

// heuristicSource is a Source that also counts open heuristic transactions.
type heuristicSource interface {
	Heuristic(context.Context) (int, error)
}

// syncSource is a Source that also reports how long a log sync has been pending.
type syncSource interface {
	Unsynced(context.Context) (time.Duration, error)
}

const scrapeTimeout = time.Second

// Stalled is how long a log sync may be pending before the coordinator counts as unable to decide.
const Stalled = 5 * time.Second

// New creates the metrics. Call [Metrics.Watch] to export a coordinator's current state.
func New() *Metrics {
	m := &Metrics{
		transactions: newCounter("transactions_total",
			"Transactions that ended, by outcome and by cause of a rollback.", "outcome", "cause"),
		duration: newHistogram("transaction_duration_seconds",
			"Seconds from Begin to the end of the last branch.", 0.0005, "outcome"),
		commits: newHistogram("commit_duration_seconds",
			"Seconds from a client's request to commit "+
				"to its outcome, without the client's own work.", 0.0005),
		refused: newCounter("refused_total",
			"Requests to begin or commit that were refused, by reason.", "reason"),
		calls: newHistogram("resource_call_duration_seconds", "Seconds for one call to the "+
			"resource, for one branch or many; the result is ok or error.", 0.0005,
			"resource", "operation", "result"),
		fsync: newHistogram("log_fsync_duration_seconds", "Seconds for one sync of the log; "+
			"transactions that commit together share one.", 0.00005),
		alarms: newCounter("alarms_total", "Branches that need manual action, by label of the "+
			"recovery table or by heuristic outcome.", "resource", "label"),
		groups: prometheus.NewHistogram(prometheus.HistogramOpts{Name: "gavel_group_size",
			Help:    "Members of a group that has committed as one transaction.",
			Buckets: prometheus.ExponentialBuckets(1, 2, 11)}),
		owner: desc("log_owner", "1 if this process decides transactions, 0 if it is a "+
			"standby, or if its log's disk hangs."),
		active: desc("transactions_active",
			"Transactions that are undecided, or decided with branches still to be finished."),
		heuristic: desc("heuristic_open",
			"Heuristic transactions that no operator has closed yet."),
		inDoubt: desc("in_doubt_branches",
			"Prepared branches of this coordinator's log at the resource.", "resource"),
		oldest: desc("in_doubt_oldest_age_seconds",
			"Seconds since the oldest prepared branch of this log was prepared.", "resource"),
		foreign: desc("foreign_prepared",
			"Prepared transactions at the resource that do not belong to this log.", "resource"),
		otherLogs: desc("resource_other_logs",
			"Other logs that have a session or a prepared branch at the resource.", "resource"),
		loss: desc("resource_loss", "1 if a failover of the resource has lost committed "+
			"transactions, or may have, until an operator acknowledges it, else 0.", "resource"),
		pending: desc("pending_branches",
			"Decided branches that the resource has still to commit or roll back.", "resource"),
		up: desc("resource_up", "1 if the resource's prepared branches were listed and it is "+
			"still available, else 0.", "resource"),
		used: desc("resource_prepared",
			"Prepared transactions on the resource's server, in all of its databases.", "resource"),
		limit: desc("resource_prepared_limit", "Prepared transactions that the resource's server "+
			"allows; 0 means no limit, or a delegate without slots.", "resource"),
		room: desc("log_room", "1 if the log's disk has room for new transactions, else 0."),
		keys: desc("idempotency_keys", "Idempotency keys that the log retains."),
		maxKeys: desc("idempotency_keys_limit", "Idempotency keys that the log can retain; "+
			"beyond it, transactions with a key are refused."),
		locks:       desc("locks", "Named locks that are held."),
		lockWaiters: desc("lock_waiters", "Calls that wait for a named lock."),
		verdict:     newVerdictDescs(),
		failures:    newFailureCounter(),
		health:      &healthState{},
	}
	// Export these histograms from the start, like all other metrics without labels.
	m.commits.WithLabelValues()
	m.fsync.WithLabelValues()
	return m
}

func desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("gavel_"+name, help, labels, nil)
}

func newCounter(name, help string, labels ...string) *prometheus.CounterVec {
	return prometheus.NewCounterVec(prometheus.CounterOpts{Name: "gavel_" + name, Help: help},
		labels)
}

// newHistogram returns a histogram with 18 buckets. Their bounds double, from shortest seconds.
func newHistogram(name, help string, shortest float64, labels ...string) *prometheus.HistogramVec {
	return prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "gavel_" + name, Help: help,
		Buckets: prometheus.ExponentialBuckets(shortest, 2, 18)}, labels)
}

// Watch sets the coordinator that scrapes query. With nil, scrapes omit the coordinator's state.
func (m *Metrics) Watch(s Source) { m.source.Store(&s) }

// TransactionDone counts an outcome.
func (m *Metrics) TransactionDone(o txn.Outcome, cause txn.Cause, age time.Duration) {
	m.countOutcome(o, cause)
	m.duration.WithLabelValues(o.String()).Observe(age.Seconds())
}

// TransactionTraced counts an outcome, with an exemplar.
func (m *Metrics) TransactionTraced(
	o txn.Outcome, cause txn.Cause, age time.Duration, t txn.Trace,
) {
	m.countOutcome(o, cause)
	observeWithExemplar(m.duration.WithLabelValues(o.String()), age, t)
}

func (m *Metrics) countOutcome(o txn.Outcome, cause txn.Cause) {
	m.transactions.WithLabelValues(o.String(), string(cause)).Inc()
	m.health.useMeter(func(meter *health.Meter, now time.Time) { meter.AddOutcome(now, o, cause) })
}

func observeWithExemplar(h prometheus.Observer, d time.Duration, t txn.Trace) {
	h.(prometheus.ExemplarObserver).ObserveWithExemplar(d.Seconds(),
		prometheus.Labels{"trace_id": t.TraceID()})
}

// Answered observes how long the caller of a commit waited.
func (m *Metrics) Answered(d time.Duration) { m.commits.WithLabelValues().Observe(d.Seconds()) }

// AnsweredTraced is [Metrics.Answered] with an exemplar.
func (m *Metrics) AnsweredTraced(d time.Duration, t txn.Trace) {
	observeWithExemplar(m.commits.WithLabelValues(), d, t)
}

// GroupCommitted observes how many members a committed group had.
func (m *Metrics) GroupCommitted(size uint32) { m.groups.Observe(float64(size)) }

// Refused counts a refused request.
func (m *Metrics) Refused(reason txn.Reason) { m.refused.WithLabelValues(string(reason)).Inc() }

// TransactionRefused is called after [Metrics.Refused], except for lock requests. [Metrics.Health]
// counts the refusal as a failed transaction.
func (m *Metrics) TransactionRefused(reason txn.Reason) {
	m.health.useMeter(func(meter *health.Meter, now time.Time) { meter.AddRefusal(now, reason) })
}

// Called observes a call to a resource.
func (m *Metrics) Called(resource, operation string, d time.Duration, err error) {
	m.calls.WithLabelValues(resource, operation, resultOf(err)).Observe(d.Seconds())
}

// CalledTraced is [Metrics.Called] with an exemplar.
func (m *Metrics) CalledTraced(
	resource, operation string, d time.Duration, err error, t txn.Trace,
) {
	observeWithExemplar(m.calls.WithLabelValues(resource, operation, resultOf(err)), d, t)
}

func resultOf(err error) string {
	if err != nil {
		return "error"
	}
	return "ok"
}

// Synced observes one sync of the log.
func (m *Metrics) Synced(d time.Duration) {
	m.fsync.WithLabelValues().Observe(d.Seconds())
	m.health.useMeter(func(meter *health.Meter, now time.Time) { meter.AddSync(now, d) })
}

// Alarmed counts an alarm.
func (m *Metrics) Alarmed(resource string, l protocol.Label) {
	label := ""
	if l != 0 {
		label = l.String()
	}
	m.alarms.WithLabelValues(resource, label).Inc()
}

// Contradicted counts an alarm whose label is the state of the branch: HEURISTIC_COMMIT,
// HEURISTIC_ROLLBACK or HEURISTIC_HAZARD.
func (m *Metrics) Contradicted(resource string, how txn.BranchState) {
	m.alarms.WithLabelValues(resource, how.String()).Inc()
}

// eventCollectors returns the metrics that events update.
func (m *Metrics) eventCollectors() []prometheus.Collector {
	return []prometheus.Collector{m.transactions, m.duration, m.commits, m.refused, m.calls,
		m.groups, m.fsync, m.alarms, m.failures}
}

// Describe sends the description of every metric that Collect may send.
func (m *Metrics) Describe(ch chan<- *prometheus.Desc) {
	for _, c := range m.eventCollectors() {
		c.Describe(ch)
	}
	for _, d := range []*prometheus.Desc{m.owner, m.active, m.heuristic, m.inDoubt, m.oldest,
		m.otherLogs, m.loss,
		m.foreign, m.pending, m.up, m.used, m.limit, m.room, m.keys, m.maxKeys, m.locks,
		m.lockWaiters} {
		ch <- d
	}
	m.verdict.describe(ch)
}

// Collect sends the event metrics, the health report and the coordinator's current state. It omits
// the state if the coordinator does not respond within a second.
func (m *Metrics) Collect(ch chan<- prometheus.Metric) {
	for _, c := range m.eventCollectors() {
		c.Collect(ch)
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { m.verdict.collect(m.Health(), ch) })
	source := m.source.Load()
	if source == nil || *source == nil {
		ch <- prometheus.MustNewConstMetric(m.owner, prometheus.GaugeValue, 0)
		return
	}
	m.collectGauges(*source, ch)
}

// collectGauges sends the coordinator's current state.
func (m *Metrics) collectGauges(source Source, ch chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), scrapeTimeout)
	defer cancel()
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	gauge(m.owner, boolToFloat(canDecide(ctx, source)))
	gauge(m.room, boolToFloat(source.Room()))
	if n, err := source.Active(ctx); err == nil {
		gauge(m.active, float64(n))
	}
	if s, ok := source.(heuristicSource); ok {
		if n, err := s.Heuristic(ctx); err == nil {
			gauge(m.heuristic, float64(n))
		}
	}
	if s, ok := source.(keySource); ok {
		if k, err := s.Keys(ctx); err == nil {
			gauge(m.keys, float64(k.Retained))
			gauge(m.maxKeys, float64(k.Limit))
		}
	}
	if s, ok := source.(lockSource); ok {
		if held, waiting, err := s.CountLocks(ctx); err == nil {
			gauge(m.locks, float64(held))
			gauge(m.lockWaiters, float64(waiting))
		}
	}
	resources, err := source.Resources(ctx)
	if err != nil {
		return
	}
	for _, r := range resources {
		gauge(m.inDoubt, float64(r.InDoubt), r.Name)
		gauge(m.oldest, r.Oldest.Seconds(), r.Name)
		gauge(m.foreign, float64(r.Foreign+r.Unknown), r.Name)
		gauge(m.otherLogs, float64(len(r.OtherLogs)), r.Name)
		gauge(m.loss, boolToFloat(r.Loss != ""), r.Name)
		gauge(m.pending, float64(r.Pending), r.Name)
		gauge(m.up, boolToFloat(r.Up), r.Name)
		gauge(m.used, float64(r.Used), r.Name)
		gauge(m.limit, float64(r.Limit), r.Name)
	}
}

// canDecide reports whether the coordinator responds and its log's disk has not stalled.
func canDecide(ctx context.Context, source Source) bool {
	s, ok := source.(syncSource)
	if !ok {
		return true
	}
	unsynced, err := s.Unsynced(ctx)
	return err == nil && unsynced < Stalled
}

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
