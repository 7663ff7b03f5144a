package core

import (
	"errors"
	"testing"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// restarted is a core whose log has handed out sequences before, and whose resource a lists a
// branch of one. Nothing is known of that transaction, so it is to be rolled back.
func restarted(t *testing.T, bend func(*Call, *Answer)) *driver {
	state := protocol.NewState(7)
	if err := state.Apply(protocol.RangeRecord{Low: 1, High: 100}); err != nil {
		t.Fatal(err)
	}
	orphan := txn.Name{Log: 7, Seq: 5, Branch: 1}
	return startDriver(t, 1, state, func(call *Call, a *Answer) {
		if call.What == List && call.Resource == "a" {
			a.Listing.Branches = []participant.Listed{{Name: orphan, Ours: true}}
		}
		bend(call, a)
	})
}

// TestRightsComeBeforeRecovery: an older epoch that still runs could commit at b what this one
// rolls back at a, so b is told of this epoch first. Here b takes its time.
func TestRightsComeBeforeRecovery(t *testing.T) {
	var late []*Call
	slow := true
	d := restarted(t, func(*Call, *Answer) {})
	d.late = func(call *Call) bool {
		// Only Hello: until b is described and listed, orphans wait for its markers anyway.
		if slow && call.Resource == "b" && call.What == Hello {
			late = append(late, call)
			return true
		}
		return false
	}
	for range 8 {
		d.tick(1e9)
	}
	if d.asked("a", List) == 0 || d.asked("a", Rollback) != 0 {
		t.Errorf("before b was told: %q", d.trace)
	}
	slow = false
	for _, call := range late {
		d.core.Answered(call, d.answer(call))
	}
	d.run()
	d.tick(2e9)
	if d.asked("b", Hello) != 1 || d.asked("a", Rollback) != 1 {
		t.Errorf("after b was told: %q", d.trace)
	}
}

// TestDeadResourceDoesNotStopRecovery: b cannot be told.
func TestDeadResourceDoesNotStopRecovery(t *testing.T) {
	for _, what := range []What{Describe, Hello} {
		d := restarted(t, func(call *Call, a *Answer) {
			if call.Resource == "b" && call.What == what {
				a.Err = errors.New("connection refused")
			}
		})
		d.run()
		d.tick(2e9)
		if d.asked("a", Rollback) != 1 {
			t.Errorf("%s fails at b: %q", what, d.trace)
		}
	}
}

// intended is a log with intents about a and b that no epoch has decided.
func intended(t *testing.T, n int) *protocol.State {
	t.Helper()
	state := protocol.NewState(7)
	apply := func(r protocol.Record) {
		if err := state.Apply(r); err != nil {
			t.Fatal(err)
		}
	}
	var branches []protocol.CommitBranch
	for i, name := range "ab" {
		evidence := txn.Evidence{Identity: txn.Identity{System: uint64(name), Database: 1},
			Position: txn.Position{Timeline: 1, LSN: 100}}
		no := protocol.RM(i + 1)
		branches = append(branches,
			protocol.CommitBranch{Branch: txn.BranchNo(no), RM: no, Evidence: evidence})
		apply(protocol.ResourceRecord{RM: no, Name: string(name), Kind: "test",
			Identity: evidence.Identity, Position: evidence.Position})
	}
	apply(protocol.RangeRecord{Low: 1, High: txn.Seq(n + 1)})
	for i := range n {
		apply(protocol.IntentRecord{ID: txn.NewID(7, txn.Seq(i+1)), Branches: branches})
	}
	return state
}

// TestNoLookWithoutTheRight: the older owner of a shared log may still tell a client that a branch
// at b counts as prepared, until this epoch has the resolver lock there.
func TestNoLookWithoutTheRight(t *testing.T) {
	refuses := true
	d := startDriver(t, 1, intended(t, 100), func(call *Call, a *Answer) {
		if refuses && call.Resource == "b" && call.What == Hello {
			a.Err = participant.ErrNotResolver
		}
	})
	for range 3 {
		d.run()
		d.tick(2e9)
	}
	if d.asked("a", Inquire) == 0 || d.asked("b", Inquire) != 0 {
		t.Errorf("without the right at b: %q", d.trace)
	}
	// Those that wait for b are not looked at again until it answers.
	if n := testing.AllocsPerRun(100, d.core.maybeEndTakeover); n != 0 {
		t.Errorf("a tick without news moves what waits for b: %.0f allocations", n)
	}
	refuses = false
	d.tick(2e9)
	d.run()
	if d.asked("b", Inquire) == 0 {
		t.Errorf("with the right: %q", d.trace)
	}
}
