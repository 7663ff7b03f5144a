package protocol

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/txn"
)

const notReady = string(txn.ReasonNotReady)

func (w *readWorld) barrier(id txn.ID, no txn.BranchNo) ReqID {
	return w.do(AwaitCommits{Request: txn.Barrier{ID: id, Branch: no}})
}

func (w *readWorld) wantVerdict(req ReqID, want string) {
	w.t.Helper()
	if got := w.verdict(req); got != want {
		w.t.Fatalf("the barrier says %s, want %s (%v)", got, want, w.replies[req].Err)
	}
}

// wantRefusalAt wants a refusal that names the resource, and says something more.
func (w *readWorld) wantRefusalAt(req ReqID, reason txn.Reason, resource, text string) {
	w.t.Helper()
	w.wantVerdict(req, string(reason))
	r, _ := errors.AsType[*txn.Refusal](w.replies[req].Err)
	if r.Resource != resource || !strings.Contains(r.Message, `"`+resource+`"`) ||
		!strings.Contains(r.Message, text) {
		w.t.Errorf("the refusal is at %q: %v; want it at %q, with %q", r.Resource, r, resource,
			text)
	}
}

// addSecondName registers the database of b again, as d.
func (w *readWorld) addSecondName() {
	w.do(Register{Name: "d", Kind: snapshotKind, Identity: readDatabase(1), Evidence: true,
		Position: txn.Position{Timeline: 1, LSN: 1}})
	w.persist()
	w.do(Swept{RM: 4, Identity: readDatabase(1), Position: txn.Position{Timeline: 1, LSN: 3}})
}

// reportDelegateCommit is the Commit of a client whose first branch, at a, has decided. The others
// are at the next resources. COMMIT is not durable yet.
func (w *readWorld) reportDelegateCommit(id txn.ID) {
	var votes []txn.BranchVote
	for i := range w.m.live[id].branches {
		votes = append(votes, vote(txn.BranchNo(i+1), i, 10))
	}
	votes[0].Vote = txn.VoteCommitted
	w.do(Commit{Request: txn.CommitRequest{ID: id, Votes: votes}})
}

func TestBarrierKnowsADatabaseUnderTwoNames(t *testing.T) {
	w := newReadWorld(t, Config{})
	w.addSecondName()
	waiter, id := w.begin("ad", ""), w.transfer(10)
	w.persist()
	req := w.barrier(waiter, 2)
	w.wantVerdict(req, "waits")
	w.applied(id, 2)
	w.wantVerdict(req, "ok")
	if got := w.replies[req].Passed.Resources; !slices.Equal(got, []string{"a", "d"}) {
		t.Errorf("the reply names the resources %q", got)
	}

	id = w.begin("ab", "b")
	w.wantVerdict(w.barrier(waiter, 1), "waits")
	if len(w.lookups) != 1 || w.lookups[0].RM != 2 || w.lookups[0].IDs[0] != id {
		t.Errorf("the lookups are %v, want one at b", w.lookups)
	}
}

func TestBarrierIgnoresOtherDatabasesAndLaterCommits(t *testing.T) {
	w := newReadWorld(t, Config{})
	waiter, first := w.begin("bc", ""), w.transfer(10)
	w.begin("ab", "a")
	w.wantVerdict(w.barrier(waiter, 2), "ok")
	req := w.barrier(waiter, 1)
	w.transfer(20)
	w.persist()
	w.wantVerdict(req, "waits")
	w.applied(first, 2)
	w.wantVerdict(req, "ok")
	if len(w.lookups) > 0 {
		t.Errorf("the lookups %v go to a delegate at which the caller has not been", w.lookups)
	}
}

// TestBarrierAsksTheDelegateOfAnEarlierEpoch: that epoch has committed the branch at b, and its
// COMMIT is lost. The caller has seen b, and goes on at c.
func TestBarrierAsksTheDelegateOfAnEarlierEpoch(t *testing.T) {
	w := newReadWorld(t, Config{})
	id := w.begin("abc", "a")
	w.reportDelegateCommit(id)
	w.applied(id, 2)
	w.crash()
	req := w.barrier(w.begin("bc", ""), 2)
	w.wantVerdict(req, "waits")
	w.do(MarkersFound{RM: 1, IDs: []txn.ID{id}})
	w.do(Finished{ID: id, Branch: 1, RM: 1, Act: ActDecide, Standing: txn.StandingCommitted,
		Votes: []txn.BranchVote{vote(2, 1, 10), vote(3, 2, 10)}})
	w.wantVerdict(req, "waits")
	w.applied(id, 3)
	w.wantVerdict(req, "ok")

	w.begin("abc", "a")
	w.wantVerdict(w.barrier(w.begin("bc", ""), 2), "ok")
}

func TestBarrierAwaitsACommitUndoneAheadOfItsRecord(t *testing.T) {
	w := newReadWorld(t, Config{})
	waiter, id := w.begin("ab", ""), w.begin("ab", "a")
	w.reportDelegateCommit(id)
	w.applied(id, 2)
	w.list(1, 2, SweptName{Name: txn.NameOf(id, 2), Ours: true})
	req := w.barrier(waiter, 2)
	w.wantVerdict(req, "waits")
	w.list(1, 2)
	w.wantVerdict(req, "ok")
}

func TestLookupAtAnotherDatabaseIsRefused(t *testing.T) {
	w := newReadWorld(t, Config{})
	w.begin("ab", "a")
	req := w.barrier(w.begin("ab", ""), 2)
	w.do(Swept{RM: 1, Identity: readDatabase(5)})
	w.do(MarkersFound{RM: 1})
	w.wantRefusalAt(req, txn.ReasonNotReady, "a", "another database")
}

func TestBarrierTimeoutNamesTheDatabase(t *testing.T) {
	for text, c := range map[string]struct {
		obstruct func(w *readWorld)
		resource string
	}{
		"has not applied the commit": {func(w *readWorld) { w.transfer(10) }, "b"},
		"has not said in time":       {func(w *readWorld) { w.begin("ab", "a") }, "a"},
		"has yet to be listed":       {func(w *readWorld) { w.register(1, 2) }, "b"},
	} {
		t.Run(text, func(t *testing.T) {
			w := newReadWorld(t, Config{})
			c.obstruct(w)
			req := w.barrier(w.begin("ab", ""), 2)
			w.tick(readWait - 1)
			w.wantVerdict(req, "waits")
			if next := w.m.NextTimer(); next != readWait {
				t.Errorf("the next timer is at %d", next)
			}
			w.tick(1)
			w.wantRefusalAt(req, txn.ReasonNotReady, c.resource, text)
		})
	}
}

func TestBarrierEndsBeforeItsCallerLeaves(t *testing.T) {
	w := newReadWorld(t, Config{})
	w.transfer(10)
	req := w.do(AwaitCommits{Request: txn.Barrier{ID: w.begin("ab", ""), Branch: 2}, Until: second})
	w.tick(second - 1)
	w.wantVerdict(req, notReady)
}

func TestFailoverEndsAWaitingBarrier(t *testing.T) {
	w := newReadWorld(t, Config{})
	w.transfer(10)
	req := w.barrier(w.begin("ab", ""), 2)
	w.list(1, 2)
	w.wantRefusalAt(req, txn.ReasonNotReady, "b", "has failed over")
}

func TestCanceledBarrierGetsNoReply(t *testing.T) {
	w := newReadWorld(t, Config{Shared: true})
	id, waiter := w.transfer(10), w.begin("ab", "")
	awaitsCommit, awaitsProof, stays := w.barrier(waiter, 2), w.barrier(waiter, 2),
		w.barrier(waiter, 2)
	w.do(Cancel{Of: AwaitCommits{Req: awaitsCommit}})
	w.applied(id, 2)
	w.do(Cancel{Of: AwaitCommits{Req: awaitsProof}})
	w.wantVerdict(stays, "waits")
	w.do(Confirmed{Round: w.round})
	w.wantVerdict(stays, "ok")
	w.wantVerdict(awaitsCommit, "waits")
	w.wantVerdict(awaitsProof, "waits")
}

func TestBarrierRefusesWrongRequests(t *testing.T) {
	w := newReadWorld(t, Config{})
	w.do(Register{Name: "c", Kind: snapshotKind, Identity: readDatabase(2), ReadOnly: true,
		Position: txn.Position{Timeline: 1, LSN: 3}})
	w.persist()
	id := w.begin("abc", "")
	w.wantRefusalAt(w.barrier(id, 3), txn.ReasonInvalid, "c", "use its primary")
	w.wantVerdict(w.barrier(id, 4), string(txn.ReasonInvalid))
	w.wantVerdict(w.barrier(id, 1), "ok")
	w.m.Configured([]string{"a"})
	w.wantRefusalAt(w.barrier(id, 2), txn.ReasonNoResource, "b", "no resource")
	w.m.Configured([]string{"a", "b"})
	w.wantVerdict(w.barrier(w.transfer(10), 1), string(txn.ReasonClosed))
	w.do(Rollback{ID: id})
	w.wantVerdict(w.barrier(id, 1), string(txn.ReasonRolledBack))
}

func TestBarrierLeavesOnlyTheClassicPlan(t *testing.T) {
	for plan, r := range map[txn.Plan]txn.CommitRequest{
		txn.PlanParallel: {Ack: txn.AckDecided},
		txn.PlanOnePhase: {Votes: []txn.BranchVote{{Branch: 2, Vote: txn.VoteReadOnly}}},
	} {
		// Without a barrier, with the announcement of calls, and with a barrier of a branch.
		for no, want := range map[int]txn.Plan{-1: plan, 0: txn.PlanUnset, 1: txn.PlanUnset} {
			w := newReadWorld(t, Config{})
			w.m.resources[0].canOnePhase = true
			if r.ID = w.begin("ab", ""); no >= 0 {
				w.wantVerdict(w.barrier(r.ID, txn.BranchNo(no)), "ok")
			}
			w.do(Commit{Request: r})
			if got := w.m.live[r.ID].plan; got != want {
				t.Errorf("plan %s before the votes, want %s (branch %d)", got, want, no)
			}
		}
	}
}

func TestVoteAfterAFailoverIsRetryable(t *testing.T) {
	for timeline, want := range map[uint32]txn.Outcome{
		1: txn.OutcomeCommitted, 2: txn.OutcomeRolledBack,
	} {
		w := newReadWorld(t, Config{})
		id := w.begin("ab", "")
		w.wantVerdict(w.barrier(id, 2), "ok")
		// A later barrier does not make up for the statements before it.
		w.list(1, timeline)
		w.wantVerdict(w.barrier(id, 2), "ok")
		votes := []txn.BranchVote{vote(1, 0, 10), vote(2, 1, 10)}
		votes[1].Evidence.Timeline = timeline
		req := w.do(Commit{Request: txn.CommitRequest{ID: id, Votes: votes, Ack: txn.AckDecided}})
		w.persist()
		r := w.replies[req].Result
		isRetryable := r.SQLState == txn.SerializationFailure && r.Resource == "b"
		if r.Outcome != want || isRetryable != (timeline == 2) {
			t.Errorf("a vote on timeline %d ends with %+v", timeline, r)
		}
	}
}

func TestDelegateGetsNoGrantAfterAFailover(t *testing.T) {
	for _, timeline := range []uint32{1, 2} {
		w := newReadWorld(t, Config{})
		id := w.begin("ab", "")
		w.wantVerdict(w.barrier(id, 1), "ok")
		w.list(0, timeline)
		req := w.do(Commit{Request: txn.CommitRequest{ID: id, Delegate: 1,
			Votes: []txn.BranchVote{vote(2, 1, 10)}}})
		w.persist()
		r := w.replies[req].Result
		isRetryable := r.SQLState == txn.SerializationFailure
		if (r.Grant != nil) != (timeline == 1) || isRetryable != (timeline == 2) {
			t.Errorf("the request on timeline %d ends with %+v", timeline, r)
		}
	}
}

func TestPartCommitsOnlyAfterABarrier(t *testing.T) {
	for hasBarrier, want := range map[bool]txn.Outcome{
		true: txn.OutcomeCommitted, false: txn.OutcomeRolledBack,
	} {
		w := newReadWorld(t, Config{})
		id := w.begin("a", "")
		w.wantVerdict(w.barrier(id, 0), "ok")
		w.do(Begin{Request: txn.BeginRequest{ID: id, Part: "p", Resources: []string{"b"}}})
		if hasBarrier {
			w.wantVerdict(w.barrier(id, 2), "ok")
		}
		req := w.do(Commit{Request: txn.CommitRequest{ID: id, Ack: txn.AckDecided,
			Votes: []txn.BranchVote{vote(1, 0, 10), vote(2, 1, 10)}}})
		w.persist()
		r := w.replies[req].Result
		if r.Outcome != want || strings.Contains(r.Reason, "GlobalIsolation") == hasBarrier {
			t.Errorf("with a barrier: %t, the transaction ends with %+v", hasBarrier, r)
		}
	}
}
