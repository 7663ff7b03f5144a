package console

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// interval is what happened between two samples. NaN is a value that is not known.
type interval struct {
	from, to time.Time
	// committed and rolledBack are transactions a second, and causes divides the second by cause.
	committed, rolledBack float64
	causes                map[string]float64
	// p50 and p99 are of the time that a commit takes, in milliseconds.
	p50, p99 float64
	// slots has the percentage of prepared slots in use at the end, for each resource that was up
	// and has a limit.
	slots map[string]float64
}

// maxInterval is the longest interval that is drawn. In a longer one, the process was frozen.
const maxInterval = 3 * sampleInterval

// measureInterval compares two samples.
func measureInterval(then, now sample) interval {
	unknown := math.NaN()
	in := interval{from: then.at, to: now.at, committed: unknown, rolledBack: unknown,
		p50: unknown, p99: unknown}
	elapsed := now.at.Sub(then.at)
	if !hasLog(then) || !hasLog(now) || elapsed <= 0 || elapsed > maxInterval {
		return in
	}
	perSecond := func(rise float64) float64 { return max(0, rise) / elapsed.Seconds() }
	in.committed = perSecond(now.committed - then.committed)
	in.rolledBack = perSecond(now.rolledBack - then.rolledBack)
	in.causes = countCauses(now)
	before := countCauses(then)
	for cause, n := range in.causes {
		in.causes[cause] = perSecond(n - before[cause])
	}
	const commits = "gavel_commit_duration_seconds"
	in.p50 = 1000 * now.metrics.Quantile(then.metrics, commits, 0.5)
	in.p99 = 1000 * now.metrics.Quantile(then.metrics, commits, 0.99)
	in.slots = measureSlots(now)
	return in
}

// hasLog reports whether a sample was read, and is of a process with an open log: a standby does
// not know what the owner commits. gavel_log_owner cannot tell, because it is also 0 while the disk
// of the log hangs, when zero commits are a fact.
func hasLog(s sample) bool { return len(s.metrics.SumBy("gavel_log_room", "")) > 0 }

// causeReported stands for the failures that clients report.
const causeReported = "REPORTED"

func countCauses(s sample) map[string]float64 {
	causes := s.metrics.Where("outcome", txn.OutcomeRolledBack.String()).
		SumBy("gavel_transactions_total", "cause")
	causes[causeReported] = s.metrics.Sum("gavel_client_failures_total")
	return causes
}

func measureSlots(s sample) map[string]float64 {
	up := s.metrics.SumBy("gavel_resource_up", "resource")
	used := s.metrics.SumBy("gavel_resource_prepared", "resource")
	slots := map[string]float64{}
	for name, limit := range s.metrics.SumBy("gavel_resource_prepared_limit", "resource") {
		if up[name] == 1 && limit > 0 {
			slots[name] = min(100, 100*used[name]/limit)
		}
	}
	return slots
}

// maxLines is the number of line patterns in charts.css.
const maxLines = 5

// plotHistory draws the charts of the overview.
func plotHistory(all []interval, end time.Time) []chart {
	a := newTimeAxis(all, end)
	return []chart{
		a.plot("Commits", "per second", 1,
			a.collect("committed", func(in interval) float64 { return in.committed })),
		plotRollbacks(a),
		a.plot("Commit latency", "ms", 1,
			a.collect("median", func(in interval) float64 { return in.p50 }),
			a.collect("99th percentile", func(in interval) float64 { return in.p99 })),
		plotSlots(a),
	}
}

// plotRollbacks draws a line for each cause that occurred. Beyond maxLines, the rarest share one.
func plotRollbacks(a timeAxis) chart {
	var lines []series
	for _, cause := range a.keys(func(in interval) map[string]float64 { return in.causes }) {
		s := a.collect(describeCause(txn.Cause(cause)), func(in interval) float64 {
			if math.IsNaN(in.rolledBack) {
				return in.rolledBack
			}
			return in.causes[cause]
		})
		if s.peak() > 0 {
			lines = append(lines, s)
		}
	}
	if len(lines) > maxLines {
		lines = sortByPeak(lines)
		others := &lines[maxLines-1]
		others.name = "other causes"
		for _, s := range lines[maxLines:] {
			for i, v := range s.values {
				others.values[i] += v
			}
		}
		lines = lines[:maxLines]
	}
	if len(lines) == 0 {
		lines = append(lines,
			a.collect("rolled back", func(in interval) float64 { return in.rolledBack }))
	}
	c := a.plot("Rollbacks by cause", "per second", 1, lines...)
	isReported := func(in interval) bool { return in.causes[causeReported] > 0 }
	if slices.ContainsFunc(a.intervals, isReported) {
		c.Note = "An error after the first database is also drawn as a rollback by the client."
	}
	return c
}

// plotSlots draws a line for each resource, or for the fullest ones.
func plotSlots(a timeAxis) chart {
	var lines []series
	for _, name := range a.keys(func(in interval) map[string]float64 { return in.slots }) {
		lines = append(lines, a.collect(name, func(in interval) float64 {
			if used, ok := in.slots[name]; ok {
				return used
			}
			return math.NaN()
		}))
	}
	note := ""
	switch {
	case len(lines) > maxLines:
		note = fmt.Sprintf("The fullest %d of %d resources.", maxLines, len(lines))
		lines = sortByPeak(lines)[:maxLines]
	case len(lines) == 0 && len(a.intervals) > 0:
		note = "No resource has reported a limit in this time."
	}
	c := a.plot("Prepared slots in use", "% of the limit", 100, lines...)
	c.Note = cmp.Or(note, c.Note)
	return c
}

// keys returns the keys that a map has in any interval. They are sorted, so a line keeps its
// pattern from one refresh to the next.
func (a timeAxis) keys(of func(interval) map[string]float64) []string {
	all := map[string]float64{}
	for _, in := range a.intervals {
		maps.Copy(all, of(in))
	}
	return slices.Sorted(maps.Keys(all))
}

func sortByPeak(all []series) []series {
	slices.SortStableFunc(all, func(a, b series) int { return cmp.Compare(b.peak(), a.peak()) })
	return all
}
