package health

import (
	"fmt"
	"slices"
	"time"
)

// Traffic counts the outcomes of recent transactions. A [Meter] measures it.
type Traffic struct {
	// Seconds is the length of the measurement window.
	Seconds   float64 `json:"seconds"`
	Committed int     `json:"committed"`
	// Canceled counts the applications' own rollbacks. Failed counts other rollbacks and refusals.
	Canceled int `json:"canceled"`
	Failed   int `json:"failed"`
	// LocalCommits counts commits without the coordinator. Clients report them only after failures.
	LocalCommits int `json:"local_commits"`
	// Violations is the part of Canceled that has violated a constraint.
	Violations int `json:"violations"`
	// Explained is the part of Failed that belongs to another incident, which may have ended.
	Explained int `json:"-"`
	// Usual is the normal value of FailureRatio, if HasUsual is set.
	Usual    float64 `json:"usual_failure_ratio"`
	HasUsual bool    `json:"has_usual"`
	// SlowSyncs is how long the share of slow log syncs has stayed above 1 % per minute.
	SlowSyncs time.Duration `json:"-"`

	// isStillFailing is set if the last 5 to 10 seconds of the window are abnormal.
	isStillFailing bool
}

const (
	// minFailures is the smallest significant number of failures.
	minFailures = 20
	// minFailuresWithoutCommit is the number of failures that causes a warning if nothing commits.
	minFailuresWithoutCommit = 5
	// maxSlowSyncs is how long syncs may be slow. It matches the alert rule GavelFsyncSlow.
	maxSlowSyncs = 5 * time.Minute
)

func (t Traffic) commits() int { return t.Committed + t.LocalCommits }

// total counts all transactions. Canceled can be negative in a part of the window.
func (t Traffic) total() int { return t.commits() + max(0, t.Canceled) + t.Failed }

// FailureRatio returns the share of failures among the transactions that committed or failed, or 0
// without such transactions.
func (t Traffic) FailureRatio() float64 {
	return float64(t.Failed) / float64(max(1, t.commits()+t.Failed))
}

// Rates returns transactions per second. The console and all commands show these rates.
func (t Traffic) Rates() (committed, failed, canceled float64) {
	seconds := max(1, t.Seconds)
	return float64(t.Committed) / seconds, float64(t.Failed) / seconds,
		float64(t.Canceled) / seconds
}

// isAbnormal reports whether the failure ratio is far above the baseline. The limit is the larger
// of the baseline plus 20 points and three times the baseline, but at most halfway to 100 %. So
// baselines of 0, 10 and 60 % have limits of 20, 30 and 80 %.
//
// Without a baseline the limit is 90 %, or half of all transactions including own rollbacks.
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
	e.checkFailures()
}

// judgeFailures returns the state, and describes a state other than OK. Violations are normal
// unless nothing commits, as after a migration has added a wrong constraint.
//
// An open incident lasts while failures continue, even if older commits lower the window's ratio.
func (t Traffic) judgeFailures(isOpen bool) (State, string) {
	t.Failed = max(0, t.Failed-t.Explained)
	areMany := t.Failed >= minFailures
	areEnough := areMany || t.commits() == 0 && t.Failed >= minFailuresWithoutCommit
	if t.isAbnormal() && areEnough || isOpen && t.isStillFailing {
		what := fmt.Sprintf("%.0f %% of the last %d transactions failed", 100*t.FailureRatio(),
			t.commits()+t.Failed)
		if t.HasUsual {
			what += fmt.Sprintf(", against %.0f %% usually", 100*t.Usual)
		}
		if areMany && t.FailureRatio() >= 0.9 {
			return Critical, what
		}
		return Warning, what
	}
	if t.commits() == 0 && t.Violations >= minFailures {
		return Warning, fmt.Sprintf("Nothing commits, and %d transactions violated a constraint",
			t.Violations)
	}
	return OK, ""
}

func (e *evaluation) checkFailures() {
	t := e.Traffic
	state, what := t.judgeFailures(slices.ContainsFunc(e.previous, func(i Incident) bool {
		return i.Alert == TransactionsFailing
	}))
	if state == OK {
		return
	}
	cause := e.findCause(nil, NoOwner, DiskFull, ResourceDown)
	if cause == nil {
		cause = e.findCause(nil, PreparedSlots)
	}
	if cause != nil && cause.State == Critical {
		cause.addDetail("%s.", what)
		return
	}
	i := Incident{Alert: TransactionsFailing, State: state,
		Command: command("tx", "ls", "--finished")}
	i.addDetail("In %.0f s: %d committed, %d failed, %d rolled back by applications.", t.Seconds,
		t.commits(), t.Failed, t.Canceled)
	if len(e.Failures) > 0 {
		// The coordinator cannot list a transaction that has failed at its first database.
		i.Command = command("status", "--details")
		what += "; the main error is at " + mainFailure(e.Failures).String()
		i.addDetail("The application's log has the text of each error.")
	}
	e.addIncident(i, unknownAge, what, dataSafe)
}
