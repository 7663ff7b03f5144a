package main

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

const recoveryHeading = `
## Results

Times are in seconds. **Return + 1.0** means the whole outage of at most %.0f s, and one second
more. Each row ran once, with up to %d rows under load at a time. The application and owner rows
show only the gavel client with the largest sum of waits; the run prints all four.

| row | undecided | decided | unprepared | standstill: A to C | standstill: A | notes |
|---|---|---|---|---|---|---|
`

// longWait is the time from which the report points out a wait.
const longWait = 6 * time.Second

func formatSeconds(d time.Duration) string { return fmt.Sprintf("%.1f s", d.Seconds()) }

// formatCell leaves out the unit, which the table's introduction states.
func formatCell(d time.Duration) string { return fmt.Sprintf("%.1f", d.Seconds()) }

// keepSlowestClients keeps one of gavel's lines for each fault. Those trials must be adjacent.
func keepSlowestClients(trials []*trial) (kept []*trial) {
	for _, t := range trials {
		last := len(kept) - 1
		if last < 0 || t.target != kept[last].target || t.fault != kept[last].fault ||
			!t.line.usesGavel() || !kept[last].line.usesGavel() {
			kept = append(kept, t)
		} else if t.sumWaits() > kept[last].sumWaits() {
			kept[last] = t
		}
	}
	return kept
}

// sumWaits adds up the times in the trial's row.
func (t *trial) sumWaits() (sum time.Duration) {
	var longest [stageCount]time.Duration
	for _, w := range t.waiters {
		longest[w.stage] = max(longest[w.stage], cmp.Or(w.served, t.ended).Sub(t.failed))
	}
	for _, s := range []*stream{t.global, t.local} {
		from, to := s.findStandstill(t.failed, t.loadStopped)
		sum += cmp.Or(to, t.loadStopped).Sub(from)
	}
	return sum + longest[undecided] + longest[decided] + longest[unprepared]
}

func (t *trial) formatRow() []string {
	var notes []string
	if t.probe != nil {
		notes = append(notes, t.formatAdmission())
	}
	since := formatSeconds(t.ended.Sub(t.returned)) + " after the return"
	if t.lockedAccounts > 0 {
		notes = append(notes, fmt.Sprintf("**transfers still locked %s, and not checked: %d**",
			since, t.lockedAccounts))
	} else if t.fault != rig.Restarted && t.ended.Sub(t.loadStopped) > longWait {
		notes = append(notes, "finished "+since)
	}
	return []string{t.scenario.String(), t.formatLocks(undecided),
		t.formatLocks(decided), t.formatLocks(unprepared), t.formatStandstill(t.global),
		t.formatStandstill(t.local), strings.Join(notes, "; ")}
}

// formatWait takes a zero time for a wait that had not ended at the limit.
func (t *trial) formatWait(from, to, limit time.Time) string {
	switch {
	case to.IsZero():
		return "**not ended after " + formatCell(limit.Sub(from)) + "**"
	case to.After(t.returned) && t.returned.Sub(from) > longWait/2 &&
		t.fault != rig.Restarted:
		return "**return + " + formatCell(to.Sub(t.returned)) + "**"
	}
	return formatCell(to.Sub(from))
}

// formatLocks shows bankB separately if its time differs from the time of bankA by over a second.
func (t *trial) formatLocks(s stage) string {
	var served []time.Time
	var remark string
	for _, w := range t.waiters {
		if w.stage == s {
			served = append(served, w.served)
			if !w.prepared.IsZero() {
				remark = " (prepared after " + formatCell(w.prepared.Sub(t.failed)) + ")"
			}
		}
	}
	text := t.formatWait(t.failed, slices.MaxFunc(served, time.Time.Compare), t.ended)
	if a, b := served[0], served[len(served)-1]; a.Sub(b).Abs() > time.Second {
		text = fmt.Sprintf("A: %s, B: %s", t.formatWait(t.failed, a, t.ended),
			t.formatWait(t.failed, b, t.ended))
	}
	return text + remark
}

func (t *trial) formatStandstill(s *stream) string {
	from, to := s.findStandstill(t.failed, t.loadStopped)
	text := t.formatWait(from, to, t.loadStopped)
	if n := len(s.listFailures()); n > 0 {
		text += fmt.Sprintf(" (%d failed)", n)
	}
	return text
}

func (t *trial) formatAdmission() string {
	refused := t.probe.findEnd(t.failed, unavailable)
	if refused.IsZero() {
		return "never refused"
	}
	text := "refused after " + formatSeconds(refused.Sub(t.failed))
	// A transfer that starts just before the return may rightly commit.
	admitted := slices.DeleteFunc(t.probe.list(), func(p *transfer) bool {
		return p.started.Before(refused) || t.returned.Sub(p.started) < aftermath ||
			p.has(unavailable)
	})
	if len(admitted) > 0 {
		text += fmt.Sprintf(" (**%d later transfers were not refused**)", len(admitted))
	}
	accepted := t.probe.findEnd(t.returned, committed)
	if accepted.IsZero() {
		return text + ", **not accepted again**"
	}
	return text + ", accepted " + formatSeconds(accepted.Sub(t.returned)) + " after the return"
}

// writeTransfers saves a timeline next to the journals.
func (t *trial) writeTransfers() error {
	const clock = "15:04:05.000"
	text := fmt.Appendf(nil, "fault at %s, return at %s\n", t.failed.Format(clock),
		t.returned.Format(clock))
	for _, each := range t.ledger.list() {
		text = fmt.Appendf(text, "%s to %s, account %d to %s: %s %s\n", each.started.Format(clock),
			each.ended.Format(clock), each.account, t.Databases[each.creditedBank].Name,
			each.outcome, each.message)
	}
	return os.WriteFile(filepath.Join(t.journals, "transfers.journal"), text, 0o644)
}
