package core

import (
	"errors"
	"testing"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// chooseB reports the resource b as the delegate while *isChosen is set.
func chooseB(isChosen *bool) func(*Call, *Answer) {
	return func(call *Call, a *Answer) {
		if call.Resource == "b" {
			a.Description.Delegate, a.Listing.Delegate = true, true
			a.Description.ShouldDelegate, a.Listing.ShouldDelegate = *isChosen, *isChosen
		}
	}
}

func TestNewBranchesFollowTheChoice(t *testing.T) {
	isChosen := false
	d := narrow(t, 10, chooseB(&isChosen))
	for _, isChosen = range []bool{false, true, false, true} {
		d.tick(1e9)
		if got := d.reply(d.ask(both, 0)).Begun.Branches; got[0].ShouldDelegate ||
			got[1].ShouldDelegate != isChosen {
			t.Errorf("b is chosen: %v, and the branches are %+v", isChosen, got)
		}
	}
}

func TestUndoingWithoutSlotsRefusesTransactions(t *testing.T) {
	isChosen := true
	d := narrow(t, 0, func(call *Call, a *Answer) {
		if chooseB(&isChosen)(call, a); call.Resource == "b" && !isChosen {
			a.Description.Checks = failedChecks
		}
	})
	d.enlists(both, false)
	isChosen = false
	d.tick(1e9)
	d.tick(1e9)
	d.refused(d.ask(both, 0), txn.ReasonNotReady, "PREPARE failed")
	isChosen = true
	d.tick(1e9)
	d.enlists(both, false)
}

func TestDelegateLeavesItsSlotToPreparedBranches(t *testing.T) {
	isChosen := true
	d := narrow(t, 1, chooseB(&isChosen))
	asking, named := d.enlists(both, true), d.enlists(both, true)
	withoutDelegate := txn.BeginRequest{ID: asking, Resources: []string{"a"}, Preparing: true}
	if !d.served(d.ask(withoutDelegate, 0)) {
		t.Fatal("the delegate waits for a slot")
	}
	d.core.Request(protocol.Commit{Request: txn.CommitRequest{ID: named, Delegate: 2,
		Votes: []txn.BranchVote{{Branch: 1, Vote: txn.VoteReadOnly}}}})
	if !d.served(d.prepares(d.enlists(both, true), 0)) {
		t.Error("a delegate has taken the only slot")
	}
	if d.served(d.prepares(d.enlists(both, true), 0)) {
		t.Error("two prepared branches share the only slot")
	}
}

// TestListingEndsOutageOfDelegate drops a failed rollback, so no later call shows the recovery.
func TestListingEndsOutageOfDelegate(t *testing.T) {
	d, isDown := newDriver(t, 1), true
	d.bend = func(call *Call, a *Answer) {
		if call.Resource == "b" && isDown {
			*a = Answer{Err: errors.New("connection refused")}
		} else if call.Resource == "b" {
			a.Description.ShouldDelegate, a.Listing.ShouldDelegate = true, true
		}
	}
	d.core.Request(protocol.Rollback{ID: d.begin("a", "b")})
	if d.tick(50e6); d.core.Answers("b") {
		t.Fatal("the failed rollback has started no outage")
	}
	isDown = false
	for range 10 {
		d.tick(1e9)
	}
	if !d.core.Answers("b") {
		t.Error("the delegate is still down after its listings")
	}
}
