package top

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/scrape"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/coordinator/health"
)

// view is one measurement. Times are seconds, and null where nothing was measured. The JSON is part
// of the contract.
type view struct {
	Address    string        `json:"address"`
	Measured   float64       `json:"measured_seconds"`
	Committed  float64       `json:"committed_per_second"`
	RolledBack float64       `json:"rolled_back_per_second"`
	Refused    float64       `json:"refused_per_second"`
	Running    float64       `json:"running"`
	Heuristic  float64       `json:"heuristic"`
	P50        seconds       `json:"commit_p50_seconds"`
	P99        seconds       `json:"commit_p99_seconds"`
	Sync       seconds       `json:"log_sync_p99_seconds"`
	Resources  []resource    `json:"resources"`
	Oldest     []transaction `json:"oldest"`
	Health     health.Report `json:"health"`
}

type resource struct {
	Name     string  `json:"name"`
	Up       bool    `json:"up"`
	Prepared float64 `json:"prepared"`
	Limit    float64 `json:"prepared_limit"`
	Oldest   seconds `json:"oldest_prepared_seconds"`
	Pending  float64 `json:"to_be_finished"`
	P99      seconds `json:"commit_p99_seconds"`
	// Problem is why it is down.
	Problem string `json:"problem,omitempty"`
}

type transaction struct {
	ID     string  `json:"transaction_id"`
	Label  string  `json:"label"`
	State  string  `json:"state"`
	Age    float64 `json:"age_seconds"`
	Reason string  `json:"reason"`
}

// seconds may be NaN: not measured.
type seconds float64

// MarshalJSON writes null for what was not measured.
func (s seconds) MarshalJSON() ([]byte, error) {
	if math.IsNaN(float64(s)) {
		return []byte("null"), nil
	}
	return strconv.AppendFloat(nil, float64(s), 'g', 4, 64), nil
}

// String rounds to three digits.
func (s seconds) String() string {
	if math.IsNaN(float64(s)) {
		return "-"
	}
	d := time.Duration(float64(s) * float64(time.Second))
	unit := time.Microsecond
	for unit*1000 < d {
		unit *= 10
	}
	return d.Round(unit).String()
}

// newView makes a view of two readings and the time between them.
func newView(before, after scrape.Metrics, elapsed time.Duration) view {
	rate := func(now, then scrape.Metrics, name string) float64 {
		return math.Round(10*now.Increase(then, name)/elapsed.Seconds()) / 10
	}
	ended := func(outcome string) float64 {
		return rate(after.Where("outcome", outcome), before.Where("outcome", outcome),
			"gavel_transactions_total")
	}
	const commits = "gavel_commit_duration_seconds"
	v := view{Measured: elapsed.Seconds(), Committed: ended("COMMITTED"),
		RolledBack: ended("ROLLED_BACK"), Refused: rate(after, before, "gavel_refused_total"),
		Running:   after.Sum("gavel_transactions_active"),
		Heuristic: after.Sum("gavel_heuristic_open"),
		P50:       seconds(after.Quantile(before, commits, 0.5)),
		P99:       seconds(after.Quantile(before, commits, 0.99)),
		Sync:      seconds(after.Quantile(before, "gavel_log_fsync_duration_seconds", 0.99)),
		Resources: []resource{}}
	for _, name := range slices.Sorted(maps.Keys(after.SumBy("gavel_resource_up", "resource"))) {
		now, then := after.Where("resource", name), before.Where("resource", name)
		r := resource{Name: name, Up: now.Sum("gavel_resource_up") == 1,
			Prepared: now.Sum("gavel_resource_prepared"),
			Limit:    now.Sum("gavel_resource_prepared_limit"),
			Pending:  now.Sum("gavel_pending_branches"), Oldest: seconds(math.NaN()),
			P99: seconds(now.Where("operation", "COMMIT").Quantile(
				then.Where("operation", "COMMIT"), "gavel_resource_call_duration_seconds", 0.99))}
		if now.Sum("gavel_in_doubt_branches") > 0 {
			r.Oldest = seconds(now.Sum("gavel_in_doubt_oldest_age_seconds"))
		}
		v.Resources = append(v.Resources, r)
	}
	return v
}

func (v *view) setHealth(report health.Report) {
	v.Health = report
	for i := range v.Resources {
		for _, r := range report.Resources {
			if r.Name == v.Resources[i].Name {
				v.Resources[i].Problem = r.Problem
			}
		}
	}
}

// write draws the view as text.
func (v *view) write(io ui.IO) {
	w := io.Out
	ui.WriteVerdict(io, v.Health, false)
	fmt.Fprintln(w)
	fmt.Fprintf(w, "%s   running %v   heuristic %v\n", v.Address, v.Running, v.Heuristic)
	if t := v.Health.Traffic; t.Seconds > 0 {
		fmt.Fprintf(w, "%-10s %s\n", fmt.Sprintf("last %.0f s", t.Seconds), ui.FormatRates(t))
	} else { // The verdict has not measured the traffic yet.
		fmt.Fprintf(w, "a second   committed %v   rolled back %v   refused %v\n", v.Committed,
			v.RolledBack, v.Refused)
	}
	fmt.Fprintf(w, "commit     p50 %v   p99 %v   sync of the log p99 %v\n\n", v.P50, v.P99, v.Sync)
	rows := make([][]string, len(v.Resources))
	for i, r := range v.Resources {
		state, slots := "up", fmt.Sprint(r.Prepared)
		if !r.Up {
			state = "DOWN"
		}
		if r.Limit > 0 {
			slots += fmt.Sprintf(" of %v", r.Limit)
		}
		rows[i] = []string{r.Name, state, slots, r.Oldest.String(), fmt.Sprint(r.Pending),
			r.P99.String()}
	}
	ui.WriteTable(w,
		[]string{"resource", "state", "prepared", "oldest", "to be finished", "commit p99"},
		rows)
	if len(v.Oldest) == 0 {
		return
	}
	fmt.Fprintln(w)
	rows = make([][]string, len(v.Oldest))
	for i, t := range v.Oldest {
		rows[i] = []string{t.ID, t.Label, t.State, seconds(t.Age).String(), t.Reason}
	}
	ui.WriteTable(w, []string{"oldest transactions", "name", "state", "age", "reason"}, rows)
}
