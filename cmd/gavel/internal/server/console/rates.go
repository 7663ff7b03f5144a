package console

import (
	"math"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/scrape"
	"github.com/gavel-tx/gavel/internal/coordinator/health"
)

const (
	// sampleInterval is the time between two samples of the metrics.
	sampleInterval = 10 * time.Second
	// maxSamples is how many are kept: those of half an hour.
	maxSamples = 180
	// rateWindow is over how long latencies are shown.
	rateWindow = time.Minute
)

// sample is what the counters said at a moment.
type sample struct {
	at time.Time
	// committed and rolledBack count transactions.
	committed, rolledBack float64
	// metrics has the whole metrics, for as long as a window may begin here.
	metrics scrape.Metrics
	// interval is what happened since the previous sample. Only [metricHistory.addSample] sets it.
	interval interval
}

// metricHistory has the last samples of the metrics, oldest first.
type metricHistory struct {
	gatherer prometheus.Gatherer
	now      func() time.Time
	stop     chan struct{}
	wg       sync.WaitGroup

	mu      sync.Mutex
	samples []sample
}

// startSampling reads the metrics from time to time, until close.
func startSampling(gatherer prometheus.Gatherer, now func() time.Time) *metricHistory {
	h := &metricHistory{gatherer: gatherer, now: now, stop: make(chan struct{})}
	h.addSample(h.takeSample())
	h.wg.Go(func() {
		tick := time.NewTicker(sampleInterval)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				h.addSample(h.takeSample())
			case <-h.stop:
				return
			}
		}
	})
	return h
}

func (h *metricHistory) close() {
	close(h.stop)
	h.wg.Wait()
}

// takeSample returns what the counters say now. Metrics that cannot be read count as zero.
func (h *metricHistory) takeSample() sample {
	all, _ := scrape.Gather(h.gatherer)
	ended := all.SumBy("gavel_transactions_total", "outcome")
	return sample{at: h.now(), committed: ended["COMMITTED"], rolledBack: ended["ROLLED_BACK"],
		metrics: all}
}

func (h *metricHistory) addSample(r sample) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if n := len(h.samples); n > 0 {
		r.interval = measureInterval(h.samples[n-1], r)
	}
	if len(h.samples) == maxSamples {
		h.samples = append(h.samples[:0], h.samples[1:]...)
	}
	h.samples = append(h.samples, r)
	for i := range h.samples {
		if r.at.Sub(h.samples[i].at) > rateWindow+sampleInterval {
			h.samples[i].metrics = nil
		}
	}
}

// windowStart returns the sample with which the window that ends at a moment begins, and all that
// are kept.
func (h *metricHistory) windowStart(end time.Time) (sample, []sample) {
	h.mu.Lock()
	defer h.mu.Unlock()
	begin := h.samples[len(h.samples)-1]
	for _, r := range h.samples {
		if r.metrics != nil && end.Sub(r.at) <= rateWindow+sampleInterval/2 {
			begin = r
			break
		}
	}
	return begin, append([]sample(nil), h.samples...)
}

// throughput is what the coordinator does at the moment.
type throughput struct {
	Committed, Failed, Canceled string
	P50, P99, Sync              string
	// Over is the time over which the rates were measured.
	Over string
	// Running counts transactions.
	Running int
	Charts  []chart
}

// computeThroughput combines the rates of the verdict with the latencies of the last minute.
func (h *metricHistory) computeThroughput(now sample, r health.Report) throughput {
	then, all := h.windowStart(now.at)
	committed, failed, canceled := r.Traffic.Rates()
	const commits, syncs = "gavel_commit_duration_seconds", "gavel_log_fsync_duration_seconds"
	return throughput{Committed: formatRate(committed),
		Failed:   formatRate(failed),
		Canceled: formatRate(canceled),
		P50:      formatSeconds(now.metrics.Quantile(then.metrics, commits, 0.5)),
		P99:      formatSeconds(now.metrics.Quantile(then.metrics, commits, 0.99)),
		Sync:     formatSeconds(now.metrics.Quantile(then.metrics, syncs, 0.99)),
		Over:     formatDuration(time.Duration(math.Round(r.Traffic.Seconds)) * time.Second),
		Running:  r.Running,
		Charts:   plotHistory(intervalsOf(all), now.at)}
}

// intervalsOf returns what happened between samples.
func intervalsOf(all []sample) (intervals []interval) {
	for _, s := range all[1:] {
		intervals = append(intervals, s.interval)
	}
	return intervals
}
