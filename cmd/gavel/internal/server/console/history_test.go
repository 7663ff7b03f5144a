package console

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/metrics"
	"github.com/gavel-tx/gavel/internal/coordinator/health"
	"github.com/gavel-tx/gavel/txn"
)

// recorder samples real metrics on a clock that the test moves.
type recorder struct {
	*metrics.Metrics
	history   *metricHistory
	now       time.Time
	resources []coordinator.ResourceStatus
}

func (r *recorder) Resources(context.Context) ([]coordinator.ResourceStatus, error) {
	return r.resources, nil
}
func (*recorder) Active(context.Context) (int, error) { return 0, nil }
func (*recorder) Room() bool                          { return true }

func newRecorder() *recorder {
	r := &recorder{Metrics: metrics.New(), now: time.Date(2026, 12, 24, 2, 47, 0, 0, time.UTC),
		resources: []coordinator.ResourceStatus{{Name: "bank_a", Up: true, Used: 5, Limit: 20},
			{Name: "maria", Up: true, Used: 3}}}
	r.Watch(r)
	registry := prometheus.NewRegistry()
	registry.MustRegister(r.Metrics)
	r.history = &metricHistory{gatherer: registry, now: func() time.Time { return r.now }}
	r.history.addSample(r.history.takeSample())
	return r
}

// run lets an interval pass, in which transactions commit and roll back.
func (r *recorder) run(d time.Duration, commits int, rollbacks ...txn.Cause) {
	for range commits {
		r.TransactionDone(txn.OutcomeCommitted, txn.CauseNone, time.Millisecond)
		r.Answered(3 * time.Millisecond)
	}
	for _, cause := range rollbacks {
		r.TransactionDone(txn.OutcomeRolledBack, cause, time.Millisecond)
	}
	r.now = r.now.Add(d)
	r.history.addSample(r.history.takeSample())
}

func (r *recorder) charts() []chart {
	return r.history.computeThroughput(r.history.takeSample(), health.Report{}).Charts
}

func legend(c chart) string {
	var all []string
	for _, l := range c.Lines {
		all = append(all, fmt.Sprintf("%s %s/%s", l.Name, l.Last, l.Peak))
	}
	return strings.Join(all, ", ")
}

func TestChartsShowValuesAndAxes(t *testing.T) {
	r := newRecorder()
	for _, c := range r.charts() {
		if len(c.Lines) > 0 || c.Note == "" {
			t.Errorf("before the first interval: %+v", c)
		}
	}
	r.run(sampleInterval, 50, txn.CauseNoSlot, txn.CauseNoSlot)
	r.run(sampleInterval, 30, txn.CauseExpired)
	all := r.charts()
	for i, want := range []string{"committed 3/5", "no free prepared slot 0/0.2, timed out 0.1/0.1",
		"median 3/3, 99th percentile 4/4", "bank_a 25/25"} {
		if got := legend(all[i]); got != want {
			t.Errorf("%s: %s, want %s", all[i].Title, got, want)
		}
	}
	const want = "[{0 6} {50 3} {100 0}] [{88.9 02:47} {55.6 02:46} {22.2 02:45}] " +
		"M88.9 16.7L94.4 16.7L100 50"
	if got := fmt.Sprint(all[0].Rows, all[0].Columns, " ", all[0].Lines[0].Path); got != want {
		t.Errorf("commits: %s, want %s", got, want)
	}
}

// TestUnknownValuesAreGaps: a line is interrupted where nothing is known, and only there.
func TestUnknownValuesAreGaps(t *testing.T) {
	for name, c := range map[string]struct {
		between func(*recorder)
		// pieces counts the parts of the first line of each chart.
		pieces []int
	}{
		"idle":   {func(r *recorder) { r.run(sampleInterval, 0) }, []int{1, 1, 2, 1}},
		"frozen": {func(r *recorder) { r.run(time.Minute, 0) }, []int{2, 2, 2, 2}},
		"standby": {func(r *recorder) {
			r.Watch(nil)
			r.run(sampleInterval, 0)
			r.Watch(r)
			r.run(sampleInterval, 0)
		}, []int{2, 2, 2, 2}},
		"resource down": {func(r *recorder) {
			r.resources[0].Up = false
			r.run(sampleInterval, 1)
			r.resources[0].Up = true
		}, []int{1, 1, 1, 2}},
	} {
		r := newRecorder()
		r.run(sampleInterval, 10, txn.CauseClient)
		c.between(r)
		r.run(sampleInterval, 10)
		var pieces []int
		for _, one := range r.charts() {
			pieces = append(pieces, strings.Count(one.Lines[0].Path, "M"))
		}
		if !slices.Equal(pieces, c.pieces) {
			t.Errorf("%s: lines have %v pieces, want %v", name, pieces, c.pieces)
		}
	}
}

func TestChartsHaveFewLines(t *testing.T) {
	r := newRecorder()
	r.resources = nil
	var causes []txn.Cause
	for i := range 7 {
		r.resources = append(r.resources, coordinator.ResourceStatus{Name: fmt.Sprint("db", i),
			Up: true, Used: i, Limit: 10})
		causes = append(causes, slices.Repeat([]txn.Cause{txn.Cause(fmt.Sprint("C", i))}, i+1)...)
	}
	r.run(sampleInterval, 0, causes...)
	all := r.charts()
	if got := legend(all[1]); !strings.HasSuffix(got, "c3 0.4/0.4, other causes 0.6/0.6") {
		t.Errorf("rollbacks: %s", got)
	}
	if got := all[3]; got.Lines[0].Name != "db6" || len(got.Lines) != maxLines ||
		got.Note != "The fullest 5 of 7 resources." {
		t.Errorf("slots: %+v", got)
	}
}

func TestAxisEndsAtARoundNumber(t *testing.T) {
	for v, want := range map[float64]float64{1: 1, 1.01: 2, 41: 60, 999: 1000, 8200: 10000} {
		if got := roundUp(v); math.Abs(got-want) > 1e-9 {
			t.Errorf("roundUp(%g) = %g, want %g", v, got, want)
		}
	}
}
