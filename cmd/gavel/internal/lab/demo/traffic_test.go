package demo

import (
	"context"
	"errors"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/lab/child"
	"github.com/gavel-tx/gavel/txn"
)

// fakeBanks answer by a script: the n-th attempt of all gets script(n).
type fakeBanks struct {
	banks
	mu     sync.Mutex
	n      int
	script func(n int) (answer, error)
	moved  []transfer
	// looks are what is prepared, one map for each look; the last one stays.
	looks []map[txn.Name]bool
}

func (b *fakeBanks) runTransfer(
	_ context.Context, _ decider, t transfer,
) (answer, txn.ID, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.n++
	b.moved = append(b.moved, t)
	a, err := b.script(b.n)
	return a, txn.NewID(7, txn.Seq(b.n)), err
}

func (b *fakeBanks) listPrepared(
	context.Context, txn.Fence,
) ([2]map[txn.Name]bool, error) {
	now := b.looks[0]
	if len(b.looks) > 1 {
		b.looks = b.looks[1:]
	}
	return [2]map[txn.Name]bool{now, {}}, nil
}

// fakeDecider knows how transactions ended, when it is asked the second time.
type fakeDecider struct {
	decider
	asked   atomic.Int64
	outcome txn.Outcome
}

func (d *fakeDecider) Outcome(_ context.Context, id txn.ID) (txn.Result, error) {
	if d.asked.Add(1) == 1 {
		return txn.Result{}, txn.ErrUnknown
	}
	return txn.Result{ID: id, Outcome: d.outcome}, nil
}

func nothing(int) {}

// TestTrafficEndsWhenItIsEnough: every client ends what it began, and every answer is kept.
func TestTrafficEndsWhenItIsEnough(t *testing.T) {
	b := &fakeBanks{script: func(n int) (answer, error) {
		if n%3 == 0 {
			return rolledBack, nil
		}
		return committed, nil
	}}
	tr := newTraffic(b, nil)
	tr.start(t.Context(), 4, 1)
	var seen atomic.Int64
	answers, err := tr.finish(t.Context(), 40, func(n int) { seen.Store(int64(n)) })
	if err != nil {
		t.Fatal(err)
	}
	n := countAnswers(answers)
	if n.committed < 40 || n.rolledBack == 0 || len(answers) != b.n || seen.Load() < 40 {
		t.Errorf("%+v of %d attempts, and %d were seen", n, b.n, seen.Load())
	}
	keys := map[string]bool{}
	for _, m := range b.moved {
		if keys[m.key] {
			t.Errorf("%s was tried twice", m.key)
		}
		keys[m.key] = true
	}
}

// TestTrafficAsksUntilItKnows: "unknown" is an answer for the moment only.
func TestTrafficAsksUntilItKnows(t *testing.T) {
	for outcome, want := range map[txn.Outcome]answer{txn.OutcomeCommitted: committed,
		txn.OutcomeRolledBack: rolledBack} {
		b := &fakeBanks{script: func(int) (answer, error) { return unknown, nil }}
		d := &fakeDecider{outcome: outcome}
		tr := newTraffic(b, d)
		h, err := tr.attemptTransfer(t.Context(), transfer{key: "t1"})
		if err != nil || h != (attemptResult{key: "t1", answer: want, wasInDoubt: true}) ||
			d.asked.Load() < 2 {
			t.Errorf("%s: %+v, %v after %d questions", outcome, h, err, d.asked.Load())
		}
	}
	tr := newTraffic(&fakeBanks{script: func(int) (answer, error) { return unknown, nil }},
		&fakeDecider{outcome: txn.OutcomeHeuristicMixed})
	if _, err := tr.attemptTransfer(t.Context(), transfer{key: "t1"}); err == nil {
		t.Error("a heuristic outcome is taken for an answer")
	}
}

// TestTrafficStopsAtAFault: what no client should ever see ends the demo, at once and by name.
func TestTrafficStopsAtAFault(t *testing.T) {
	bad := errors.New("a third kind of answer")
	b := &fakeBanks{script: func(n int) (answer, error) {
		if n == 5 {
			return unknown, bad
		}
		return committed, nil
	}}
	tr := newTraffic(b, nil)
	tr.start(t.Context(), 2, 1)
	if _, err := tr.finish(t.Context(), unlimited-1, nothing); !errors.Is(err, bad) {
		t.Error(err)
	}
	if err := tr.awaitCommits(t.Context(), unlimited-1, nothing); !errors.Is(err, bad) {
		t.Error(err)
	}
}

// TestTrafficEndsWithItsContext, without calling that a fault.
func TestTrafficEndsWithItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	b := &fakeBanks{script: func(n int) (answer, error) {
		if n == 10 {
			cancel()
		}
		return rolledBack, ctx.Err()
	}}
	tr := newTraffic(b, nil)
	tr.start(ctx, 3, 1)
	if _, err := tr.finish(ctx, 1, nothing); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	if tr.mu.err != nil {
		t.Error(tr.mu.err)
	}
}

// newStory is one without a coordinator, into a buffer.
func newStory(t *testing.T) (*scenario, *strings.Builder) {
	t.Helper()
	var out strings.Builder
	io := ui.IO{Out: &out, Err: &out, Getenv: os.Getenv, Now: time.Now}
	s := &scenario{io: io, o: options{transfers: 1, clients: 1, seed: 1}, dir: t.TempDir(),
		start: time.Now(), watchdog: time.AfterFunc(stallTimeout, func() {})}
	s.coordinator = &child.Process{Args: []string{"coordinator"}}
	return s, &out
}

// TestPoll looks until it is as expected, and gives up with its context.
func TestPoll(t *testing.T) {
	s, _ := newStory(t)
	name := txn.NameOf(txn.NewID(7, 8), 1)
	b := &fakeBanks{looks: []map[txn.Name]bool{{name: true}, {name: true}, {}}}
	looks := 0
	empty := func(now [2]map[txn.Name]bool) (bool, error) {
		looks++
		return len(now[0]) == 0, nil
	}
	if err := s.pollPrepared(t.Context(), b, txn.Fence{}, empty); err != nil || looks != 3 {
		t.Errorf("%d looks, %v", looks, err)
	}
	ctx, cancel := context.WithTimeoutCause(t.Context(), time.Millisecond, errStalled)
	defer cancel()
	b.looks = []map[txn.Name]bool{{name: true}}
	if err := s.pollPrepared(ctx, b, txn.Fence{}, empty); !errors.Is(err, errStalled) {
		t.Error(err)
	}
	bad := errors.New("no answer")
	failing := func([2]map[txn.Name]bool) (bool, error) { return false, bad }
	err := s.pollPrepared(t.Context(), b, txn.Fence{}, failing)
	if !errors.Is(err, bad) {
		t.Error(err)
	}
}

// TestOnlyAStalledDemoIsEnded lets a slow machine take any time, as long as transfers commit.
func TestOnlyAStalledDemoIsEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := newStory(t)
		var isEnded atomic.Bool
		s.watchdog = time.AfterFunc(stallTimeout, func() { isEnded.Store(true) })
		progress := s.trackProgress(s.io.NewBar("transfers", ui.Items, 1), 1)
		for i, commits := range []int{1, 2, 3, 3} {
			progress(commits)
			pause.For(t.Context(), stallTimeout*3/4)
			if isEnded.Load() != (i == 3) {
				t.Errorf("after report %d, the demo is ended = %t", i, isEnded.Load())
			}
		}
	})
}

// TestFailed: a demo that proves nothing says so, and how to see it again.
func TestFailed(t *testing.T) {
	s, _ := newStory(t)
	err := s.toExitError(t.Context(), errors.New("money is lost"))
	if !strings.Contains(err.Error(), "money is lost") ||
		!strings.Contains(err.Error(), "--seed 1") {
		t.Error(err)
	}
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(errStalled)
	if err := s.toExitError(ctx, errors.New("x")); !errors.Is(err, errStalled) {
		t.Error(err)
	}
	stopped, stop := context.WithCancel(t.Context())
	stop()
	if err := s.toExitError(stopped, errors.New("x")); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

// TestShow tells both halves of a crash.
func TestShow(t *testing.T) {
	s, out := newStory(t)
	id := txn.NewID(7, 8)
	w := crashState{id: id, key: "transfer-1", kills: 3, decisions: 2,
		stillPrepared: [2]bool{false, true},
		names:         [2]txn.Name{txn.NameOf(id, 1), txn.NameOf(id, 2)},
		prepared:      [2]map[txn.Name]bool{{}, {txn.NameOf(id, 2): true}}}
	s.printCrash(w)
	for _, want := range []string{"1  Kill 3.", id.String(), "bank_a       already committed",
		"bank_b       PREPARED as " + txn.NameOf(id, 2).String(), "2 decisions", "1 branches"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is missing in %s", want, out)
		}
	}
}
