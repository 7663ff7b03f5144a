package participanttest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// The suite's log IDs are fixed, so they are recognizable in failure messages.
const (
	ownLog   txn.LogID = 0x0123_4567_89ab_cde
	otherLog txn.LogID = 0x0fed_cba9_8765_432
)

// suite is one run over one resource. Its methods are the tests.
type suite struct {
	Harness
	report *Report
	// epoch and seq only increase, so no test reuses a fence or a name of an earlier test.
	epoch txn.Epoch
	seq   txn.Seq
}

// Run checks a resource against the whole contract and returns the results. At the end of the test
// it logs them as a table, which `go test -v` shows. Call it once per resource: the resource must
// never have had a branch with one of the suite's log IDs.
func Run(t *testing.T, h Harness) *Report {
	t.Helper()
	report := &Report{Traits: h.Traits, Owners: h.Foreign != nil}
	s := &suite{Harness: h, report: report}
	t.Cleanup(func() { t.Log(report) })
	for _, c := range Cases() {
		test := func(t *testing.T) { c.test(s, t) }
		switch {
		case s.hasTrait(c.Needs):
			report.runCase(t, c.Name, Passed, test)
		case c.Instead != "":
			report.runCase(t, c.Name, PassedInstead, test)
		default:
			report.Results = append(report.Results, Result{c.Name, NotAsked})
		}
	}
	return report
}

// open opens an adapter that is closed at the test's end.
func (s *suite) open(t *testing.T) participant.Resource {
	t.Helper()
	r, err := s.Open(t)
	if err != nil {
		t.Fatalf("open: %v", err)
	}
	t.Cleanup(func() { s.close(t, r) })
	return r
}

func (s *suite) close(t *testing.T, r participant.Resource) {
	t.Helper()
	if c, ok := r.(participant.Closer); ok {
		if err := c.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	}
}

// nextFence starts a new epoch of the suite's log.
func (s *suite) nextFence() txn.Fence {
	s.epoch++
	return txn.Fence{Log: ownLog, Epoch: s.epoch, LSN: uint64(s.epoch) * 1000}
}

// nextName returns an unused branch name.
func (s *suite) nextName() txn.Name {
	s.seq++
	return txn.Name{Log: ownLog, Seq: s.seq, Branch: 1}
}

// nextInOtherLog returns a fence and an unused branch name for otherLog.
func (s *suite) nextInOtherLog(f txn.Fence) (txn.Fence, txn.Name) {
	n := s.nextName()
	n.Log = otherLog
	return txn.Fence{Log: otherLog, Epoch: s.epoch, LSN: f.LSN}, n
}

func keyOf(n txn.Name) string { return fmt.Sprintf("k%d", n.Seq) }

func branchesOf(names ...txn.Name) []participant.Branch {
	b := make([]participant.Branch, len(names))
	for i := range b {
		b[i].Name = names[i]
	}
	return b
}

// beginBranch starts a branch with one write and leaves it unprepared.
func (s *suite) beginBranch(
	t *testing.T, r participant.Resource, f txn.Fence,
) (participant.Branch, Work) {
	t.Helper()
	name := s.nextName()
	return participant.Branch{Name: name}, s.Begin(t, r, f, name, keyOf(name))
}

// prepareBranch starts and prepares a branch, and returns it with the evidence of its Yes vote.
func (s *suite) prepareBranch(
	t *testing.T, r participant.Resource, f txn.Fence,
) participant.Branch {
	t.Helper()
	return s.prepareNamed(t, r, f, s.nextName())
}

func (s *suite) prepareNamed(
	t *testing.T, r participant.Resource, f txn.Fence, name txn.Name,
) participant.Branch {
	t.Helper()
	v := s.Begin(t, r, f, name, keyOf(name)).Prepare(t)
	if v.Vote != txn.VoteYes {
		t.Fatalf("ordinary work voted %v: %s", v.Vote, v.Reason)
	}
	switch {
	case v.Evidence.Identity.IsZero():
		// The coordinator rejects a Yes without the resource's identity.
		t.Error("a Yes came without an identity")
	case s.Traits.Proof == ProofEvidence && v.Evidence.XID == 0:
		t.Error("a Yes came without evidence")
	}
	return participant.Branch{Name: name, Evidence: v.Evidence}
}

// callOne makes a call for one branch and returns its finding.
func callOne(
	t *testing.T, call resourceCall, f txn.Fence, b participant.Branch,
) participant.Finding {
	t.Helper()
	got, err := call(context.Background(), f, []participant.Branch{b})
	if err != nil {
		t.Fatal(err)
	}
	if len(got) != 1 {
		t.Fatalf("%d findings for one branch", len(got))
	}
	return got[0]
}

type resourceCall func(
	context.Context, txn.Fence, []participant.Branch,
) ([]participant.Finding, error)

// assertStanding checks the result of a call for one branch.
func assertStanding(
	t *testing.T, call resourceCall, f txn.Fence, b participant.Branch, want txn.Standing,
) {
	t.Helper()
	got := callOne(t, call, f, b)
	if got.Standing != want {
		t.Errorf("standing %v (%s), want %v", got.Standing, got.Reason, want)
	}
	if got.Reason == "" && (want == txn.StandingForeign || want == txn.StandingHeld) {
		t.Errorf("%v without a reason", want)
	}
}

// expectedStanding returns the required result for a finished branch: its real outcome if the
// adapter can prove it, and otherwise Gone.
func (s *suite) expectedStanding(b participant.Branch, ended txn.Standing) txn.Standing {
	switch {
	case s.Traits.Proof == ProofMemory:
		return ended
	case s.Traits.Proof == ProofEvidence && !b.Evidence.IsZero():
		return ended
	}
	return txn.StandingGone
}

// assertEffect checks whether the branch's write is visible to readers.
func (s *suite) assertEffect(t *testing.T, r participant.Resource, name txn.Name, want bool) {
	t.Helper()
	if got := s.Effect(t, r, keyOf(name)); got != want {
		t.Errorf("effect visible: %v, want %v", got, want)
	}
}

// findInListing reports whether List returns the branch, and whether it is marked Ours.
func findInListing(
	t *testing.T, r participant.Resource, f txn.Fence, name txn.Name,
) (there, ours bool) {
	t.Helper()
	l, err := r.List(context.Background(), f)
	if err != nil {
		t.Fatal(err)
	}
	for _, b := range l.Branches {
		if b.Name == name {
			if there {
				t.Errorf("%s is listed twice", name)
			}
			there, ours = true, b.Ours
		}
	}
	return there, ours
}

// assertNotListed checks that List omits the branch. what describes the branch in a failure.
func assertNotListed(
	t *testing.T, r participant.Resource, f txn.Fence, name txn.Name, what string,
) {
	t.Helper()
	if there, _ := findInListing(t, r, f, name); there {
		t.Errorf("%s is listed as prepared", what)
	}
}

// commitConcurrently runs the same commit call in several goroutines. A concurrent call may return
// Unknown, but a final call must return the expected outcome.
func (s *suite) commitConcurrently(
	t *testing.T, r participant.Resource, call resourceCall, f txn.Fence,
	batch []participant.Branch, after func(participant.Branch) txn.Standing,
) {
	t.Helper()
	var wg sync.WaitGroup
	for range 6 {
		wg.Go(func() {
			got, err := call(context.Background(), f, batch)
			if err != nil || len(got) != len(batch) {
				t.Errorf("%d findings, %v", len(got), err)
				return
			}
			for i, g := range got {
				if !slices.Contains([]txn.Standing{txn.StandingCommitted, txn.StandingUnknown,
					after(batch[i])}, g.Standing) {
					t.Errorf("%s: %v (%s)", batch[i].Name, g.Standing, g.Reason)
				}
			}
		})
		wg.Go(func() {
			if _, err := r.List(context.Background(), f); err != nil {
				t.Errorf("list: %v", err)
			}
		})
	}
	wg.Wait()
	for _, b := range batch {
		assertStanding(t, call, f, b, after(b))
		s.assertEffect(t, r, b.Name, true)
	}
}

// requestVote calls Prepare for one branch.
func requestVote(
	t *testing.T, r participant.Resource, f txn.Fence, name txn.Name,
) participant.Vote {
	t.Helper()
	votes, err := r.Prepare(context.Background(), f, branchesOf(name))
	if err != nil {
		t.Fatal(err)
	}
	if len(votes) != 1 {
		t.Fatalf("%d votes for one branch", len(votes))
	}
	return votes[0]
}
