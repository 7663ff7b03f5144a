package core

import (
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

var errDown = errors.New("connection refused")

// directoryDriver has a log that cannot tell who owns it, and resources that answer Confirm as
// given. They finish no branch.
func directoryDriver(t *testing.T, answers map[string]error) *driver {
	d := &driver{t: t, log: &paper{}, bend: func(call *Call, a *Answer) {
		switch {
		case call.What == Describe:
			a.Description.Delegate = true
		case call.Paused:
			a.Err = errDown
		case call.What == Confirm, call.What == Decide:
			a.Err = answers[call.Resource]
		}
	}}
	d.late = func(call *Call) bool { return call.What == Commit || call.What == Rollback }
	d.core = New(protocol.NewState(7), struct{ Log }{d.log}, Config{
		Machine:   protocol.Config{MaxActive: 50},
		Resources: []Resource{{Name: "a", Confirms: true}, {Name: "b", Confirms: true}},
		Workers:   2, SweepEvery: 1e9, SnapshotEvery: 1 << 20, Rand: rand.New(rand.NewPCG(1, 0)),
	}, 0)
	d.run()
	return d
}

// request carries a request, and returns its reply or nil.
func (d *driver) request(e protocol.Event) *protocol.Reply {
	req := ReqOf(d.core.Request(e))
	d.run()
	for _, rep := range d.replies {
		if rep.Req == req {
			return &rep
		}
	}
	return nil
}

func commitDecided(id txn.ID) protocol.Event {
	return protocol.Commit{Request: txn.CommitRequest{ID: id, Ack: txn.AckDecided}}
}

func wantUnknown(t *testing.T, rep *protocol.Reply) {
	t.Helper()
	if rep == nil || !errors.Is(rep.Err, txn.ErrUnknown) {
		t.Fatalf("the reply without a confirmation is %+v", rep)
	}
}

func wantOutcome(t *testing.T, rep *protocol.Reply, want txn.Outcome) {
	t.Helper()
	if rep == nil || rep.Err != nil || rep.Result.Outcome != want {
		t.Fatalf("the reply is %+v, want %s", rep, want)
	}
}

func TestCommitIsAcknowledgedOnlyWithAConfirmation(t *testing.T) {
	for label, c := range map[string]struct {
		a, b           error
		isAcknowledged bool
	}{
		"confirmed":          {nil, nil, true},
		"confirmed by one":   {errDown, nil, true},
		"unable":             {errors.ErrUnsupported, errors.ErrUnsupported, true},
		"contested":          {nil, participant.ErrNotResolver, false},
		"silent":             {errDown, errDown, false},
		"silent, and unable": {errors.ErrUnsupported, errDown, false},
	} {
		t.Run(label, func(t *testing.T) {
			answers := map[string]error{"a": c.a, "b": c.b}
			d := directoryDriver(t, answers)
			id := d.begin("a", "b")
			if rep := d.request(commitDecided(id)); c.isAcknowledged {
				wantOutcome(t, rep, txn.OutcomeCommitted)
			} else {
				wantUnknown(t, rep)
				wantUnknown(t, d.request(protocol.Ask{ID: id}))
			}
			wantOutcome(t, d.request(protocol.Ask{ID: id, ForDisplay: true}), txn.OutcomeCommitted)
			clear(answers)
			wantOutcome(t, d.request(protocol.Ask{ID: id}), txn.OutcomeCommitted)
			// An answer that a client has received stays true.
			answers["a"], answers["b"] = errDown, errDown
			wantOutcome(t, d.request(protocol.Ask{ID: id}), txn.OutcomeCommitted)
		})
	}
}

func TestDeposedEpochAcknowledgesNothing(t *testing.T) {
	d := directoryDriver(t, map[string]error{"b": participant.ErrFenced})
	if rep := d.request(commitDecided(d.begin("a", "b"))); rep != nil ||
		!errors.Is(d.failed, participant.ErrFenced) {
		t.Errorf("the reply is %+v, and the epoch ends with %v", rep, d.failed)
	}
}

func TestPausedResourceConfirmsNothing(t *testing.T) {
	answers := map[string]error{"a": errDown, "b": errDown}
	d := directoryDriver(t, answers)
	id := d.begin("a", "b")
	wantUnknown(t, d.request(commitDecided(id)))
	clear(answers)
	setMode := func(name string, mode txn.ResourceMode) {
		if err := d.core.SetMode(name, mode); err != nil {
			t.Fatal(err)
		}
	}
	setMode("a", txn.ResourcePaused)
	setMode("b", txn.ResourcePaused)
	wantUnknown(t, d.request(protocol.Ask{ID: id}))
	setMode("a", txn.ResourceNormal)
	wantOutcome(t, d.request(protocol.Ask{ID: id}), txn.OutcomeCommitted)
}

func TestGrantNeedsConfirmation(t *testing.T) {
	answers := map[string]error{"a": errDown, "b": errDown}
	d := directoryDriver(t, answers)
	ask := protocol.Commit{Request: txn.CommitRequest{ID: d.begin("a", "b"), Delegate: 1}}
	wantUnknown(t, d.request(ask))
	clear(answers)
	if rep := d.request(ask); rep == nil || rep.Err != nil || rep.Result.Grant == nil {
		t.Errorf("the confirmed reply is %+v", rep)
	}
}

// TestHangingResourceDelaysRepliesOnce: b answers nothing, and a has confirmed.
func TestHangingResourceDelaysRepliesOnce(t *testing.T) {
	d := directoryDriver(t, nil)
	ids := []txn.ID{d.begin("a", "b"), d.begin("a", "b"), d.begin("a", "b")}
	var hanging []*Call
	d.late = func(call *Call) bool {
		hangs := call.Resource == "b" && call.What != Prepare
		if hangs {
			hanging = append(hanging, call)
		}
		return hangs
	}
	var waiting []protocol.ReqID
	for _, id := range ids[:2] {
		waiting = append(waiting, ReqOf(d.core.Request(commitDecided(id))))
		d.run()
	}
	if n := d.core.Waiting(); n != 2 {
		t.Fatalf("%d replies wait for b", n)
	}
	for _, call := range hanging {
		d.core.Answered(call, Answer{Err: errDown})
	}
	d.run()
	for _, req := range waiting {
		d.result(req)
	}
	votes := []txn.BranchVote{{Branch: 2, Vote: txn.VoteYes, Evidence: txn.Evidence{XID: 9,
		Identity: txn.Identity{System: 'b', Database: 1},
		Position: txn.Position{Timeline: 1, LSN: 100}}}}
	wantOutcome(t, d.request(protocol.Commit{Request: txn.CommitRequest{ID: ids[2], Votes: votes,
		Ack: txn.AckDecided}}), txn.OutcomeCommitted)
}

func TestUnconfirmedDelegateIsRefusedAndThenAvoided(t *testing.T) {
	d := directoryDriver(t, map[string]error{"a": errDown, "b": errDown})
	begin := protocol.Begin{Request: txn.BeginRequest{Resources: []string{"a", "b"}, Delegate: "a"}}
	if rep := d.request(begin); rep == nil || txn.ReasonOf(rep.Err) != txn.ReasonNotReady {
		t.Fatalf("the reply without a confirmation is %+v", rep)
	}
	if rep := d.request(begin); rep == nil || rep.Err != nil || rep.Begun.Delegate != 0 {
		t.Errorf("the next reply is %+v, want the classic plan", rep)
	}
}

// TestRollbackAfterAnIntentNeedsAConfirmation: a copy with the intent commits what is prepared.
func TestRollbackAfterAnIntentNeedsAConfirmation(t *testing.T) {
	answers := map[string]error{"a": errDown, "b": errDown}
	d := directoryDriver(t, answers)
	d.late = nil
	wantOutcome(t, d.request(protocol.Rollback{ID: d.begin("a", "b")}), txn.OutcomeRolledBack)

	id := d.begin("a", "b")
	d.request(protocol.Commit{Request: txn.CommitRequest{ID: id, Intent: true}})
	wantUnknown(t, d.request(protocol.Rollback{ID: id}))
	clear(answers)
	wantOutcome(t, d.request(protocol.Ask{ID: id}), txn.OutcomeRolledBack)
}

// TestOrphanWaitsForTheFirstMarkers: b takes longer than the wait for the resolver locks, and then
// lists a marker of the transaction that has a branch at a.
func TestOrphanWaitsForTheFirstMarkers(t *testing.T) {
	for _, slow := range []What{Describe, Hello, List} {
		d := restarted(t, func(call *Call, a *Answer) {
			if call.Resource == "b" {
				a.Description.Delegate = true
				a.Listing.Markers = []txn.ID{txn.NewID(7, 5)}
			}
		})
		var late *Call
		d.late = func(call *Call) bool {
			if late == nil && call.Resource == "b" && call.What == slow {
				late = call
			}
			return late == call
		}
		for i := range 30 {
			if d.tick(1e9); i == 20 {
				d.core.Answered(late, d.answer(late))
			}
		}
		if d.asked("a", List) < 3 || d.asked("a", Rollback) != 0 {
			t.Errorf("%s is slow, and the transaction is split: %q", slow, d.trace)
		}
	}
}
