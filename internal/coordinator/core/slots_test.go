package core

import (
	"slices"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// narrow drives a core whose resource b can hold limit prepared transactions.
func narrow(t *testing.T, limit int, bend func(*Call, *Answer)) *driver {
	t.Helper()
	d := newDriver(t, 1)
	d.bend = func(call *Call, a *Answer) {
		if call.What == List && call.Resource == "b" {
			a.Listing.Limit = limit
		}
		bend(call, a)
	}
	d.tick(1e9)
	return d
}

func straight(*Call, *Answer) {}

// enlists begins a transaction, and wants to know whether the client has to ask for slots.
func (d *driver) enlists(r txn.BeginRequest, ask bool) txn.ID {
	d.t.Helper()
	rep := d.reply(d.ask(r, 0))
	if rep == nil || rep.Begun == nil || rep.Begun.Ask != ask {
		d.t.Fatalf("reply %+v, want Ask %v", rep, ask)
	}
	return rep.Begun.ID
}

// prepares asks for the slot of a branch at b.
func (d *driver) prepares(id txn.ID, until protocol.Instant) protocol.Event {
	d.t.Helper()
	return d.ask(txn.BeginRequest{ID: id, Resources: []string{"b"}, Preparing: true}, until)
}

// served reports whether a client may prepare. A refusal fails the test.
func (d *driver) served(e protocol.Event) bool {
	d.t.Helper()
	r := d.reply(e)
	if r != nil && r.Err != nil {
		d.t.Error(r.Err)
	}
	return r != nil
}

// TestSlotIsFreeAfterEveryEnd: a client that found no free slot goes on as soon as a branch has
// ended, whatever way it ended, and not before.
func TestSlotIsFreeAfterEveryEnd(t *testing.T) {
	vote := func(v txn.Vote) func(*driver, txn.ID) {
		return func(d *driver, id txn.ID) {
			votes := []txn.BranchVote{{Branch: 1, Vote: txn.VoteReadOnly}, {Branch: 2, Vote: v}}
			d.core.Request(protocol.Commit{Request: txn.CommitRequest{ID: id, Votes: votes}})
		}
	}
	for name, end := range map[string]func(*driver, txn.ID){
		"commit":       func(d *driver, id txn.ID) { d.commit(id) },
		"rollback":     func(d *driver, id txn.ID) { d.core.Request(protocol.Rollback{ID: id}) },
		"no vote":      vote(txn.VoteNo),
		"only read":    vote(txn.VoteReadOnly),
		"client crash": func(d *driver, _ txn.ID) { d.tick(5e9) },
		"lost vote": func(d *driver, id txn.ID) {
			d.bend = func(call *Call, a *Answer) {
				if call.What == Prepare {
					silent(call, a)
				}
			}
			d.commit(id)
			d.tick(5e9)
		},
	} {
		d := narrow(t, 1, straight)
		short := txn.BeginRequest{Resources: both.Resources, Timeout: 5 * time.Second}
		first, second := d.enlists(short, true), d.enlists(both, true)
		for range 2 { // it may repeat the question
			if !d.served(d.prepares(first, 0)) {
				t.Fatalf("%s: the first client does not get the only slot", name)
			}
		}
		waits := d.prepares(second, 0)
		if d.served(waits) {
			t.Fatalf("%s: two clients have the only slot", name)
		}
		end(d, first)
		d.run()
		if !d.served(waits) {
			t.Errorf("%s: the slot is not free again", name)
		}
		d.core.Request(protocol.Rollback{ID: second})
		d.run()
		if len(d.core.askingParts)+len(d.core.waiterByReq)+len(d.core.slots[0].waiters) > 0 {
			t.Errorf("%s: something is left of them", name)
		}
	}
}

// TestSlotsGoInOrder: the client that asked first gets the next slot, and no Begin waits.
func TestSlotsGoInOrder(t *testing.T) {
	d := narrow(t, 1, straight)
	holder := d.enlists(both, true)
	d.prepares(holder, 0)
	var ids []txn.ID
	var waiting []protocol.Event
	for range 5 {
		ids = append(ids, d.enlists(both, true))
		waiting = append(waiting, d.prepares(ids[len(ids)-1], 0))
		d.enlists(txn.BeginRequest{Resources: []string{"a"}}, false)
	}
	d.core.Cancel(waiting[2])
	ids, waiting = slices.Delete(ids, 2, 3), slices.Delete(waiting, 2, 3)
	for i, e := range waiting {
		if d.served(e) {
			t.Fatalf("the client at place %d was served too early", i)
		}
		d.commit(holder)
		d.run()
		if holder = ids[i]; !d.served(e) {
			t.Fatalf("the client at place %d has no slot", i)
		}
	}
}

// TestManyFreeSlots: a client need not ask while more than half of the slots are free.
func TestManyFreeSlots(t *testing.T) {
	d := narrow(t, 20, straight)
	for range 10 {
		d.enlists(both, false)
	}
	last := d.enlists(both, true)
	if !d.served(d.prepares(last, 0)) {
		t.Error("a client waits although slots are free")
	}
}

// TestCommitDoesNotWait for slots: it closes the transaction, and may be the only one that comes.
func TestCommitDoesNotWait(t *testing.T) {
	d := narrow(t, 1, straight)
	first, second := d.enlists(both, true), d.enlists(both, true)
	d.prepares(first, 0)
	d.commit(second)
	d.run()
	if n := d.asked("b", Prepare); n != 1 {
		t.Errorf("%d branches were prepared", n)
	}
}

// TestSlotRefusal: the refusal leaves before the caller's deadline, and says who has the slots.
func TestSlotRefusal(t *testing.T) {
	d := narrow(t, 10, func(call *Call, a *Answer) {
		if call.What == List && call.Resource == "b" {
			a.Listing.Used, a.Listing.Own = 10, 2
		}
	})
	// Eight of ten are taken by others.
	ids := []txn.ID{}
	for range 4 {
		ids = append(ids, d.enlists(both, true))
	}
	d.prepares(ids[0], 0)
	d.prepares(ids[1], 0)
	short, long := d.prepares(ids[2], d.now+1e9), d.prepares(ids[3], d.now+60e9)
	d.tick(900e6)
	d.refused(short, txn.ReasonPrepared, "resource b can hold 10 prepared transactions",
		"this coordinator take 2, and others 8")
	d.tick(9e9)
	if d.served(long) {
		t.Error("answered after 9.9 s")
	}
	d.tick(100e6)
	d.refused(long, txn.ReasonPrepared)
	d.core.Request(protocol.Rollback{ID: ids[3]})
	d.refused(d.prepares(ids[3], 0), txn.ReasonRolledBack)
}

// TestRollbackAfterSlotRefusalIsNotTheClients: a client that gives up after the refusal is not the
// cause of the rollback.
func TestRollbackAfterSlotRefusalIsNotTheClients(t *testing.T) {
	rollback := func(id txn.ID) protocol.Event { return protocol.Rollback{ID: id} }
	voteNo := func(sqlState string) func(txn.ID) protocol.Event {
		return func(id txn.ID) protocol.Event {
			return protocol.Commit{Request: txn.CommitRequest{ID: id, Votes: []txn.BranchVote{
				{Branch: 1, Vote: txn.VoteNo, SQLState: sqlState}, {Branch: 2, Vote: txn.VoteNo}}}}
		}
	}
	for name, c := range map[string]struct {
		end       func(txn.ID) protocol.Event
		asksAgain bool
		cause     txn.Cause
		resource  string
	}{
		"rollback":             {end: rollback, cause: txn.CauseNoSlot, resource: "b"},
		"No votes":             {end: voteNo(""), cause: txn.CauseNoSlot, resource: "b"},
		"error of a database":  {end: voteNo("40001"), cause: txn.CauseVotedNo, resource: "a"},
		"slot at the next try": {end: rollback, asksAgain: true, cause: txn.CauseClient},
		"operator": {cause: txn.CauseClient, end: func(id txn.ID) protocol.Event {
			return protocol.Rollback{ID: id, By: txn.Operator{Name: "ann", Reason: "it hangs"}}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			d := narrow(t, 1, straight)
			holder, id := d.enlists(both, true), d.enlists(both, true)
			d.prepares(holder, 0)
			waits := d.prepares(id, d.now+1e9)
			d.tick(900e6)
			d.refused(waits, txn.ReasonPrepared)
			if c.asksAgain {
				d.core.Request(rollback(holder))
				d.run()
				if !d.served(d.prepares(id, 0)) {
					t.Fatal("the free slot is not given out")
				}
			}
			end := d.core.Request(c.end(id))
			d.run()
			if r := d.reply(end).Result; r.Cause != c.cause || r.Resource != c.resource {
				t.Errorf("cause %s at %q, want %s at %q", r.Cause, r.Resource, c.cause, c.resource)
			}
		})
	}
}

// TestSlotsOfTwoDatabases: databases of one server share its slots, and a transaction that needs
// more than there are does not wait.
func TestSlotsOfTwoDatabases(t *testing.T) {
	limit := 3
	d := startDriver(t, 1, protocol.NewState(7), func(call *Call, a *Answer) {
		at := txn.Identity{System: 9, Database: uint32(call.Resource[0])}
		a.Description.Identity, a.Listing.Identity, a.Listing.Limit = at, at, limit
	})
	d.run()
	preparing := func(id txn.ID) protocol.Event {
		return d.ask(txn.BeginRequest{ID: id, Resources: both.Resources, Preparing: true}, 0)
	}
	first, second := d.enlists(both, true), d.enlists(both, true)
	third := d.enlists(both, true)
	if !d.served(preparing(first)) {
		t.Fatal("three slots are too few for two branches")
	}
	two, one := preparing(second), d.prepares(third, 0)
	if d.served(two) || d.served(one) {
		t.Fatal("one slot is enough for two branches, or its queue was passed by")
	}
	d.core.Request(protocol.Rollback{ID: first})
	d.run()
	if !d.served(two) || !d.served(one) {
		t.Error("free slots are not used")
	}
	limit = 1
	d.tick(1e9)
	d.refused(preparing(d.enlists(both, true)), txn.ReasonPrepared)
}

// TestSlotsOfParts: each process that prepares branches of a transaction asks for its own. Once one
// has a slot the others do not wait: transactions that wait for each other's slots would stand
// still.
func TestSlotsOfParts(t *testing.T) {
	d := narrow(t, 2, straight)
	var ids []txn.ID
	for range 3 {
		ids = append(ids, d.enlists(both, len(ids) > 0))
	}
	part := txn.BeginRequest{ID: ids[1], Part: "p", Resources: []string{"b"}}
	d.enlists(part, true)
	part.Preparing = true
	if !d.served(d.ask(part, 0)) {
		t.Fatal("the part has no slot")
	}
	if !d.served(d.prepares(ids[1], 0)) {
		t.Error("the client waits for a slot although its service has one")
	}
	if d.served(d.prepares(ids[2], 0)) {
		t.Error("another transaction does not wait")
	}
}

// TestNoWaitBeyondTheDeadline of the transaction: the refusal comes before, and says more.
func TestNoWaitBeyondTheDeadline(t *testing.T) {
	d := narrow(t, 1, straight)
	d.prepares(d.enlists(both, true), 0)
	short := txn.BeginRequest{Resources: both.Resources, Timeout: 2 * time.Second}
	waits := d.prepares(d.enlists(short, true), 0)
	if d.served(waits) {
		t.Fatal("served without a slot")
	}
	d.tick(1800e6)
	d.refused(waits, txn.ReasonPrepared)
}

// TestSlotsOfStrays: branches that an earlier epoch has left take slots until they have ended.
func TestSlotsOfStrays(t *testing.T) {
	left := []participant.Listed{
		{Name: txn.NameOf(txn.NewID(7, 1), 1), Age: time.Hour},
		{Name: txn.NameOf(txn.NewID(7, 2), 1), Age: time.Millisecond},
		{Name: txn.NameOf(txn.NewID(8, 1), 1), Age: time.Hour},
	}
	d := narrow(t, 2, func(call *Call, a *Answer) {
		if call.What == List && call.Resource == "b" {
			a.Listing.Branches, a.Listing.Used = left, len(left)
		}
	})
	waits := d.prepares(d.enlists(both, true), 0)
	if d.served(waits) {
		t.Fatal("the slots of strays are free")
	}
	left = nil
	d.tick(1e9)
	if !d.served(waits) || d.core.Resources()[1].Peak != 3 {
		t.Errorf("%+v", d.core.Resources()[1])
	}
}

// TestDrainWithFullServer: transactions that run get their slots during a drain.
func TestDrainWithFullServer(t *testing.T) {
	d := narrow(t, 1, straight)
	first, second := d.enlists(both, true), d.enlists(both, true)
	d.prepares(first, 0)
	waits := d.prepares(second, 0)
	d.core.Drain()
	d.run()
	if d.served(waits) {
		t.Fatal("served without a slot")
	}
	d.commit(first)
	d.run()
	if !d.served(waits) {
		t.Error("the slot is not free again")
	}
}

// TestClientsThatDoNotAsk: a client may prepare without a question, as older ones do. Its branch
// takes a slot from its Commit on.
func TestClientsThatDoNotAsk(t *testing.T) {
	d := narrow(t, 2, func(call *Call, a *Answer) {
		if call.What == Commit {
			silent(call, a)
		}
	})
	ids := []txn.ID{d.enlists(both, false), d.enlists(both, true), d.enlists(both, true)}
	d.core.Request(protocol.Commit{Request: txn.CommitRequest{ID: ids[1], Intent: true}})
	d.run()
	if d.served(d.prepares(ids[2], 0)) {
		t.Error("three clients have two slots")
	}
}

// TestPeakOfSlots: the peak has transactions that are prepared for so short that no listing shows
// them.
func TestPeakOfSlots(t *testing.T) {
	d := narrow(t, 20, straight)
	d.late = func(call *Call) bool { return call.What == Commit }
	for range 2 {
		d.commit(d.begin("a", "b"))
	}
	d.begin("b")
	d.tick(peakSampleEvery)
	d.tick(1e9)
	if got := d.core.Resources(); got[0].Peak != 0 || got[1].Peak != 2 || got[1].Used != 0 {
		t.Errorf("%+v", got)
	}
}

// TestSlotsAmongMany: a client gets the slot of a transaction that has ended at once, however many
// others run.
func TestSlotsAmongMany(t *testing.T) {
	d := wideDriver(t, []Resource{{Name: "a"}, {Name: "b"}}, func(call *Call, a *Answer) {
		if call.What == List && call.Resource == "b" {
			a.Listing.Limit = 1
		}
	})
	for range 3000 {
		d.core.Request(protocol.Begin{Request: txn.BeginRequest{Resources: []string{"a"}}})
	}
	d.run()
	holder, next := d.enlists(both, true), d.enlists(both, true)
	d.prepares(holder, 0)
	waits := d.prepares(next, 0)
	d.core.Request(protocol.Rollback{ID: holder})
	d.run()
	if !d.served(waits) {
		t.Error("it waits until some time has passed")
	}
}
