package metrics

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gavel-tx/gavel/internal/coordinator/health"
	"github.com/gavel-tx/gavel/txn"
)

// maxFailureSeries bounds the pairs of resource and SQLSTATE, because clients choose the SQLSTATE.
const maxFailureSeries = 256

// failureCounter counts the failures that clients report.
type failureCounter struct {
	*prometheus.CounterVec

	mu     sync.Mutex
	series map[[2]string]bool
}

func newFailureCounter() *failureCounter {
	return &failureCounter{series: map[[2]string]bool{}, CounterVec: newCounter(
		"client_failures_total", "Transactions that a database error has ended, as clients "+
			"report them; beyond 256 series, the sqlstate is other.", "resource", "sqlstate")}
}

func (c *failureCounter) add(f txn.Failure) {
	c.mu.Lock()
	defer c.mu.Unlock()
	labels := [2]string{f.Resource, f.SQLState}
	if len(c.series) < maxFailureSeries {
		c.series[labels] = true
	}
	if !c.series[labels] {
		labels[1] = "other"
	}
	c.WithLabelValues(labels[:]...).Add(float64(f.Count))
}

// FailuresReported counts the report of a client.
func (m *Metrics) FailuresReported(r txn.FailureReport) {
	for _, f := range r.Failures {
		m.failures.add(f)
	}
	m.health.useMeter(func(meter *health.Meter, now time.Time) { meter.AddReport(now, r) })
}

// TransactionRolledBack is called after the outcome was counted. [Metrics.Health] reports the
// resource and the SQLSTATE, unless isOwn marks a No vote that the application has asked for.
func (m *Metrics) TransactionRolledBack(r txn.Result, isOwn bool) {
	m.health.useMeter(func(meter *health.Meter, now time.Time) {
		meter.ExplainRollback(now, r, isOwn)
	})
}
