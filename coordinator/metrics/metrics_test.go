package metrics

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/txn"
)

type source struct{ err error }

func (s source) Resources(context.Context) ([]coordinator.ResourceStatus, error) {
	return []coordinator.ResourceStatus{{Name: "bank_a", Up: true, InDoubt: 3, Oldest: time.Minute,
		Foreign: 1, Unknown: 1, Used: 5, Limit: 100, Pending: 2}, {Name: "bank_b"}}, s.err
}

func (s source) Active(context.Context) (int, error)    { return 7, s.err }
func (s source) Heuristic(context.Context) (int, error) { return 4, s.err }
func (s source) Room() bool                             { return true }
func (s source) Keys(context.Context) (coordinator.KeyStatus, error) {
	return coordinator.KeyStatus{Retained: 8, Limit: 10}, s.err
}

func (s source) CountLocks(context.Context) (held, waiting int, err error) { return 3, 2, s.err }

// gather renders every sample as name{labels} = value; a histogram as its count.
func gather(t *testing.T, m *Metrics) map[string]float64 {
	t.Helper()
	r := prometheus.NewRegistry()
	r.MustRegister(m)
	families, err := r.Gather()
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]float64{}
	for _, f := range families {
		for _, s := range f.Metric {
			key := f.GetName()
			for _, l := range s.Label {
				key += " " + l.GetValue()
			}
			switch {
			case s.Counter != nil:
				got[key] = s.Counter.GetValue()
			case s.Histogram != nil:
				got[key] = float64(s.Histogram.GetSampleCount())
			default:
				got[key] = s.Gauge.GetValue()
			}
		}
	}
	return got
}

// TestMetrics: what is counted and what is asked for, under the names that dashboards know.
func TestMetrics(t *testing.T) {
	m := New()
	m.Watch(source{})
	m.TransactionDone(txn.OutcomeCommitted, "", time.Second)
	m.TransactionDone(txn.OutcomeCommitted, "", time.Second)
	m.TransactionDone(txn.OutcomeRolledBack, txn.CauseExpired, time.Second)
	m.Synced(time.Millisecond)
	m.Answered(time.Millisecond)
	m.Refused(txn.ReasonOverloaded)
	m.Called("bank_a", "COMMIT", time.Millisecond, nil)
	m.Called("bank_a", "COMMIT", time.Millisecond, errors.New("no answer"))
	m.Alarmed("bank_a", 'K')
	m.Alarmed("bank_b", 0)
	m.Contradicted("bank_b", txn.BranchHeuristicHazard)
	got := gather(t, m)
	for key, want := range map[string]float64{
		"gavel_transactions_total  COMMITTED":                      2,
		"gavel_transactions_total TRANSACTION_EXPIRED ROLLED_BACK": 1,
		"gavel_transaction_duration_seconds COMMITTED":             2,
		"gavel_log_fsync_duration_seconds":                         1,
		"gavel_alarms_total @K bank_a":                             1,
		"gavel_alarms_total HEURISTIC_HAZARD bank_b":               1,
		"gavel_transactions_active":                                7,
		"gavel_commit_duration_seconds":                            1,
		"gavel_refused_total OVERLOADED":                           1,
		"gavel_resource_call_duration_seconds COMMIT bank_a ok":    1,
		"gavel_resource_call_duration_seconds COMMIT bank_a error": 1,
		"gavel_heuristic_open":                                     4,
		"gavel_locks":                                              3,
		"gavel_lock_waiters":                                       2,
		"gavel_log_owner":                                          1,
		"gavel_in_doubt_branches bank_a":                           3,
		"gavel_in_doubt_oldest_age_seconds bank_a":                 60,
		"gavel_foreign_prepared bank_a":                            2,
		"gavel_pending_branches bank_a":                            2,
		"gavel_resource_up bank_a":                                 1,
		"gavel_resource_up bank_b":                                 0,
		"gavel_resource_prepared bank_a":                           5,
		"gavel_resource_prepared_limit bank_a":                     100,
		"gavel_log_room":                                           1,
		"gavel_idempotency_keys":                                   8,
		"gavel_idempotency_keys_limit":                             10,
	} {
		if v, ok := got[key]; !ok || v != want {
			t.Errorf("%s = %v (there: %v), want %v", key, v, ok, want)
		}
	}
}

// stalling is a source whose log's disk has owed a sync for some time.
type stalling struct {
	source
	owed time.Duration
}

func (s stalling) Unsynced(context.Context) (time.Duration, error) { return s.owed, s.err }

// TestHangingDisk: a coordinator whose disk hangs, or that does not answer, decides nothing.
func TestHangingDisk(t *testing.T) {
	for s, want := range map[stalling]float64{{owed: Stalled - 1}: 1, {owed: Stalled}: 0,
		{source: source{errors.New("silent")}}: 0} {
		m := New()
		m.Watch(s)
		if owner := gather(t, m)["gavel_log_owner"]; owner != want {
			t.Errorf("%+v: owner %v, want %v", s, owner, want)
		}
	}
}

// TestSilentCoordinator: one that does not answer shows only what was counted, and that it is not
// well. So does none.
func TestSilentCoordinator(t *testing.T) {
	m := New()
	m.Synced(time.Millisecond)
	got := gather(t, m)
	if owner, ok := got["gavel_log_owner"]; len(got) != 5 || !ok || owner != 0 ||
		got["gavel_health_state"] != 3 {
		t.Errorf("nobody to ask: %v", got)
	}
	m.Watch(source{err: errors.New("silent")})
	if got := gather(t, m); len(got) != 9 || got["gavel_health_state"] != 2 ||
		got["gavel_health_incident GavelNoOwner  critical"] != 1 {
		t.Errorf("nobody answers: %v", got)
	}
}

func TestSeriesOfFailuresAreBounded(t *testing.T) {
	m := New()
	for n := range 2000 {
		m.FailuresReported(txn.FailureReport{Failures: []txn.Failure{
			{Resource: "a", SQLState: fmt.Sprintf("X%04d", n%1000), Count: 1}}})
	}
	got := gather(t, m)
	if got["gavel_client_failures_total a X0000"] != 2 ||
		got["gavel_client_failures_total a other"] != 2*(1000-maxFailureSeries) {
		t.Error(got)
	}
}
