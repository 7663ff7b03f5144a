package server_test

import (
	"testing"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// TestDetailsOfOneThatHasEnded: an operator sees every step, and the branches, which the log no
// longer has.
func TestDetailsOfOneThatHasEnded(t *testing.T) {
	d := deploy(t)
	before := time.Now()
	b := d.begin(txn.BeginRequest{Label: "transfer"})
	d.transfer(b, 5)
	d.commit(b.ID)
	r, err := d.client.Details(t.Context(), b.ID)
	if err != nil || r.Outcome != txn.OutcomeCommitted || r.Label != "transfer" ||
		len(r.Branches) != 2 || r.Branches[1].State != txn.BranchCommitted {
		t.Errorf("%+v, %v", r.Result, err)
	}
	if r.Begun.Before(before) || r.Begun.After(time.Now()) {
		t.Errorf("begun at %v, not after %v", r.Begun, before)
	}
	seen := map[txn.StepKind]int{}
	for _, s := range r.Steps {
		seen[s.Kind]++
		if s.Error != "" || s.Running || s.Start < 0 {
			t.Errorf("%+v", s)
		}
	}
	if seen[txn.StepPrepare] != 2 || seen[txn.StepDecision] != 1 || seen[txn.StepCommit] != 2 {
		t.Errorf("steps %+v", r.Steps)
	}
	if plain, err := d.client.Outcome(t.Context(), b.ID); err != nil || len(plain.Branches) != 0 {
		t.Errorf("the answer for programs has details: %+v, %v", plain, err)
	}
}
