package participanttest

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

func (s *suite) asDelegate(t *testing.T, r participant.Resource) participant.Delegate {
	t.Helper()
	d, ok := r.(participant.Delegate)
	if !ok {
		t.Fatal("the traits promise a delegate, and the adapter is no participant.Delegate")
	}
	return d
}

// decisionOf returns the votes of two other branches, unique to name, and their encoding.
func decisionOf(name txn.Name) (votes []txn.BranchVote, decision []byte) {
	votes = []txn.BranchVote{
		{Branch: 2, Vote: txn.VoteYes, Evidence: txn.Evidence{
			Identity: txn.Identity{System: 1<<63 + 7, Database: 5},
			Position: txn.Position{Timeline: 3, LSN: 1 << 40}, XID: uint64(name.Seq)}},
		{Branch: 3, Vote: txn.VoteReadOnly},
	}
	return votes, txn.AppendDecision(nil, votes)
}

// commitWithMarker begins a branch and commits it with its marker, as a client would.
func (s *suite) commitWithMarker(
	t *testing.T, r participant.Resource, f txn.Fence,
) participant.Branch {
	t.Helper()
	b, w := s.beginBranch(t, r, f)
	s.assertClientCommit(t, r, b.Name, w, txn.VoteCommitted)
	return b
}

// assertClientCommit makes the client commit with its marker, and checks the vote and the effect.
func (s *suite) assertClientCommit(
	t *testing.T, r participant.Resource, name txn.Name, w Work, want txn.Vote,
) {
	t.Helper()
	_, decision := decisionOf(name)
	v := s.Decide(t, w, decision)
	if v.Vote != want || want == txn.VoteNo && v.Reason == "" {
		t.Errorf("commit by the client: vote %v (%s), want %v", v.Vote, v.Reason, want)
	}
	if want == txn.VoteCommitted && v.Evidence.Identity.IsZero() {
		t.Error("commit by the client came without evidence")
	}
	s.assertEffect(t, r, name, want == txn.VoteCommitted)
}

// assertDecide checks the result of Decide for one branch.
func (s *suite) assertDecide(
	t *testing.T, d participant.Delegate, f txn.Fence, b participant.Branch, want txn.Standing,
) {
	t.Helper()
	got := callOne(t, d.Decide, f, b)
	if got.Standing != want {
		t.Errorf("decided %v (%s), want %v", got.Standing, got.Reason, want)
	}
	if known := got.Standing != txn.StandingUnknown; known == got.Evidence.Identity.IsZero() {
		t.Errorf("decided %v with evidence %+v", got.Standing, got.Evidence)
	}
	if got.Standing == txn.StandingUnknown && got.Reason == "" {
		t.Error("unknown without a reason")
	}
	var votes []txn.BranchVote
	if got.Standing == txn.StandingCommitted {
		votes, _ = decisionOf(b.Name)
	}
	if !slices.Equal(got.Votes, votes) {
		t.Errorf("decided %v with the votes %+v, want %+v", got.Standing, got.Votes, votes)
	}
}

// testDelegateDescribed checks that the description matches the traits. An adapter without the
// capability must reject the calls without any effect.
func (s *suite) testDelegateDescribed(t *testing.T) {
	r, f := s.open(t), s.nextFence()
	got := mustDescribe(t, r)
	if got.Delegate != s.Traits.Delegate {
		t.Errorf("takes decisions: %v, the traits say %v", got.Delegate, s.Traits.Delegate)
	}
	able, has := r.(participant.Delegate)
	if s.Traits.Delegate || !has {
		return
	}
	name := s.nextName()
	if _, err := able.Decide(t.Context(), f, branchesOf(name)); err == nil {
		t.Error("an adapter without the capability answered")
	}
	if err := able.RemoveMarkers(t.Context(), f, []txn.ID{name.ID()}); err == nil {
		t.Error("an adapter without the capability removed markers")
	}
}

// testDelegateNever checks that Decide aborts a transaction without a marker. A later commit by the
// client must fail, also after a crash.
func (s *suite) testDelegateNever(t *testing.T) {
	r, f := s.open(t), s.nextFence()
	d := s.asDelegate(t, r)
	b, w := s.beginBranch(t, r, f)
	for range 2 {
		s.assertDecide(t, d, f, b, txn.StandingRolledBack)
	}
	s.assertClientCommit(t, r, b.Name, w, txn.VoteNo)
	s.assertDecide(t, d, f, b, txn.StandingRolledBack)

	never := participant.Branch{Name: s.nextName()}
	s.assertDecide(t, d, f, never, txn.StandingRolledBack)
	r = s.Crash(t, r)
	d = s.asDelegate(t, r)
	// A duplicate of the client's work must fail too.
	late := s.Begin(t, r, f, never.Name, keyOf(never.Name))
	s.assertClientCommit(t, r, never.Name, late, txn.VoteNo)
	for _, b := range []participant.Branch{b, never} {
		s.assertDecide(t, d, s.nextFence(), b, txn.StandingRolledBack)
		s.assertEffect(t, r, b.Name, false)
	}
}

// testDelegateCommits checks that Decide returns the votes of a commit marker, also on a retry,
// after a crash and in later epochs.
func (s *suite) testDelegateCommits(t *testing.T) {
	r, f := s.open(t), s.nextFence()
	d := s.asDelegate(t, r)
	b := s.commitWithMarker(t, r, f)
	for range 2 {
		s.assertDecide(t, d, f, b, txn.StandingCommitted)
		s.assertEffect(t, r, b.Name, true)
	}
	unasked := s.commitWithMarker(t, r, f)
	r = s.Crash(t, r)
	d = s.asDelegate(t, r)
	for _, b := range []participant.Branch{b, unasked} {
		s.assertDecide(t, d, s.nextFence(), b, txn.StandingCommitted)
		s.assertEffect(t, r, b.Name, true)
	}
}

// testDelegateInProgress checks that Decide returns Unknown while the marker is uncommitted.
func (s *suite) testDelegateInProgress(t *testing.T) {
	r, f := s.open(t), s.nextFence()
	d := s.asDelegate(t, r)
	for _, commit := range []bool{true, false} {
		b, w := s.beginBranch(t, r, f)
		_, decision := decisionOf(b.Name)
		end := s.Mark(t, w, decision)
		s.assertDecide(t, d, f, b, txn.StandingUnknown)
		s.assertEffect(t, r, b.Name, false)
		end(commit)
		want := txn.StandingRolledBack
		if commit {
			want = txn.StandingCommitted
		}
		s.assertDecide(t, d, f, b, want)
		s.assertEffect(t, r, b.Name, commit)
	}
}

// testDelegateCrashed checks that a crash discards an uncommitted marker, so Decide aborts.
func (s *suite) testDelegateCrashed(t *testing.T) {
	r, f := s.open(t), s.nextFence()
	b, w := s.beginBranch(t, r, f)
	_, decision := decisionOf(b.Name)
	s.Mark(t, w, decision)
	r = s.Crash(t, r)
	d := s.asDelegate(t, r)
	s.assertDecide(t, d, f, b, txn.StandingRolledBack)
	s.assertEffect(t, r, b.Name, false)
}

// testDelegateRaces makes the client and the coordinator write their markers concurrently. Both
// must report the same outcome.
func (s *suite) testDelegateRaces(t *testing.T) {
	r, f := s.open(t), s.nextFence()
	d := s.asDelegate(t, r)
	for range 20 {
		b, w := s.beginBranch(t, r, f)
		_, decision := decisionOf(b.Name)
		found := make(chan participant.Finding, 1)
		go func() {
			got, err := d.Decide(context.Background(), f, []participant.Branch{b})
			if err != nil || len(got) != 1 {
				t.Errorf("%d findings, %v", len(got), err)
				got = []participant.Finding{{}}
			}
			found <- got[0]
		}()
		v, first := s.Decide(t, w, decision), <-found
		want := txn.StandingRolledBack
		if v.Vote == txn.VoteCommitted {
			want = txn.StandingCommitted
		}
		if v.Vote != txn.VoteCommitted && v.Vote != txn.VoteNo ||
			first.Standing != want && first.Standing != txn.StandingUnknown {
			t.Errorf("commit by the client: vote %v (%s), decided %v (%s)", v.Vote, v.Reason,
				first.Standing, first.Reason)
		}
		s.assertDecide(t, d, f, b, want)
		s.assertEffect(t, r, b.Name, want == txn.StandingCommitted)
	}
}

// testDelegateHeld checks that Decide writes no marker if the evidence has another identity or a
// later timeline than the resource.
func (s *suite) testDelegateHeld(t *testing.T) {
	r, f := s.open(t), s.nextFence()
	d := s.asDelegate(t, r)
	l, err := r.List(t.Context(), f)
	if err != nil {
		t.Fatal(err)
	}
	here := txn.Evidence{Identity: l.Identity, Position: l.Position}
	another, ahead := here, here
	another.System++
	ahead.Timeline++
	for _, ev := range []txn.Evidence{another, ahead} {
		b, w := s.beginBranch(t, r, f)
		s.assertDecide(t, d, f, participant.Branch{Name: b.Name, Evidence: ev}, txn.StandingHeld)
		s.assertClientCommit(t, r, b.Name, w, txn.VoteCommitted)
		b.Evidence = here
		s.assertDecide(t, d, f, b, txn.StandingCommitted)
	}
}

func (s *suite) testDelegateOtherLogs(t *testing.T) {
	r, f := s.open(t), s.nextFence()
	d := s.asDelegate(t, r)
	theirs, name := s.nextInOtherLog(f)
	w := s.Begin(t, r, theirs, name, keyOf(name))
	mine, never := s.commitWithMarker(t, r, f), participant.Branch{Name: s.nextName()}
	got, err := d.Decide(t.Context(), f, []participant.Branch{{Name: name}, mine, never})
	if err != nil || len(got) != 3 || got[0].Standing != txn.StandingForeign ||
		got[0].Evidence.Identity.IsZero() || got[1].Standing != txn.StandingCommitted ||
		got[2].Standing != txn.StandingRolledBack {
		t.Fatalf("another log's branch and two own ones: %+v, %v", got, err)
	}
	s.assertClientCommit(t, r, name, w, txn.VoteCommitted)
	s.assertDecide(t, d, theirs, participant.Branch{Name: name}, txn.StandingCommitted)
}

func (s *suite) testDelegateFenced(t *testing.T) {
	r, old := s.open(t), s.nextFence()
	d := s.asDelegate(t, r)
	b := participant.Branch{Name: s.nextName()}
	done := s.commitWithMarker(t, r, old)
	current := s.nextFence()
	s.assertDecide(t, d, current, done, txn.StandingCommitted)
	_, err := d.Decide(t.Context(), old, []participant.Branch{b})
	if !errors.Is(err, participant.ErrFenced) {
		t.Errorf("the late call: %v, want ErrFenced", err)
	}
	err = d.RemoveMarkers(t.Context(), old, []txn.ID{done.Name.ID()})
	if !errors.Is(err, participant.ErrFenced) {
		t.Errorf("the late removal: %v, want ErrFenced", err)
	}
	w := s.Begin(t, r, current, b.Name, keyOf(b.Name))
	s.assertClientCommit(t, r, b.Name, w, txn.VoteCommitted)
	for _, b := range []participant.Branch{b, done} {
		s.assertDecide(t, d, current, b, txn.StandingCommitted)
	}
}

// listMarkers returns the markers from List and checks that they are sorted.
func (s *suite) listMarkers(t *testing.T, r participant.Resource, f txn.Fence) []txn.ID {
	t.Helper()
	l, err := r.List(t.Context(), f)
	if err != nil {
		t.Fatal(err)
	}
	byID := func(a, b txn.ID) int { return bytes.Compare(a[:], b[:]) }
	if !slices.IsSortedFunc(l.Markers, byID) {
		t.Errorf("the markers are out of order: %v", l.Markers)
	}
	return l.Markers
}

// testDelegateMarkers checks that only the caller's commit markers are listed and removed. Abort
// markers and markers of other logs must remain.
func (s *suite) testDelegateMarkers(t *testing.T) {
	r, f := s.open(t), s.nextFence()
	d := s.asDelegate(t, r)
	before := s.listMarkers(t, r, f)
	never, w := s.beginBranch(t, r, f)
	s.assertDecide(t, d, f, never, txn.StandingRolledBack)
	var mine []txn.ID
	for range 3 {
		mine = append(mine, s.commitWithMarker(t, r, f).Name.ID())
	}
	theirs, name := s.nextInOtherLog(f)
	s.assertClientCommit(t, r, name, s.Begin(t, r, theirs, name, keyOf(name)), txn.VoteCommitted)
	if got := s.listMarkers(t, r, f); !slices.Equal(got, slices.Concat(before, mine)) {
		t.Errorf("listed %v, before %v, want %v more", got, before, mine)
	}

	all := append(slices.Clone(mine), never.Name.ID(), name.ID(), s.nextName().ID())
	for range 2 {
		if err := d.RemoveMarkers(t.Context(), f, all); err != nil {
			t.Fatal(err)
		}
		if got := s.listMarkers(t, r, f); !slices.Equal(got, before) {
			t.Errorf("listed after the removal: %v, want %v", got, before)
		}
	}
	s.assertClientCommit(t, r, never.Name, w, txn.VoteNo)
	s.assertDecide(t, d, theirs, participant.Branch{Name: name}, txn.StandingCommitted)
}

func (s *suite) testDelegateLimits(t *testing.T) {
	r, f := s.open(t), s.nextFence()
	d := s.asDelegate(t, r)
	var names []txn.Name
	for range participant.MaxBatch + 1 {
		names = append(names, s.nextName())
	}
	for n, fine := range map[int]bool{0: true, len(names) - 1: true, len(names): false} {
		got, err := d.Decide(t.Context(), f, branchesOf(names[:n]...))
		if (err == nil) != fine || fine && len(got) != n {
			t.Errorf("decide %d branches: %d findings, %v", n, len(got), err)
		}
	}
	ids := make([]txn.ID, participant.MaxMarkers+1)
	for i := range ids {
		ids[i] = names[0].ID()
	}
	for n, fine := range map[int]bool{0: true, len(ids) - 1: true, len(ids): false} {
		if err := d.RemoveMarkers(t.Context(), f, ids[:n]); (err == nil) != fine {
			t.Errorf("remove %d markers: %v", n, err)
		}
	}
}
