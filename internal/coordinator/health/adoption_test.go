package health

import (
	"strings"
	"testing"
)

func TestUndecidedBranchesMayHaveLostTheirDecision(t *testing.T) {
	t.Parallel()
	up, down := healthyFacts(), healthyFacts()
	breakDatabase(&down)
	for _, f := range []Facts{up, down} {
		f.Resources[1].Manual, f.Resources[1].Undecided = 1, 1
		if got := Evaluate(f, Report{}).Incidents[0].Text; !strings.Contains(got, "may be lost") {
			t.Errorf("the verdict hides a possible loss: %s", got)
		}
	}
}
