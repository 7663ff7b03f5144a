//go:build integration || soak

package explore

import (
	"os"
	"testing"
)

// selectScenarios returns the usual worlds without the quick ones, or all worlds if GAVEL_EXPLORE
// is "deep".
func selectScenarios() []Scenario {
	if os.Getenv("GAVEL_EXPLORE") == "deep" {
		return Scenarios(Deep)
	}
	return Scenarios(Usual)[len(Scenarios(Quick)):]
}

func TestScenarios(t *testing.T) {
	all := selectScenarios()
	if ran, states, seen := exploreScenarios(t, all); ran == len(all) {
		checkReach(t, states, seen)
	}
}

// checkReach wants to have met what the worlds were made for: a promise is kept easily where
// nothing happens.
func checkReach(t *testing.T, states int, seen map[string]bool) {
	t.Helper()
	if states < 50_000 {
		t.Errorf("%d states are too few to mean much", states)
	}
	for _, s := range mustSee() {
		if !seen[s] {
			t.Errorf("no history shows: %s", s)
		}
	}
}

// mustSee lists what the worlds have to show together. A row of the recovery table is here if the
// machine notifies operators about it.
func mustSee() []string {
	return []string{
		"append protocol.RangeRecord", "append protocol.ResourceRecord",
		"append protocol.CommitRecord", "append protocol.EndRecord",
		"append protocol.HeuristicRecord", "append protocol.HoleRecord",
		"append protocol.MarkRecord", "append protocol.OnePhaseRecord",
		"append protocol.AbortRecord", "append protocol.IntentRecord",
		"append protocol.KeptRecord", "append protocol.OperatorRecord", "closed",
		"append protocol.AuditRecord", "refuse CANNOT_BE_CLOSED",
		"append protocol.DelegateRecord", "send DECIDE", "DECIDE answered COMMITTED",
		"DECIDE answered ROLLED_BACK", "tell COMMITTED DELEGATE", "tell ROLLED_BACK DELEGATE",
		"tell UNKNOWN DELEGATE", "tell HEURISTIC_HAZARD DELEGATE", "told by a marker",
		"send PREPARE", "send COMMIT", "send ROLLBACK", "send ONE_PHASE", "send INQUIRE",
		"COMMIT answered COMMITTED", "COMMIT answered ROLLED_BACK", "COMMIT answered GONE",
		"ROLLBACK answered COMMITTED", "ROLLBACK answered ROLLED_BACK", "ROLLBACK answered GONE",
		"ONE_PHASE answered COMMITTED", "ONE_PHASE answered ROLLED_BACK",
		"ONE_PHASE answered GONE", "INQUIRE answered COMMITTED", "INQUIRE answered ROLLED_BACK",
		"INQUIRE answered GONE", "INQUIRE answered PREPARED",
		"label @E", "label @G", "label @I", "label @K",
		"tell COMMITTED CLASSIC", "tell COMMITTED ONE_PHASE",
		"tell ROLLED_BACK UNSET", "tell ROLLED_BACK ONE_PHASE", "tell UNKNOWN CLASSIC",
		"tell HEURISTIC_MIXED CLASSIC", "tell HEURISTIC_HAZARD CLASSIC",
		"tell HEURISTIC_HAZARD ONE_PHASE", "tell HEURISTIC_MIXED UNSET",
		"tell COMMITTED PARALLEL", "tell ROLLED_BACK PARALLEL", "tell UNKNOWN PARALLEL",
		"tell HEURISTIC_HAZARD PARALLEL", "told ahead of the record", "told by a deposed owner",
		"out of reach in the midst of a transaction",
		"commit what a call did", "roll back what nobody has heard of", "refuse BRANCH_SET_CLOSED",
		"tell OUTCOME_FORGOTTEN UNSET", "key stands for COMMITTED", "refuse ALREADY_COMMITTED",
		"keys are in a table", "a key is found in a table", "look again",
		"proposed COMMITTED", "proposed ROLLED_BACK", "nothing is proven",
		"a proposal has nothing left to end",
	}
}
