package core

import (
	"errors"
	"testing"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// TestEvents: a watcher is sent each transaction when it ends, and one that is stuck before that,
// once. An open one that its client has not finished is no event.
func TestEvents(t *testing.T) {
	d := newDriver(t, 1)
	d.core.cfg.Slow = 1e9
	away := true
	d.bend = func(call *Call, a *Answer) {
		if away && call.Resource == "b" && call.What == Commit {
			*a = Answer{Err: errors.New("connection refused")}
		}
	}
	d.begin("a", "b")
	quick, stuck := d.begin("a"), d.begin("a", "b")
	d.commit(quick)
	d.core.Request(protocol.Commit{Request: txn.CommitRequest{ID: stuck,
		Votes: d.votes(stuck, 0, 0)}})
	for range 8 {
		d.tick(5e8)
	}
	away = false
	d.tick(5e9)
	events, first, next := d.core.Events(0)
	if len(events) != 3 || first != 0 || next != 3 || next != d.core.LastEvent() {
		t.Fatalf("events %d to %d: %+v", first, next, events)
	}
	for i, want := range []struct {
		id    txn.ID
		state txn.State
	}{{quick, txn.StateCommitted}, {stuck, txn.StateCommitting}, {stuck, txn.StateCommitted}} {
		if e := events[i]; e.ID != want.id || e.State != want.state {
			t.Errorf("event %d: %s %s, want %+v", i, e.ID, e.State, want)
		}
	}
	if b := events[1].Branches[1]; b.LastError != "connection refused" || b.Failing == 0 {
		t.Errorf("the stuck branch: %+v", b)
	}
}

// TestEventsAreBounded: a watcher that was away for too long learns how many it has missed.
func TestEventsAreBounded(t *testing.T) {
	d := newDriver(t, 1)
	for n := range maxEnded + 7 {
		d.core.archiveTimeline(&txn.Result{ID: txn.NewID(7, txn.Seq(n+1)),
			Outcome: txn.OutcomeCommitted})
	}
	some, first, next := d.core.Events(2)
	if len(some) != maxEvents || first != 7 || next != 7+maxEvents ||
		some[0].ID != txn.NewID(7, 8) {
		t.Errorf("%d events from %d to %d", len(some), first, next)
	}
	if some, first, next = d.core.Events(1 << 40); len(some) != 0 || first != next ||
		next != d.core.LastEvent() {
		t.Errorf("%d events from %d to %d of the future", len(some), first, next)
	}
}

// TestEveryWaitingBranchHasAReason: while a resource is down, one branch probes it, and an operator
// who asks for another one sees why that waits too.
func TestEveryWaitingBranchHasAReason(t *testing.T) {
	d := newDriver(t, 1)
	d.bend = func(call *Call, a *Answer) {
		if call.Resource == "b" && call.What == Commit {
			*a = Answer{Err: errors.New("connection refused")}
		}
	}
	var last txn.ID
	for range 3 {
		last = d.begin("a", "b")
		d.core.Request(protocol.Commit{Request: txn.CommitRequest{ID: last,
			Votes: d.votes(last, 0, 0)}})
		d.tick(1e6)
	}
	r, _ := d.core.Details(*d.core.machine.Running(last))
	if b := r.Branches[1]; b.LastError != "connection refused" || b.Attempts != 0 ||
		b.Failing == 0 || b.NextAttempt == 0 {
		t.Errorf("%+v", b)
	}
	if b := r.Branches[0]; b.LastError != "" {
		t.Errorf("a branch that has ended: %+v", b)
	}
}
