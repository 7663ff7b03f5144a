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
			DelegateRecord{ID: id,
				Branches: []CommitBranch{{Branch: 2, RM: 2}, {Branch: 1, RM: 1}}},
			HeuristicRecord{ID: id, Branch: 2, RM: 2, What: txn.BranchHeuristicHazard, Wrote: 3,
				Reason: "a failover may have lost the marker"},
			KeptRecord{ID: id, Branches: []KeptBranch{}})
		if got := New(s, Config{}, 0).Latest(id); got.Delegate != "b" || got.LacksMarker != want {
			t.Errorf("log %s: the delegate is %q, and LacksMarker is %v", log, got.Delegate,
				got.LacksMarker)
		}
	}
}

// The first successor lacks the marker, but the server that replaces it may have the commit.
func TestAnotherAcceptedServerMayHaveTheMarker(t *testing.T) {
	id, s := txn.NewID(testLog, 5), NewState(testLog)
	former, successor := txn.Identity{System: 7, Database: 1}, txn.Identity{System: 8, Database: 1}
	mustApply(t, s, RangeRecord{Low: 1, High: 9},
		ResourceRecord{RM: 1, Name: "a"}, ResourceRecord{RM: 2, Name: "b", Identity: successor},
		DelegateRecord{ID: id, Branches: []CommitBranch{{Branch: 2, RM: 2}, {Branch: 1, RM: 1}}},
		HeuristicRecord{ID: id, Branch: 2, RM: 2, What: txn.BranchHeuristicHazard, Wrote: 3,
			Reason: "a failover may have lost the marker at database 8/1: it never commits"},
		KeptRecord{ID: id, Branches: []KeptBranch{}})
	for _, accepted := range []txn.Identity{successor, former, successor} {
		mustApply(t, s, ResourceRecord{RM: 2, Name: "b", Identity: accepted})
		if got := New(s, Config{}, 0).Latest(id).LacksMarker; got != (accepted == successor) {
			t.Errorf("with database %s, LacksMarker is %v", accepted, got)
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
