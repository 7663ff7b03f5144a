package console

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gavel-tx/gavel/coordinator/metrics"
	"github.com/gavel-tx/gavel/internal/coordinator/health"
	"github.com/gavel-tx/gavel/txn"
)

// TestPace: rates are those of the verdict, and samples are kept for half an hour.
func TestPace(t *testing.T) {
	m, now := metrics.New(), time.Unix(1e9, 0)
	from := prometheus.NewRegistry()
	from.MustRegister(m)
	h := &metricHistory{gatherer: from, now: func() time.Time { return now }}
	h.addSample(h.takeSample())
	p := h.computeThroughput(h.takeSample(), health.Report{})
	if p.Committed != "0" || p.P99 != "–" {
		t.Errorf("before the first transaction: %+v", p)
	}
	for range 2 * maxSamples {
		now = now.Add(sampleInterval)
		for range 50 {
			m.TransactionDone(txn.OutcomeCommitted, "", time.Millisecond)
			m.Answered(3 * time.Millisecond)
		}
		m.TransactionDone(txn.OutcomeRolledBack, txn.CauseVotedNo, time.Millisecond)
		h.addSample(h.takeSample())
	}
	p = h.computeThroughput(h.takeSample(),
		health.Report{Traffic: health.Traffic{Seconds: 60, Committed: 300, Failed: 6}})
	if p.Committed != "5.0" || p.Failed != "0.1" || p.Over != "1 min 00 s" ||
		p.P50 != "3.0 ms" {
		t.Errorf("%+v", p)
	}
	if n := len(h.samples); n != maxSamples {
		t.Errorf("%d samples", n)
	}
	if h.samples[0].metrics != nil {
		t.Error("old metrics are kept")
	}
}
