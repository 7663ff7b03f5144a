package core

import (
	"errors"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// TestManyOrphansDoNotStallOthers: while the long listing of one resource is evaluated, a
// transaction at another one is served after each part. All orphans are finished in the end.
func TestManyOrphansDoNotStallOthers(t *testing.T) {
	const orphans = 50_000
	d := newDriver(t, 1)
	left := map[txn.Name]bool{}
	d.bend = func(call *Call, a *Answer) {
		switch {
		case call.Resource != "a":
		case call.What == List:
			for name := range left {
				a.Listing.Branches = append(a.Listing.Branches,
					participant.Listed{Name: name, Ours: true})
			}
		case call.What == Rollback:
			for _, b := range call.Branches {
				delete(left, b.Name)
			}
		}
	}
	over := d.serve("a")
	d.core.Request(protocol.Rollback{ID: over})
	d.run()
	for i := range orphans {
		left[txn.NameOf(over, txn.BranchNo(i+1))] = true
	}
	served := 0
	for range 20 {
		d.now += 1e9
		d.core.Tick(d.now)
		for d.step() {
			if d.core.machine.Sweeping(d.core.machine.RM("a")) {
				d.core.Request(protocol.Rollback{ID: d.serve("b")})
				served++
			}
		}
	}
	if len(left) > 0 || served < orphans/1000 {
		t.Errorf("%d orphans are left; %d transactions were served meanwhile", len(left), served)
	}
}

// serve starts a transaction, which must be answered by the next work, and returns its id.
func (d *driver) serve(resource string) txn.ID {
	d.t.Helper()
	e := d.core.Request(protocol.Begin{Request: txn.BeginRequest{Resources: []string{resource}}})
	d.step()
	for _, r := range d.replies {
		if r.Req == ReqOf(e) && r.Err == nil {
			return r.Begun.ID
		}
	}
	d.t.Fatalf("no transaction at %s: %+v", resource, d.replies[len(d.replies)-1])
	return txn.ID{}
}

// TestBranchesOfASilentResourceGrowOlder: while a resource does not answer, its prepared branches
// stay, and their age must rise, or nobody is notified.
func TestBranchesOfASilentResourceGrowOlder(t *testing.T) {
	d := newDriver(t, 1)
	id, down := d.begin("b"), false
	d.bend = func(call *Call, a *Answer) {
		switch {
		case call.Resource != "b" || call.What != List:
		case down:
			*a = Answer{Err: errors.New("connection refused")}
		default:
			a.Listing.Branches = []participant.Listed{{Name: txn.NameOf(id, 1), Ours: true,
				Age: 3 * time.Second}}
		}
	}
	d.tick(1e9)
	down = true
	d.tick(1e9)
	d.tick(outageAfter)
	if b := d.core.Resources()[1]; b.Up || b.InDoubt != 1 || b.Oldest != 14*time.Second {
		t.Errorf("up %v, %d in doubt, the oldest for %v", b.Up, b.InDoubt, b.Oldest)
	}
}

// TestSetUpIsCheckedAgain: what an operator changes for the worse is reported once,
// and new branches are refused until it is corrected.
func TestSetUpIsCheckedAgain(t *testing.T) {
	d := newDriver(t, 1)
	const fault = "max_prepared_transactions is 0"
	d.bend = func(call *Call, a *Answer) {
		if call.What == Describe && call.Resource == "b" {
			a.Description.Checks = []participant.Check{{Level: participant.LevelFail, What: fault}}
		}
	}
	reported := func() (n int) {
		for _, line := range d.trace {
			if line == "resource is not available; trying again until it is" {
				n++
			}
		}
		return n
	}
	d.tick(protocol.Instant(29 * time.Second))
	if n := reported(); n != 0 {
		t.Errorf("reported %d times before the check is due", n)
	}
	for range 3 {
		d.tick(protocol.Instant(time.Hour))
	}
	if n := reported(); n != 1 {
		t.Errorf("reported %d times in three hours", n)
	}
	d.refused(d.ask(both, 0), txn.ReasonNotReady, fault)
	d.bend = func(*Call, *Answer) {}
	d.tick(1e9)
	d.begin("b")
}
