package participanttest

import (
	"context"
	"errors"
	"testing"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

func (s *suite) asOnePhaser(t *testing.T, r participant.Resource) participant.OnePhaser {
	t.Helper()
	one, ok := r.(participant.OnePhaser)
	if !ok {
		t.Fatal("the traits promise one phase, and the adapter is no participant.OnePhaser")
	}
	return one
}

// isValidForAbsent reports whether got is a valid result for an absent branch that never committed.
// Only an adapter with one-phase commit may return RolledBack instead of Gone.
func (s *suite) isValidForAbsent(got txn.Standing) bool {
	return got == txn.StandingGone || s.Traits.OnePhase && got == txn.StandingRolledBack
}

// testOnePhaseDescribed checks that the description matches the traits. An adapter without the
// capability must reject the calls without any effect.
func (s *suite) testOnePhaseDescribed(t *testing.T) {
	r, f := s.open(t), s.nextFence()
	got := mustDescribe(t, r)
	if got.OnePhase != s.Traits.OnePhase {
		t.Errorf("takes one phase: %v, the traits say %v", got.OnePhase, s.Traits.OnePhase)
	}
	one, has := r.(participant.OnePhaser)
	if s.Traits.OnePhase || !has {
		return
	}
	b := s.prepareBranch(t, r, f)
	if _, err := one.CommitOnePhase(t.Context(), f, []participant.Branch{b}); err == nil {
		t.Error("an adapter without the capability answered")
	}
	s.assertEffect(t, r, b.Name, false)
	assertStanding(t, r.Rollback, f, b, txn.StandingRolledBack)
}

// testOnePhase includes a crash. The coordinator's log does not record a one-phase outcome, so the
// resource must store it durably.
func (s *suite) testOnePhase(t *testing.T) {
	r, f := s.open(t), s.nextFence()
	one := s.asOnePhaser(t, r)
	b, _ := s.beginBranch(t, r, f)
	s.assertEffect(t, r, b.Name, false)
	for range 2 {
		assertStanding(t, one.CommitOnePhase, f, b, txn.StandingCommitted)
		s.assertEffect(t, r, b.Name, true)
	}
	assertStanding(t, r.Inquire, f, b, txn.StandingCommitted)
	assertNotListed(t, r, f, b.Name, "a committed branch")
	r = s.Crash(t, r)
	one = s.asOnePhaser(t, r)
	assertStanding(t, one.CommitOnePhase, f, b, txn.StandingCommitted)
	assertStanding(t, r.Inquire, s.nextFence(), b, txn.StandingCommitted)
	s.assertEffect(t, r, b.Name, true)
}

// testOnePhaseFailed tries to commit a branch in which a step has failed.
func (s *suite) testOnePhaseFailed(t *testing.T) {
	r, f := s.open(t), s.nextFence()
	one := s.asOnePhaser(t, r)
	b, w := s.beginBranch(t, r, f)
	w.Fail(t)
	for range 2 {
		assertStanding(t, one.CommitOnePhase, f, b, txn.StandingRolledBack)
		s.assertEffect(t, r, b.Name, false)
	}
	r = s.Crash(t, r)
	one = s.asOnePhaser(t, r)
	assertStanding(t, one.CommitOnePhase, f, b, txn.StandingRolledBack)
	assertStanding(t, r.Inquire, s.nextFence(), b, txn.StandingRolledBack)
	s.assertEffect(t, r, b.Name, false)
}

// testOnePhaseLost tries to commit branches that were lost or never started. Retries must return
// the same result.
func (s *suite) testOnePhaseLost(t *testing.T) {
	r, f := s.open(t), s.nextFence()
	crashed, abandoned, never := s.nextName(), s.nextName(), s.nextName()
	w := s.Begin(t, r, f, crashed, keyOf(crashed))
	r = s.Crash(t, r)
	w.Abandon(t)
	s.Begin(t, r, f, abandoned, keyOf(abandoned)).Abandon(t)
	for what, name := range map[string]txn.Name{"crashed": crashed, "abandoned": abandoned,
		"never begun": never} {
		one := s.asOnePhaser(t, r)
		b := participant.Branch{Name: name}
		was := callOne(t, one.CommitOnePhase, f, b)
		if !s.isValidForAbsent(was.Standing) {
			t.Errorf("%s: %v (%s)", what, was.Standing, was.Reason)
		}
		for _, call := range []resourceCall{one.CommitOnePhase, r.Inquire} {
			assertStanding(t, call, f, b, was.Standing)
		}
		s.assertEffect(t, r, name, false)
	}
}

// testOnePhasePrepared commits branches that are already prepared, with and without evidence.
func (s *suite) testOnePhasePrepared(t *testing.T) {
	r, f := s.open(t), s.nextFence()
	one := s.asOnePhaser(t, r)
	b, bare := s.prepareBranch(t, r, f), participant.Branch{Name: s.prepareBranch(t, r, f).Name}
	for _, b := range []participant.Branch{b, bare} {
		for range 2 {
			assertStanding(t, one.CommitOnePhase, f, b, txn.StandingCommitted)
			s.assertEffect(t, r, b.Name, true)
		}
		assertNotListed(t, r, f, b.Name, "a committed branch")
	}
}

// testOnePhaseFenced simulates a takeover during a one-phase commit. The outcome reported to the
// newer epoch must remain true when the older epoch's call arrives.
func (s *suite) testOnePhaseFenced(t *testing.T) {
	r, old := s.open(t), s.nextFence()
	one := s.asOnePhaser(t, r)
	b, _ := s.beginBranch(t, r, old)
	current := s.nextFence()
	was := callOne(t, r.Inquire, current, b)
	if !s.isValidForAbsent(was.Standing) {
		t.Errorf("an older epoch's work: %v (%s)", was.Standing, was.Reason)
	}
	_, err := one.CommitOnePhase(context.Background(), old, []participant.Branch{b})
	if !errors.Is(err, participant.ErrFenced) {
		t.Errorf("the late call: %v, want ErrFenced", err)
	}
	s.assertEffect(t, r, b.Name, false)
	for _, call := range []resourceCall{r.Inquire, one.CommitOnePhase, r.Inquire} {
		assertStanding(t, call, current, b, was.Standing)
		s.assertEffect(t, r, b.Name, false)
	}
}

func (s *suite) testOnePhaseOtherLogs(t *testing.T) {
	r, f := s.open(t), s.nextFence()
	one := s.asOnePhaser(t, r)
	theirs, name := s.nextInOtherLog(f)
	b := participant.Branch{Name: name}
	s.Begin(t, r, theirs, name, keyOf(name))
	mine, _ := s.beginBranch(t, r, f)
	got, err := one.CommitOnePhase(t.Context(), f, []participant.Branch{b, mine})
	if err != nil || len(got) != 2 || got[0].Standing != txn.StandingForeign ||
		got[1].Standing != txn.StandingCommitted {
		t.Fatalf("another log's branch and an own one: %+v, %v", got, err)
	}
	s.assertEffect(t, r, b.Name, false)
	assertStanding(t, one.CommitOnePhase, theirs, b, txn.StandingCommitted)
	s.assertEffect(t, r, b.Name, true)
}

func (s *suite) testOnePhaseConcurrent(t *testing.T) {
	r, f := s.open(t), s.nextFence()
	var batch []participant.Branch
	for range 8 {
		b, _ := s.beginBranch(t, r, f)
		batch = append(batch, b)
	}
	s.commitConcurrently(t, r, s.asOnePhaser(t, r).CommitOnePhase, f, batch,
		func(participant.Branch) txn.Standing { return txn.StandingCommitted })
}
