package core

import (
	"context"
	"testing"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

var prefetch = txn.BeginRequest{Resources: both.Resources, Ahead: true}

// loseRoute makes all calls to b fail until restore is called. One poll has failed on return.
func (d *driver) loseRoute() (restore func()) {
	d.bend = func(call *Call, a *Answer) {
		if call.Resource == "b" {
			silent(call, a)
		}
	}
	d.tick(1e9)
	return func() { d.bend = func(*Call, *Answer) {} }
}

// holdListings starts a poll of b. The result points to the latest listing, which has no response.
func (d *driver) holdListings() **Call {
	var held *Call
	d.late = func(call *Call) bool {
		if call.Resource == "b" && call.What == List {
			held = call
		}
		return call == held
	}
	d.tick(1e9)
	return &held
}

func (d *driver) wantAdmitted(e protocol.Event, isAdmitted bool) {
	d.t.Helper()
	if d.served(e) != isAdmitted {
		d.t.Errorf("reply %+v, want admitted: %t", d.reply(e), isAdmitted)
	}
}

func TestUnreachableResourceTakesNoWork(t *testing.T) {
	d := newDriver(t, 1)
	running := d.begin("a")
	restore := d.loseRoute()
	d.refused(d.ask(prefetch, 0), txn.ReasonNotReady, "connection refused")
	polls := d.asked("b", List)
	begin := d.ask(both, 0)
	enlist := d.ask(txn.BeginRequest{ID: running, Resources: []string{"b"}}, 0)
	d.begin("a")
	d.tick(minPollInterval)
	d.refused(begin, txn.ReasonNotReady, "b cannot take part", "connection refused")
	d.refused(enlist, txn.ReasonNotReady, "b cannot take part")
	if n := d.asked("b", List) - polls; n != 1 {
		t.Errorf("two requests caused %d polls, want 1", n)
	}
	restore()
	begin = d.ask(both, 0)
	d.tick(minPollInterval)
	d.wantAdmitted(begin, true)
}

func TestOlderPollRefusesNoBegin(t *testing.T) {
	d := newDriver(t, 1)
	d.loseRoute()()
	held := d.holdListings()
	begin := d.ask(both, 0)
	d.late = nil
	d.core.Answered(*held, Answer{Err: context.Canceled})
	d.tick(minPollInterval)
	d.wantAdmitted(begin, true)
}

func TestSlowPollRefusesNoBegin(t *testing.T) {
	d := newDriver(t, 1)
	held := d.holdListings()
	running := d.begin("a", "b")
	d.tick(maxSilence)
	begin := d.ask(both, 0)
	d.wantAdmitted(begin, false)
	d.commit(running) // The resource responds to these calls.
	d.run()
	d.wantAdmitted(begin, true)

	d.late = nil
	d.core.Answered(*held, Answer{Err: context.DeadlineExceeded})
	d.wantAdmitted(d.ask(both, 0), true)
}

func TestSilentResourceRefusesWithoutWaiting(t *testing.T) {
	d := newDriver(t, 1)
	held := d.holdListings()
	d.tick(maxSilence)
	waiting := d.ask(both, 0)
	d.core.Answered(*held, Answer{Err: context.DeadlineExceeded})
	d.run()
	d.refused(waiting, txn.ReasonNotReady, "deadline exceeded")
	d.refused(d.ask(both, 0), txn.ReasonNotReady, "deadline exceeded")
	d.core.Answered(*held, d.answer(*held))
	d.wantAdmitted(d.ask(both, 0), true)
}

func TestSlowPeriodicCheckDelaysNoBegin(t *testing.T) {
	d := newDriver(t, 1)
	checks := d.asked("b", Describe)
	d.late = func(call *Call) bool { return call.What == Describe }
	d.tick(quickCheckEvery)
	d.tick(maxSilence)
	if d.asked("b", Describe) == checks {
		t.Fatal("no check has started")
	}
	d.wantAdmitted(d.ask(both, 0), true)
}

func TestResourceWithoutResolverLockTakesNoWork(t *testing.T) {
	d := starting(t, func(call *Call, a *Answer) {
		if call.What == Hello {
			silent(call, a)
		}
	})
	begin := d.ask(both, 0)
	d.tick(minPollInterval)
	d.refused(begin, txn.ReasonNotReady, "to finish branches")
}
