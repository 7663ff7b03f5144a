package server_test

import (
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/txn"
)

// TestReadOfAKindWithoutSnapshots: a client learns over the network which database cannot take
// part, and what to do.
func TestReadOfAKindWithoutSnapshots(t *testing.T) {
	d := deploy(t)
	d.begin(txn.BeginRequest{})
	_, err := d.client.StartRead(t.Context(), txn.ReadStart{Resources: []string{"near", "far"}})
	if txn.ReasonOf(err) != txn.ReasonInvalid || !strings.Contains(err.Error(), "locking reads") {
		t.Errorf("start: %v", err)
	}
	_, err = d.client.CheckRead(t.Context(), txn.ReadCheck{Token: "1-1-1-1",
		Snapshots: []txn.Snapshot{{Resource: "near", Min: 1, Max: 2}}})
	if txn.ReasonOf(err) != txn.ReasonReadExpired {
		t.Errorf("check: %v", err)
	}
}
