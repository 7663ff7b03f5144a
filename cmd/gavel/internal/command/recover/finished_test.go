package recover

import (
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// TestCommitsBeforeThePlanAreReported: the coordinator has committed two branches before it made
// its plan, and one of them still waits for its transaction's end.
func TestCommitsBeforeThePlanAreReported(t *testing.T) {
	row := func(resource string, v protocol.Verdict) coordinator.PlanRow {
		return coordinator.PlanRow{Resource: resource, Verdict: v,
			Name: txn.NameOf(txn.NewID(1, 1), 1)}
	}
	early := []coordinator.PlanRow{row("waits", protocol.VerdictCommit),
		row("gone", protocol.VerdictCommit), row("stuck", protocol.VerdictCommit),
		row("old", protocol.VerdictAcknowledge)}
	left := func() []coordinator.PlanRow {
		return []coordinator.PlanRow{row("waits", protocol.VerdictAcknowledge),
			row("stuck", protocol.VerdictCommit), row("old", protocol.VerdictAcknowledge)}
	}
	done := finishedRows(restoreFinished(left(), early), left())
	if len(done) != 2 || done[0].Resource != "waits" || done[1].Resource != "gone" ||
		done[0].Verdict != "commit" || done[1].Verdict != "commit" {
		t.Errorf("done: %+v", done)
	}
}

func TestSummaryNamesTheWorkBehindExitCodeOne(t *testing.T) {
	const want = "0 branches remain; 1 transaction must be repaired by hand; " +
		"2 resources must be added with --resource"
	r := report{Heuristic: []string{"id: mixed"}, Unlisted: []string{"a", "b"}}
	if got := r.describeRemaining(); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestReplacedLogInPostgresNamesTheSettingOfReplicas(t *testing.T) {
	t.Parallel()
	for place, want := range map[string]bool{"postgres://db/log": true, "/var/lib/gavel": false} {
		var out strings.Builder
		report{Applied: true, isReplacement: true, place: place}.printConclusion(&out)
		if strings.Contains(out.String(), "replica.Config.Log") != want {
			t.Errorf("%s: got %s", place, &out)
		}
	}
}
