//go:build integration || soak

package released

import (
	"fmt"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/txn"
)

// TestNamesStay: databases hold branches under their prepared names, and markers and other
// processes hold votes, which a later version must read, and older ones too.
func TestNamesStay(t *testing.T) {
	listing("names.txt", names(t),
		planted{"sequence 7, branch 2 = ", "sequence 7, branch 2 = gavel2", ", is gavel1."},
	).check(t)
}

// names writes names and votes, and makes sure that they are read back.
func names(t *testing.T) string {
	t.Helper()
	var b strings.Builder
	for _, n := range []txn.Name{txn.NameOf(id(shop), 2), txn.NameOf(id(1), 1),
		txn.NameOf(txn.NewID(txn.MaxLogID, txn.MaxSeq), txn.MaxBranches)} {
		if again, err := txn.ParseName(n.String()); err != nil || again != n {
			t.Errorf("%s is read as %+v, %v", n, again, err)
		}
		fmt.Fprintf(&b, "log %d, sequence %d, branch %d = %s\n", n.Log, n.Seq, n.Branch, n)
		fmt.Fprintf(&b, "transaction %d of log %d = %s\n", n.Seq, n.Log, n.ID())
	}
	votes := []txn.BranchVote{{Branch: 1, Vote: txn.VoteYes, Evidence: at(shop, 1)},
		{Branch: 3, Vote: txn.VoteReadOnly}}
	marker := txn.AppendDecision(nil, votes)
	if again, err := txn.ParseDecision(marker); err != nil || len(again) != len(votes) {
		t.Errorf("a marker is read as %+v, %v", again, err)
	}
	votes = append(votes,
		txn.BranchVote{Branch: 4, Vote: txn.VoteNo, Reason: "why", SQLState: "40001"})
	carried := txn.AppendVotes(nil, id(shop), votes)
	if again, err := txn.ParseVotes(carried, id(shop)); err != nil || len(again) != len(votes) {
		t.Errorf("votes are read as %+v, %v", again, err)
	}
	fmt.Fprintf(&b, "a marker = %x\nvotes on their way = %x\n", marker, carried)
	return b.String()
}
