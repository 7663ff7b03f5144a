package protocol

import (
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/txn"
)

// beginWithPart starts a transaction with the client's branch 1 at a, and a part's branch 2 at b.
func beginWithPart(t *testing.T, cfg Config) (*Machine, txn.CommitRequest) {
	t.Helper()
	m := New(NewState(testLog), cfg, 0)
	r := txn.CommitRequest{Attached: []txn.BranchNo{1}}
	for i, name := range []string{"a", "b"} {
		ev := txn.Evidence{Identity: txn.Identity{System: uint64(i + 1), Database: 7},
			Position: txn.Position{Timeline: 1}, XID: 9}
		stepDurably(m, Register{Name: name, Kind: "mysql", Identity: ev.Identity,
			Position: ev.Position, Evidence: true})
		r.Votes = append(r.Votes,
			txn.BranchVote{Branch: txn.BranchNo(i + 1), Vote: txn.VoteYes, Evidence: ev})
	}
	begin := Begin{Req: 1, Request: txn.BeginRequest{Resources: []string{"a"}}}
	r.ID = stepDurably(m, begin).Replies[0].Begun.ID
	stepDurably(m, Begin{Request: txn.BeginRequest{ID: r.ID, Part: "p", Resources: []string{"b"}}})
	return m, r
}

// stepDurably returns the effects of an event after its records have become durable.
func stepDurably(m *Machine, e Event) Ready {
	m.Step(e)
	m.Step(Persisted{Index: m.lastIndex})
	return m.Ready()
}

func newAwaitRelease(req ReqID, id txn.ID) Begin {
	return Begin{Req: req,
		Request: txn.BeginRequest{ID: id, Part: "p", Attached: []txn.BranchNo{2}}}
}

func checkDeferred(t *testing.T, r Ready, want ...bool) {
	t.Helper()
	var got []bool
	for _, m := range r.Messages {
		got = append(got, m.Deferred)
	}
	if !slices.Equal(got, want) {
		t.Errorf("deferred messages: %v, want %v", got, want)
	}
}

func TestWaitingCallerEndsTheDeferral(t *testing.T) {
	m, r := beginWithPart(t, Config{})
	checkDeferred(t, stepDurably(m, Commit{Req: 2, Request: r}), true, false)
	checkDeferred(t, stepDurably(m, Commit{Req: 3, Request: txn.CommitRequest{ID: r.ID}}), false)
	checkDeferred(t, stepDurably(m, Commit{Req: 4, Request: txn.CommitRequest{ID: r.ID}}))
}

func TestBarrierEndsTheDeferral(t *testing.T) {
	m, r := beginWithPart(t, Config{})
	stepDurably(m, Commit{Req: 2, Request: r})
	begin := Begin{Req: 3, Request: txn.BeginRequest{Resources: []string{"a", "b"}}}
	barrier := AwaitCommits{Req: 4}
	barrier.Request.ID, barrier.Request.Branch = stepDurably(m, begin).Replies[0].Begun.ID, 1
	checkDeferred(t, stepDurably(m, barrier), false)
}

func TestWaitingPartsDoNotLockOutTheCommit(t *testing.T) {
	m, r := beginWithPart(t, Config{MaxWaiters: 1})
	stepDurably(m, newAwaitRelease(2, r.ID))
	stepDurably(m, Cancel{Of: newAwaitRelease(2, r.ID)})
	if got := stepDurably(m, newAwaitRelease(3, r.ID)).Replies; len(got) != 0 {
		t.Fatalf("replies before the decision: %+v", got)
	}
	err := stepDurably(m, newAwaitRelease(4, r.ID)).Replies[0].Err
	if txn.ReasonOf(err) != txn.ReasonOverloaded {
		t.Errorf("a part beyond the limit: %v", err)
	}
	r.Attached = nil
	ready := stepDurably(m, Commit{Req: 5, Request: r})
	checkDeferred(t, ready, false, false)
	if len(ready.Replies) != 1 || ready.Replies[0].Req != 3 {
		t.Fatalf("replies: %+v", ready.Replies)
	}
	if b := ready.Replies[0].Begun.Existing.Branches; b[0].Released || !b[1].Released {
		t.Errorf("branches: %+v", b)
	}
}
