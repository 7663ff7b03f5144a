package servicetest

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/participanttest"
	"github.com/gavel-tx/gavel/txn"
)

// cancelLog is the log ID of the cancellation tests.
const cancelLog txn.LogID = 0x0246_8ace_0135_79b

// countdownContext is cancelled by the nth call of Done or Err. Varying n cancels an operation at
// each point where it checks its context, including between the service's durable write and the
// journal entry.
type countdownContext struct {
	context.Context
	done chan struct{}

	mu   sync.Mutex
	left int
}

func newCountdownContext(ctx context.Context, checks int) *countdownContext {
	return &countdownContext{Context: ctx, done: make(chan struct{}), left: checks}
}

func (f *countdownContext) countCheck() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.left--; f.left == 0 {
		close(f.done)
	}
}

func (f *countdownContext) isCancelled() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.left <= 0
}

// Done implements context.Context.
func (f *countdownContext) Done() <-chan struct{} {
	f.countCheck()
	return f.done
}

// Err implements context.Context.
func (f *countdownContext) Err() error {
	f.countCheck()
	if f.isCancelled() {
		return context.Canceled
	}
	return nil
}

// maxChecks bounds the context checks of one call.
const maxChecks = 1000

// cancelTest holds the state of one cancellation test.
type cancelTest struct {
	*fixture
	seq      txn.Seq
	fence    txn.Fence
	resource *resource
}

// Cases returns the cases that this suite adds to participanttest.Cases. They need no trait.
func Cases() []participanttest.Case {
	var all []participanttest.Case
	for _, c := range cancelCases() {
		all = append(all, participanttest.Case{Name: c.name, Promise: "S14", Demands: c.demands})
	}
	return all
}

type cancelCase struct {
	name, demands string
	run           func(*cancelTest, *testing.T, context.Context, func())
}

func cancelCases() []cancelCase {
	return []cancelCase{
		{"a prepare that is cut off", "after cancellation at any point, the branch votes Yes or " +
			"leaves no changes", (*cancelTest).cancelPrepare},
		{"a commit that is cut off", "after cancellation at any point, a retry commits the " +
			"branch once",
			(*cancelTest).cancelCommit},
		{"a rollback that is cut off", "after cancellation at any point, a retry discards the " +
			"changes and releases the locks",
			(*cancelTest).cancelRollback},
	}
}

// runCancelCases cancels each kind of call at many points, and continues as a coordinator would,
// with and without a restart. Afterwards the work must have taken effect at most once, no branch
// may be in doubt, and the key of a rolled back branch must be reusable.
func (s *fixture) runCancelCases(t *testing.T, report *participanttest.Report) {
	for _, c := range cancelCases() {
		report.Ask(t, c.name, func(t *testing.T) {
			for what, restart := range map[string]bool{"the process ends": true, "the process " +
				"continues": false} {
				t.Run(what, func(t *testing.T) { s.runCancelCase(t, c, restart) })
			}
		})
	}
}

func (s *fixture) runCancelCase(t *testing.T, c cancelCase, restart bool) {
	s.epoch++
	k := &cancelTest{fixture: s, fence: txn.Fence{Log: cancelLog, Epoch: s.epoch, LSN: 1},
		seq: txn.Seq(s.epoch) * maxChecks * 4}
	k.reopen(t)
	defer k.close(t)
	k.forEachCancelPoint(t, restart, c.run)
}

// forEachCancelPoint calls run with ever later cancellation points, until a call completes without
// being cancelled. The step grows with n, because a database driver checks the context several
// times per statement.
func (k *cancelTest) forEachCancelPoint(
	t *testing.T, restart bool, run func(*cancelTest, *testing.T, context.Context, func()),
) {
	t.Helper()
	for n := 1; ; n += 1 + n/12 {
		f := newCountdownContext(context.Background(), n)
		run(k, t, f, func() {
			if restart {
				k.close(t)
				k.reopen(t)
			}
		})
		if t.Failed() {
			t.Fatalf("cut off at look %d", n)
		}
		if !f.isCancelled() {
			return
		}
		if n >= maxChecks {
			t.Fatalf("a call that looks at its context %d times", n)
		}
	}
}

func (k *cancelTest) close(t *testing.T) {
	t.Helper()
	if err := k.resource.Close(); err != nil {
		t.Fatalf("close: %v", err)
	}
}

func (k *cancelTest) reopen(t *testing.T) {
	t.Helper()
	r, err := k.openResource(t)
	if err != nil {
		t.Fatalf("open: %v", err)
	}
	k.resource = r.(*resource)
	if err := k.resource.Hello(t.Context(), k.fence); err != nil {
		t.Fatalf("hello: %v", err)
	}
}

// beginBranch starts a branch that writes key.
func (k *cancelTest) beginBranch(t *testing.T, key string) []participant.Branch {
	t.Helper()
	k.seq++
	n := txn.Name{Log: cancelLog, Seq: k.seq, Branch: 1}
	if err := k.resource.instance.Work(t.Context(), n, 1, key); err != nil {
		t.Fatalf("work: %v", err)
	}
	return []participant.Branch{{Name: n}}
}

func (k *cancelTest) prepareBranch(t *testing.T, key string) []participant.Branch {
	t.Helper()
	b := k.beginBranch(t, key)
	votes, err := k.resource.Prepare(t.Context(), k.fence, b)
	if err != nil || votes[0].Vote != txn.VoteYes {
		t.Fatalf("ordinary work: votes %+v, %v", votes, err)
	}
	b[0].Evidence = votes[0].Evidence
	return b
}

func (k *cancelTest) currentKey() string { return fmt.Sprintf("cut%d", k.seq) }

type finisher func(context.Context, txn.Fence, []participant.Branch) ([]participant.Finding, error)

// assertFinish makes the call twice and expects the same result both times.
func (k *cancelTest) assertFinish(
	t *testing.T, call finisher, b []participant.Branch, want txn.Standing,
) {
	t.Helper()
	for range 2 {
		findings, err := call(t.Context(), k.fence, b)
		if err != nil || findings[0].Standing != want {
			t.Errorf("findings %+v, %v, want %v", findings, err, want)
		}
	}
}

// assertFinalState checks the visibility of the effect, and that no branch is in doubt.
func (k *cancelTest) assertFinalState(t *testing.T, key string, want bool) {
	t.Helper()
	there, err := k.resource.instance.Effect(t.Context(), key)
	if err != nil || there != want {
		t.Errorf("effect visible: %v, %v, want %v", there, err, want)
	}
	l, err := k.resource.List(t.Context(), k.fence)
	if err != nil || len(l.Branches) != 0 {
		t.Errorf("in doubt: %+v, %v", l.Branches, err)
	}
}

// assertKeyReusable checks that a new branch can commit the key of a rolled back branch.
func (k *cancelTest) assertKeyReusable(t *testing.T, key string) {
	t.Helper()
	k.assertFinalState(t, key, false)
	b := k.prepareBranch(t, key)
	k.assertFinish(t, k.resource.Commit, b, txn.StandingCommitted)
	k.assertFinalState(t, key, true)
}

func (k *cancelTest) cancelPrepare(t *testing.T, ctx context.Context, end func()) {
	key := k.currentKey()
	b := k.beginBranch(t, key)
	first, err := k.resource.Prepare(ctx, k.fence, b)
	end()
	if err == nil && first[0].Vote == txn.VoteYes {
		b[0].Evidence = first[0].Evidence
		k.assertFinish(t, k.resource.Commit, b, txn.StandingCommitted)
		k.assertFinalState(t, key, true)
		return
	}
	findings, err := k.resource.Rollback(t.Context(), k.fence, b)
	if err != nil || findings[0].Standing != txn.StandingRolledBack &&
		findings[0].Standing != txn.StandingGone {
		t.Errorf("rolled back: findings %+v, %v", findings, err)
	}
	votes, err := k.resource.Prepare(t.Context(), k.fence, b)
	if err != nil || votes[0].Vote != txn.VoteNo {
		t.Errorf("a late prepare: votes %+v, %v, want NO", votes, err)
	}
	k.assertKeyReusable(t, key)
}

func (k *cancelTest) cancelCommit(t *testing.T, ctx context.Context, end func()) {
	key := k.currentKey()
	b := k.prepareBranch(t, key)
	findings, err := k.resource.Commit(ctx, k.fence, b)
	if err == nil && findings[0].Standing != txn.StandingCommitted &&
		findings[0].Standing != txn.StandingUnknown {
		t.Errorf("cut off: findings %+v", findings)
	}
	end()
	k.assertFinish(t, k.resource.Commit, b, txn.StandingCommitted)
	k.assertFinalState(t, key, true)
}

func (k *cancelTest) cancelRollback(t *testing.T, ctx context.Context, end func()) {
	key := k.currentKey()
	b := k.prepareBranch(t, key)
	findings, err := k.resource.Rollback(ctx, k.fence, b)
	if err == nil && findings[0].Standing != txn.StandingRolledBack &&
		findings[0].Standing != txn.StandingUnknown {
		t.Errorf("cut off: findings %+v", findings)
	}
	end()
	k.assertFinish(t, k.resource.Rollback, b, txn.StandingRolledBack)
	k.assertKeyReusable(t, key)
}
