package core

import (
	"testing"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

var failedChecks = []participant.Check{{Level: participant.LevelFail, What: "PREPARE failed"}}

func TestFullServerIsNotMisconfigured(t *testing.T) {
	d := newDriver(t, 1)
	d.bend = func(_ *Call, a *Answer) {
		a.Description.Checks, a.Description.Used, a.Description.Limit = failedChecks, 5, 5
	}
	d.tick(fullCheckEvery)
	d.tick(1e9)
	d.begin("b")
}

func TestOneFailedCheckRefusesNothing(t *testing.T) {
	d := newDriver(t, 1)
	checks := 0
	d.bend = func(call *Call, a *Answer) {
		if call.IsQuick && call.Resource == "b" {
			checks++
			a.Description.Checks = failedChecks
		}
	}
	for range 60 {
		d.tick(1e9)
		d.begin("b")
	}
	if checks != 2 {
		t.Errorf("%d quick checks in a minute, want 2", checks)
	}
}

func TestSweepsContinueAfterRejectedLogin(t *testing.T) {
	d := newDriver(t, 1)
	listings := 0
	d.bend = func(call *Call, a *Answer) {
		if call.What == Describe {
			*a = Answer{Err: stateError("28P01")}
		} else if call.What == List {
			listings++
		}
	}
	d.tick(quickCheckEvery)
	d.refused(d.ask(both, 0), txn.ReasonNotReady, "28P01")
	listings = 0
	if d.tick(1e9); listings == 0 {
		t.Error("the sweeps have stopped")
	}
}

func TestIdentityIsAcceptedOnce(t *testing.T) {
	d := newDriver(t, 1)
	mon := d.core.byName["b"].monitor
	mon.resource.AcceptIdentity = true
	replace := func(system uint64) {
		d.bend = func(call *Call, a *Answer) {
			if call.Resource == "b" {
				a.Description.Identity.System, a.Listing.Identity.System = system, system
			}
		}
		mon.needsDescribe = true
		d.tick(1e9)
	}
	replace(100)
	d.begin("b")
	replace(101)
	if mon.status.Err == nil {
		t.Fatal("a second replacement was accepted")
	}
	d.refused(d.ask(both, 0), txn.ReasonNotReady, "its address leads to")
}
