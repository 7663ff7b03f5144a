package wire_test

import (
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/wire/diagnosis"
	"github.com/gavel-tx/gavel/txn"
)

func TestFactsSayWhatCannotBeFound(t *testing.T) {
	for _, c := range []struct {
		kind        string
		state       txn.BranchState
		xid         uint64
		query, says string
	}{
		{"postgres", txn.BranchCommitted, 3<<32 + 735, "'{735}'", "have wrapped around"},
		{"postgres", txn.BranchHeuristicHazard, 735, "'{735}'", "may have its number now"},
		{"postgres", txn.BranchHeuristicHazard, 0, "", "has no transaction number of a"},
		{"postgres", txn.BranchHeuristicRollback, 735, "", "Only the application knows"},
		{"postgres", txn.BranchPrepared, 735, "", "that decided may be missing"},
		{"kv", txn.BranchCommitted, 7, "", "cannot list the keys"},
		{"seats", txn.BranchCommitted, 7, "", "its own records for the branch gavel1."},
	} {
		f := diagnosis.FactsOf(txn.Details{Recovered: true,
			Result: txn.Result{Plan: txn.PlanDelegate, Branches: []txn.BranchStatus{{Branch: 1,
				Resource: "a", Name: txn.NameOf(txn.NewID(7, 1), 1), State: c.state}}},
			Facts: []txn.BranchFacts{{Branch: 1, Kind: c.kind,
				Evidence: txn.Evidence{XID: c.xid}}}})
		b := f.Branches[0]
		said := strings.Join(append(b.Notes, f.Unknown...), "\n")
		if (b.Query == "") != (c.query == "") || !strings.Contains(b.Query, c.query) ||
			!strings.Contains(said, c.says) {
			t.Errorf("%+v:\n%s\n%s", c, b.Query, said)
		}
	}
}
