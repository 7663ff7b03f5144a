package protocol

import (
	"testing"

	"github.com/gavel-tx/gavel/txn"
)

// The reason is spelled out, because released versions have stored this text.
func TestOnlyTheOwnLogAbortsAfterAFailover(t *testing.T) {
	const adopted txn.LogID = 0xdef
	for log, want := range map[txn.LogID]bool{testLog: true, adopted: false} {
		id, s := txn.NewID(log, 5), NewState(testLog)
		mustApply(t, s, AdoptedRecord{Log: adopted, Epoch: 3, LSN: 9}, RangeRecord{Low: 1, High: 9},
			ResourceRecord{RM: 1, Name: "a"}, ResourceRecord{RM: 2, Name: "b"},
			DelegateRecord{ID: id, Branches: []CommitBranch{{Branch: 2, RM: 2}, {Branch: 1, RM: 1}}},
			HeuristicRecord{ID: id, Branch: 2, RM: 2, What: txn.BranchHeuristicHazard, Wrote: 3,
				Reason: "a failover may have lost the marker"},
			KeptRecord{ID: id, Branches: []KeptBranch{}})
		if got := New(s, Config{}, 0).Latest(id); got.Delegate != "b" || got.LacksMarker != want {
			t.Errorf("log %s: the delegate is %q, and LacksMarker is %v", log, got.Delegate,
				got.LacksMarker)
		}
	}
}

func TestStrictReadNamesTheDelegateThatItWaitsFor(t *testing.T) {
	w := newReadWorld(t, Config{})
	w.begin("ab", "a")
	req := w.check(w.start("b"), true, snap(1, 10))
	w.tick(readWait)
	w.wantRefusalAt(req, txn.ReasonNotReady, "a", "its delegate")
}
