package health

import (
	"fmt"
	"time"
)

// Traffic counts the outcomes of recent transactions. A [Meter] measures it.
type Traffic struct {
	// Seconds is the length of the measurement window.
	Seconds   float64 `json:"seconds"`
	Committed int     `json:"committed"`
	// Canceled counts rollbacks requested by clients. Failed counts other rollbacks and refusals.
	Canceled int `json:"canceled"`
	Failed   int `json:"failed"`
	// Usual is the share of transactions that normally do not commit, if HasUsual is set.
	Usual    float64 `json:"usual_failure_ratio"`
	HasUsual bool    `json:"has_usual"`
	// SlowSyncs is how long the share of slow log syncs has stayed above 1 % per minute.
	SlowSyncs time.Duration `json:"-"`
}

const (
	// minFailures is the smallest significant number of failures.
	minFailures = 20
	// minFailuresWithoutCommit is the number of failures that causes a warning if nothing commits.
	minFailuresWithoutCommit = 5
	// maxSlowSyncs is how long syncs may be slow. It matches the alert rule GavelFsyncSlow.
	maxSlowSyncs = 5 * time.Minute
)

func (t Traffic) total() int { return t.Committed + t.Canceled + t.Failed }

// FailureRatio returns the share of transactions that did not commit, or 0 without traffic.
func (t Traffic) FailureRatio() float64 {
	return float64(t.Canceled+t.Failed) / float64(max(1, t.total()))
}

// isAbnormal reports whether the failure ratio is far above the baseline. The limit is the larger
// of the baseline plus 20 points and three times the baseline, but at most halfway to 100 %. So
// baselines of 0, 10 and 60 % have limits of 20, 30 and 80 %.
//
// Without a baseline the limit is 90 %, or 50 % excluding client rollbacks, which are common.
func (t Traffic) isAbnormal() bool {
	if !t.HasUsual {
		return t.FailureRatio() >= 0.9 || 2*t.Failed >= max(1, t.total())
	}
	return t.FailureRatio() >= min(max(t.Usual+0.2, 3*t.Usual), (1+t.Usual)/2)
}

func (e *evaluation) checkTraffic() {
	t := e.Traffic
	if t.SlowSyncs >= maxSlowSyncs && e.findCause(nil, NoOwner) == nil {
		e.addIncident(Incident{Alert: FsyncSlow, State: Warning,
			Command: e.databaseCommand("doctor")},
			t.SlowSyncs, fmt.Sprintf("Syncs of the log take more than %d ms",
				slowSync.Milliseconds()), dataSafe+", but each commit waits for one")
	}
	areMany := t.Canceled+t.Failed >= minFailures
	if !t.isAbnormal() || !areMany && (t.Committed > 0 || t.Failed < minFailuresWithoutCommit) {
		return
	}
	what := fmt.Sprintf("%.0f %% of the last %d transactions did not commit",
		100*t.FailureRatio(), t.total())
	if t.HasUsual {
		what += fmt.Sprintf(", against %.0f %% usually", 100*t.Usual)
	}
	cause := e.findCause(nil, NoOwner, DiskFull, ResourceDown)
	if cause == nil {
		cause = e.findCause(nil, PreparedSlots)
	}
	if cause != nil && cause.State == Critical {
		cause.addDetail("%s.", what)
		return
	}
	i := Incident{Alert: TransactionsFailing, State: Warning,
		Command: command("tx", "ls", "--finished")}
	if areMany && t.FailureRatio() >= 0.9 {
		i.State = Critical
	}
	i.addDetail("In %.0f s: %d committed, %d rolled back by their clients, %d rolled back for "+
		"another cause or refused.", t.Seconds, t.Committed, t.Canceled, t.Failed)
	if t.Canceled > t.Failed {
		i.addDetail("If a client rolls back after an error, the application's log has that error.")
	}
	e.addIncident(i, unknownAge, what, dataSafe+": those transactions have changed nothing")
}
