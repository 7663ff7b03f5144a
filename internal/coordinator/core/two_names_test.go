package core

import (
	"testing"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

func TestBranchIsBlockedOnlyIfNoNameOfItsDatabaseCanFinishIt(t *testing.T) {
	for _, c := range []struct {
		lockOfB    uint64
		blockedAtB string
		want       int
	}{{1, "", 0}, {1, "no grant", 1}, {2, "", 1}} {
		d := newDriver(t, 1)
		name := txn.NameOf(d.begin("b"), 1)
		d.bend = func(call *Call, a *Answer) {
			b := participant.Listed{Name: name, Blocked: "no grant"}
			if a.Listing.Right = 1; call.Resource == "b" {
				a.Listing.Right, b.Blocked, b.Ours = c.lockOfB, c.blockedAtB, c.blockedAtB == ""
			}
			a.Listing.Branches = []participant.Listed{b}
		}
		d.tick(1e9)
		d.tick(1e9)
		if got := d.core.Resources()[0].Blocked; got != c.want {
			t.Errorf("%+v: %d branches are blocked", c, got)
		}
	}
}
