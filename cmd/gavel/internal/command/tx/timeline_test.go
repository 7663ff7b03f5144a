package tx

import (
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/gavel-tx/gavel/txn"
)

// step is one in microseconds.
func step(kind txn.StepKind, no txn.BranchNo, start, took int) txn.Step {
	return txn.Step{Kind: kind, Branch: no, Tries: 1,
		Start: time.Duration(start) * time.Microsecond,
		Took:  time.Duration(took) * time.Microsecond}
}

// failed is a step that sums up tries.
func failed(s txn.Step, tries int) txn.Step {
	s.Tries, s.Error = tries, "connection refused"
	return s
}

func drawn(steps ...txn.Step) string {
	d := txn.Details{Begun: time.Unix(0, 5e6), Steps: steps}
	for i, name := range []string{"bank_a", "a_bank_with_a_long_name"} {
		d.Branches = append(d.Branches, txn.BranchStatus{Branch: txn.BranchNo(i + 1),
			Resource: name})
	}
	var out strings.Builder
	drawTimeline(&out, d)
	return out.String()
}

func TestDrawTimeline(t *testing.T) {
	usual := []txn.Step{
		step(txn.StepWork, 1, -600, 600), step(txn.StepWork, 2, -700, 700),
		step(txn.StepPrepare, 1, 0, 900), step(txn.StepPrepare, 2, 0, 1300),
		step(txn.StepDecision, 0, 1400, 400),
		step(txn.StepCommit, 1, 1800, 500),
	}
	stuck := append(usual[:len(usual):len(usual)], failed(step(txn.StepCommit, 2, 1800, 100), 1),
		failed(step(txn.StepCommit, 2, 5000, 192e6), 18))
	running := step(txn.StepDecision, 0, 1400, 9e6)
	running.Running = true
	for name, c := range map[string]struct{ got, want string }{
		"nothing": {drawn(), "begun 1970-01-01 00:00:00.005 UTC\n"},
		"stuck": {drawn(stuck...), `begun 1970-01-01 00:00:00.005 UTC
  bank_a        |work 0.6ms|prepare 0.9ms|··············|commit 0.5ms|
  a_bank_with…  |work 0.7ms|prepare 1.3ms|··············|x commit 19× 3m12s|
  log                                    |decision 0.4ms|
`},
		"running": {drawn(append(usual[:4:4], running)...), `begun 1970-01-01 00:00:00.005 UTC
  bank_a        |■ work 0.6ms ■|■ prepare 0.9ms ■|
  a_bank_with…  |■ work 0.7ms ■|■ prepare 1.3ms ■|
  log                                            |… decision 9.0s …|
`},
	} {
		if c.got != c.want {
			t.Errorf("%s:\n%s\nwant:\n%s", name, c.got, c.want)
		}
	}
}

// TestDrawingFits: whatever happened, a terminal of 80 columns shows it.
func TestDrawingFits(t *testing.T) {
	var all []txn.Step
	for i := range txn.MaxBranches {
		no := txn.BranchNo(i + 1)
		for kind := txn.StepWork; kind <= txn.StepInquire; kind++ {
			s := step(kind, no, int(kind)*1e6+i, 1e6)
			all = append(all, s, failed(s, 100_000))
		}
	}
	for line := range strings.Lines(drawn(all...)) {
		if n := utf8.RuneCountInString(line) - 1; n > maxWidth {
			t.Errorf("%d columns: %s", n, line)
		}
	}
}

func TestShortDurationHasNoExponent(t *testing.T) {
	for d := time.Microsecond; d < time.Hour; d += d/1000 + 1 {
		if got := formatShortDuration(d); strings.Contains(got, "e") {
			t.Fatalf("%v is written as %s", d, got)
		}
	}
}
