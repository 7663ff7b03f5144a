package participanttest

import (
	"errors"
	"testing"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

func mustDescribe(t *testing.T, r participant.Resource) participant.Description {
	t.Helper()
	d, ok := r.(participant.Describer)
	if !ok {
		t.Fatal("the adapter cannot describe its resource")
	}
	got, err := d.Describe(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return got
}

func (s *suite) testDescribe(t *testing.T) {
	got := mustDescribe(t, s.open(t))
	if got.Kind == "" || got.Identity.IsZero() {
		t.Errorf("kind %q, identity %s", got.Kind, got.Identity)
	}
	if want := s.Traits.Proof != ProofNone; got.Evidence != want {
		t.Errorf("has evidence: %v, the traits say %v", got.Evidence, want)
	}
	s.report.Kind, s.report.Version = got.Kind, got.Version
	for _, c := range got.Checks {
		if c.What == "" || (c.Fix == "") != (c.Level == participant.LevelOK) {
			t.Errorf("check %+v: needs a text, and a fix unless it is ok", c)
		}
		if c.Level == participant.LevelFail {
			t.Errorf("the resource under test has a fault: %s", c.What)
		}
	}
}

func (s *suite) testCommit(t *testing.T) {
	r, f := s.open(t), s.nextFence()
	b := s.prepareBranch(t, r, f)
	s.assertEffect(t, r, b.Name, false)
	s.assertProof(t, r, b.Name, txn.StandingPrepared)
	assertStanding(t, r.Commit, f, b, txn.StandingCommitted)
	s.assertProof(t, r, b.Name, txn.StandingCommitted)
	s.assertEffect(t, r, b.Name, true)
	for range 2 {
		assertStanding(t, r.Commit, f, b, s.expectedStanding(b, txn.StandingCommitted))
	}
	bare := participant.Branch{Name: b.Name}
	assertStanding(t, r.Commit, f, bare, s.expectedStanding(bare, txn.StandingCommitted))
	s.assertEffect(t, r, b.Name, true)
	assertNotListed(t, r, f, b.Name, "a committed branch")
}

func (s *suite) testRollback(t *testing.T) {
	r, f := s.open(t), s.nextFence()
	b := s.prepareBranch(t, r, f)
	assertStanding(t, r.Rollback, f, b, txn.StandingRolledBack)
	s.assertProof(t, r, b.Name, txn.StandingRolledBack)
	s.assertEffect(t, r, b.Name, false)
	assertStanding(t, r.Rollback, f, b, s.expectedStanding(b, txn.StandingRolledBack))
	// A commit after the rollback must not report success.
	assertStanding(t, r.Commit, f, b, s.expectedStanding(b, txn.StandingRolledBack))
	s.assertEffect(t, r, b.Name, false)
	assertNotListed(t, r, f, b.Name, "a rolled back branch")
}

// assertProof checks the result of Prove for a branch. With ProofMemory, a finished branch must
// have a proof.
func (s *suite) assertProof(t *testing.T, r participant.Resource, n txn.Name, now txn.Standing) {
	t.Helper()
	p, ok := r.(participant.Prover)
	if !ok {
		return
	}
	proofs, err := p.Prove(t.Context(), []txn.ID{n.ID()})
	if errors.Is(err, errors.ErrUnsupported) {
		return
	}
	want := participant.Proof{ID: n.ID(), Branch: n.Branch, Committed: now == txn.StandingCommitted}
	none := now == txn.StandingPrepared || s.Traits.Proof != ProofMemory
	if err != nil || len(proofs) == 0 && !none || len(proofs) > 0 &&
		(now == txn.StandingPrepared || proofs[0] != want) {
		t.Errorf("of a branch that is %v is proven: %+v, %v", now, proofs, err)
	}
}

func (s *suite) testPrepareRepeated(t *testing.T) {
	r, f := s.open(t), s.nextFence()
	b := s.prepareBranch(t, r, f)
	for range 2 {
		v := requestVote(t, r, f, b.Name)
		if v.Vote != txn.VoteYes {
			t.Fatalf("repeated: %v (%s)", v.Vote, v.Reason)
		}
		// The position may increase, because it is only an upper bound for the prepare.
		same := v.Evidence.Identity == b.Evidence.Identity && v.Evidence.XID == b.Evidence.XID
		if !same || v.Evidence.Timeline != b.Evidence.Timeline ||
			v.Evidence.LSN < b.Evidence.LSN {
			t.Errorf("repeated: evidence %+v, was %+v", v.Evidence, b.Evidence)
		}
		b.Evidence = v.Evidence
	}
	assertStanding(t, r.Commit, f, b, txn.StandingCommitted)
	s.assertEffect(t, r, b.Name, true)
	assertStanding(t, r.Commit, f, b, s.expectedStanding(b, txn.StandingCommitted))
	if v := requestVote(t, r, f, b.Name); v.Vote == txn.VoteYes && s.Traits.Proof != ProofMemory {
		t.Error("a branch that is no longer prepared voted Yes")
	}
}

func (s *suite) testPrepareUnknown(t *testing.T) {
	r, f := s.open(t), s.nextFence()
	v := requestVote(t, r, f, s.nextName())
	if v.Vote == txn.VoteYes || v.Vote == txn.VoteReadOnly || v.Reason == "" {
		t.Errorf("vote %v, reason %q", v.Vote, v.Reason)
	}
}

// assertNotYes checks the vote of a branch that ended without effect. The vote must be No, but an
// adapter that did not run the branch may vote Unknown.
func (s *suite) assertNotYes(t *testing.T, v participant.Vote) {
	t.Helper()
	allowed := v.Vote == txn.VoteNo || v.Vote == txn.VoteUnknown && s.Traits.Undecided
	if !allowed || v.Reason == "" {
		t.Errorf("vote %v, reason %q", v.Vote, v.Reason)
	}
}

func (s *suite) testFailedWork(t *testing.T) {
	r, f, name := s.open(t), s.nextFence(), s.nextName()
	w := s.Begin(t, r, f, name, keyOf(name))
	w.Fail(t)
	if v := w.Prepare(t); v.Vote != txn.VoteNo || v.Reason == "" {
		t.Errorf("the process that saw the failure voted %v, reason %q", v.Vote, v.Reason)
	}
	s.assertNotYes(t, requestVote(t, r, f, name))
	assertNotListed(t, r, f, name, "failed work")
	assertStanding(t, r.Rollback, f, participant.Branch{Name: name},
		s.expectedStanding(participant.Branch{Name: name}, txn.StandingRolledBack))
	s.assertEffect(t, r, name, false)
}

func (s *suite) testAbandonedWork(t *testing.T) {
	r, f, name := s.open(t), s.nextFence(), s.nextName()
	s.Begin(t, r, f, name, keyOf(name)).Abandon(t)
	s.assertNotYes(t, requestVote(t, r, f, name))
	assertNotListed(t, r, f, name, "abandoned work")
	s.assertEffect(t, r, name, false)
}

func (s *suite) testFinishUnknown(t *testing.T) {
	r, f := s.open(t), s.nextFence()
	got := callOne(t, r.Commit, f, participant.Branch{Name: s.nextName()})
	if got.Standing != txn.StandingGone {
		t.Errorf("commit of a branch that never was: %v", got.Standing)
	}
	got = callOne(t, r.Inquire, f, participant.Branch{Name: s.nextName()})
	if !s.isValidForAbsent(got.Standing) {
		t.Errorf("inquire of a branch that never was: %v", got.Standing)
	}
	got = callOne(t, r.Rollback, f, participant.Branch{Name: s.nextName()})
	// An adapter that stores outcomes may return RolledBack, because it will reject later work.
	remembers := s.Traits.Proof == ProofMemory && got.Standing == txn.StandingRolledBack
	if got.Standing != txn.StandingGone && !remembers {
		t.Errorf("rollback of a branch that never was: %v", got.Standing)
	}
}

func (s *suite) testInquire(t *testing.T) {
	r, f := s.open(t), s.nextFence()
	b := s.prepareBranch(t, r, f)
	for range 2 {
		assertStanding(t, r.Inquire, f, b, txn.StandingPrepared)
		s.assertEffect(t, r, b.Name, false)
	}
	assertStanding(t, r.Commit, f, b, txn.StandingCommitted)
	assertStanding(t, r.Inquire, f, b, s.expectedStanding(b, txn.StandingCommitted))
}

// testInquireShows checks that Inquire can replace a vote, for a coordinator that has logged only
// an intent. A prepared branch must return its evidence. A branch that was never prepared must
// return the resource's identity and position, without an XID.
func (s *suite) testInquireShows(t *testing.T) {
	r, f := s.open(t), s.nextFence()
	l, err := r.List(t.Context(), f)
	if err != nil {
		t.Fatal(err)
	}
	intended := txn.Evidence{Identity: l.Identity, Position: l.Position}
	b := s.prepareBranch(t, r, f)
	got := callOne(t, r.Inquire, f, participant.Branch{Name: b.Name, Evidence: intended})
	shown := got.Evidence
	if got.Standing != txn.StandingPrepared || shown.Identity != b.Evidence.Identity ||
		shown.XID != b.Evidence.XID || shown.Timeline != b.Evidence.Timeline {
		t.Errorf("prepared: %+v, voted with %+v", got, b.Evidence)
	}
	refused := participant.Branch{Name: s.nextName(), Evidence: intended}
	w := s.Begin(t, r, f, refused.Name, keyOf(refused.Name))
	w.Fail(t)
	w.Prepare(t)
	never := participant.Branch{Name: s.nextName(), Evidence: intended}
	for what, b := range map[string]participant.Branch{"voted no": refused, "unheard of": never} {
		got = callOne(t, r.Inquire, f, b)
		if got.Standing != txn.StandingGone && got.Standing != txn.StandingRolledBack ||
			got.Evidence.Identity != l.Identity || got.Evidence.XID != 0 ||
			got.Evidence.Timeline != l.Position.Timeline {
			t.Errorf("never prepared, because it was %s: %+v", what, got)
		}
	}
	// A branch that was prepared and rolled back must not look as if it was never prepared.
	assertStanding(t, r.Rollback, f, b, txn.StandingRolledBack)
	got = callOne(t, r.Inquire, f, participant.Branch{Name: b.Name, Evidence: intended})
	if got.Standing == txn.StandingRolledBack && got.Evidence.XID == 0 {
		t.Errorf("prepared and rolled back: %+v", got)
	}
}

func (s *suite) testResolvedByHand(t *testing.T, commit bool) {
	ended, against := txn.StandingRolledBack, txn.StandingCommitted
	if commit {
		ended, against = against, ended
	}
	r, f := s.open(t), s.nextFence()
	b := s.prepareBranch(t, r, f)
	s.Resolve(t, r, b.Name, commit)
	s.assertEffect(t, r, b.Name, commit)
	for _, call := range []resourceCall{r.Inquire, r.Commit, r.Rollback} {
		got := callOne(t, call, f, b)
		if got.Standing == against {
			t.Errorf("a branch that was %v is reported as %v", ended, against)
		}
		if want := s.expectedStanding(b, ended); got.Standing != want {
			t.Errorf("standing %v, want %v", got.Standing, want)
		}
	}
	s.assertEffect(t, r, b.Name, commit)
}

func (s *suite) testCrash(t *testing.T) {
	r, f := s.open(t), s.nextFence()
	toCommit, toRollback := s.prepareBranch(t, r, f), s.prepareBranch(t, r, f)
	done := s.prepareBranch(t, r, f)
	assertStanding(t, r.Commit, f, done, txn.StandingCommitted)
	unprepared := s.nextName()
	w := s.Begin(t, r, f, unprepared, keyOf(unprepared))
	r = s.Crash(t, r)

	s.assertEffect(t, r, done.Name, true)
	for _, b := range []participant.Branch{toCommit, toRollback} {
		assertStanding(t, r.Inquire, f, b, txn.StandingPrepared)
		if v := requestVote(t, r, f, b.Name); v.Vote != txn.VoteYes {
			t.Errorf("asked again after the crash: %v (%s)", v.Vote, v.Reason)
		}
		if there, ours := findInListing(t, r, f, b.Name); !there || !ours {
			t.Errorf("after the crash: listed %v, ours %v", there, ours)
		}
	}
	s.assertNotYes(t, requestVote(t, r, f, unprepared))
	w.Abandon(t)
	assertStanding(t, r.Commit, f, toCommit, txn.StandingCommitted)
	assertStanding(t, r.Rollback, f, toRollback, txn.StandingRolledBack)
	s.assertEffect(t, r, toCommit.Name, true)
	s.assertEffect(t, r, toRollback.Name, false)
	s.assertEffect(t, r, unprepared, false)
	assertStanding(t, r.Commit, f, done, s.expectedStanding(done, txn.StandingCommitted))
}
