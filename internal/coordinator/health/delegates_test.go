package health

import (
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

func TestIncidentsOfADelegateHaveTheNextCommand(t *testing.T) {
	t.Parallel()
	for state, want := range map[txn.State]string{
		txn.StateInDoubt:   "gavel tx show " + txn.NewID(1, 1).String(),
		txn.StateHeuristic: "gavel tx resolve --delegate a --abort --dry-run",
	} {
		f := healthyFacts()
		stuck := addStuck(&f, state, 6*time.Second)
		stuck.Delegate = "a"
		if state == txn.StateHeuristic {
			stuck.LacksMarker, f.Heuristic = true, 1
		}
		got := Evaluate(f, Report{}).Incidents
		if len(got) != 1 || strings.Join(got[0].Command, " ") != want ||
			!strings.Contains(got[0].Text, "delegate a") {
			t.Errorf("%s: the incidents are %+v", state, got)
		}
	}
}
