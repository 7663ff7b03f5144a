package server_test

import (
	"context"
	"iter"
	"testing"

	"github.com/gavel-tx/gavel/txn"
)

// TestWatchOverARestart: a client goes on with the next epoch, and learns that there may be a gap.
func TestWatchOverARestart(t *testing.T) {
	d := deploy(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	next, stop := iter.Pull2(d.client.Watch(ctx, txn.ListRequest{Resource: "far",
		States: []txn.State{txn.StateCommitted}}, ""))
	defer stop()
	event := func() txn.Events {
		t.Helper()
		e, err, ok := next()
		if err != nil || !ok {
			t.Fatalf("%v, %v", err, ok)
		}
		return e
	}
	event()
	for _, restarted := range []bool{false, true} {
		if restarted {
			d.stop()
			d.start()
			if e := event(); !e.Restarted {
				t.Errorf("after the restart: %+v", e)
			}
		}
		b := d.begin(txn.BeginRequest{Label: "transfer"})
		other := d.begin(txn.BeginRequest{}).ID
		if _, err := d.client.Rollback(t.Context(), other, ""); err != nil {
			t.Fatal(err)
		}
		d.transfer(b, 5)
		for d.commit(b.ID).Outcome != txn.OutcomeCommitted {
			// A store drops work that is older than the first call of a new epoch.
			b = d.begin(txn.BeginRequest{Label: "transfer"})
			d.transfer(b, 5)
		}
		e := event()
		if len(e.Transactions) != 1 || e.Transactions[0].ID != b.ID ||
			e.Transactions[0].Label != "transfer" || e.Lost != 0 {
			t.Errorf("%+v", e)
		}
	}
	cancel()
	if e, err, ok := next(); err == nil || !ok {
		t.Errorf("after the end of its context: %+v, %v", e, err)
	}
}

// TestSelectionIsChecked: a name that no resource can have is a mistake, and not an empty list.
func TestSelectionIsChecked(t *testing.T) {
	d := deploy(t)
	_, err := d.client.List(t.Context(), txn.ListRequest{Resource: "no such thing"})
	if txn.ReasonOf(err) != txn.ReasonInvalid {
		t.Errorf("a bad resource: %v", err)
	}
	for _, err := range d.client.Watch(t.Context(), txn.ListRequest{}, "nonsense") {
		if txn.ReasonOf(err) != txn.ReasonInvalid {
			t.Errorf("a bad token: %v", err)
		}
	}
}
