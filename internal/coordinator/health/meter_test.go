package health

import (
	"testing"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// phase is a time with the same outcomes in each step, and whether it ends with an incident.
type phase struct {
	length, step                time.Duration
	committed, canceled, failed int
	isIncident                  bool
}

func (p phase) run(m *Meter, now time.Time) time.Time {
	for end := now.Add(p.length); now.Before(end); now = now.Add(p.step) {
		for range p.committed {
			m.AddOutcome(now, txn.OutcomeCommitted, txn.CauseNone)
		}
		for range p.canceled {
			m.AddOutcome(now, txn.OutcomeRolledBack, txn.CauseClient)
		}
		for range p.failed {
			m.AddRefusal(now, txn.ReasonPrepared)
		}
	}
	return now
}

func TestFailuresAreComparedWithTheUsual(t *testing.T) {
	t.Parallel()
	const s, m, h = time.Second, time.Minute, time.Hour
	for name, phases := range map[string][]phase{
		"nothing commits from the start": {{s, s, 0, 0, 41, true}, {24 * h, s, 0, 0, 1, true}},
		"half fails from the start":      {{10 * s, s, 10, 0, 10, true}},
		"a few failures are chance":      {{h, s, 9, 0, 0, false}, {4 * m, m, 0, 0, 1, false}},
		"one failure a minute, and no commit": {{h, s, 9, 0, 0, false},
			{h, 50 * s, 0, 0, 1, true}},
		"little traffic that fails":   {{4 * m, 10 * s, 0, 0, 1, true}},
		"rollbacks are the app's way": {{s, s, 20, 60, 0, false}, {h, s, 2, 6, 0, false}},
		"and then nothing commits":    {{h, s, 2, 6, 0, false}, {m, s, 0, 6, 2, true}},
		"a rise is noticed, and its end": {{h, s, 9, 0, 0, false}, {m, s, 7, 0, 3, true},
			{40 * s, s, 9, 0, 0, false}},
		"an end with little traffic": {{m, s, 0, 0, 41, true}, {m, 10 * s, 1, 0, 0, false}},
		"an end without traffic":     {{m, s, 0, 0, 9, true}, {6 * m, s, 0, 0, 0, false}},
		"a rise is usual after six hours": {{h, s, 9, 0, 0, false}, {5 * h, s, 1, 0, 1, true},
			{2 * h, s, 1, 0, 1, false}},
		"own rollbacks are no incident": {{h, s, 9, 0, 0, false}, {h, s, 0, 41, 0, false}},
		"nearly all always fail": {{5 * h, 5 * s, 1, 0, 19, true},
			{2 * h, 5 * s, 1, 0, 19, false}},
	} {
		var meter Meter
		f := healthyFacts()
		for n, p := range phases {
			f.Now = p.run(&meter, f.Now)
			f.Traffic = meter.Measure(f.Now)
			if got := Evaluate(f, Report{}); (got.State != OK) != p.isIncident {
				t.Errorf("%s, phase %d: %v with %+v", name, n, got.State, f.Traffic)
			}
		}
	}
}

func TestOnlyLastingSlowSyncsCount(t *testing.T) {
	t.Parallel()
	var m Meter
	now := healthyFacts().Now
	syncFor := func(length, took time.Duration) time.Duration {
		for end := now.Add(length); now.Before(end); now = now.Add(time.Second) {
			m.AddSync(now, took)
		}
		return m.Measure(now).SlowSyncs
	}
	if got := syncFor(5*time.Minute, time.Second); got != maxSlowSyncs {
		t.Errorf("after five slow minutes: %v", got)
	}
	if got := syncFor(time.Minute, slowSync); got != 0 {
		t.Errorf("after a quick one: %v", got)
	}
}

func TestRollbackForWantOfASlotCountsOnce(t *testing.T) {
	t.Parallel()
	var m Meter
	now := time.Unix(1e9, 0)
	m.AddRefusal(now, txn.ReasonPrepared)
	m.AddOutcome(now, txn.OutcomeRolledBack, txn.CauseNoSlot)
	if got := m.Measure(now); got.total() != 1 {
		t.Errorf("%+v", got)
	}
}

// TestIncidentLastsWhileFailuresContinue: the failures of an earlier incident leave the window
// before the commits that followed them, so the window's ratio drops during the new incident.
func TestIncidentLastsWhileFailuresContinue(t *testing.T) {
	t.Parallel()
	const s = time.Second
	var meter Meter
	var report Report
	f := healthyFacts()
	evaluateAfter := func(p phase) State {
		f.Now = p.run(&meter, f.Now)
		meter.FillFacts(&f)
		report = Evaluate(f, report)
		return report.State
	}
	evaluateAfter(phase{length: 5 * s, step: s, failed: 60})
	if evaluateAfter(phase{length: 5 * s, step: s, committed: 130}) != OK {
		t.Fatalf("after the first repair: %+v", f.Traffic)
	}
	wasNoticed := false
	for range 60 {
		state := evaluateAfter(phase{length: s, step: s, failed: 20})
		if wasNoticed && state == OK {
			t.Fatalf("all is well, although nothing commits: %+v", f.Traffic)
		}
		wasNoticed = wasNoticed || state != OK
	}
	if !wasNoticed || evaluateAfter(phase{length: 10 * s, step: s, committed: 130}) != OK {
		t.Errorf("noticed %v; after the second repair: %+v", wasNoticed, f.Traffic)
	}
}
