//go:build integration || soak

package isolation_test

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/integration/isolation/cycles"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// randomClients work at a time, until each has committed randomCommits transactions.
	randomClients = 4
	randomCommits = 30
)

// workload draws the statements of a transaction. All of them lock lists in the same order, so
// there is no deadlock.
type workload func(p *play, r *rand.Rand) []action

// drawAny appends to up to two lists, and reads three lists at any point.
func drawAny(p *play, r *rand.Rand) []action {
	chosen := r.Perm(len(stageLists))[:r.IntN(3)]
	slices.Sort(chosen)
	var actions []action
	for _, i := range chosen {
		actions = append(actions, p.add(stageLists[i]))
	}
	return insertReads(p, r, actions)
}

// drawSpanning appends at both databases.
func drawSpanning(p *play, r *rand.Rand) []action {
	half := len(stageLists) / 2
	return insertReads(p, r,
		[]action{p.add(stageLists[r.IntN(half)]), p.add(stageLists[half+r.IntN(half)])})
}

func insertReads(p *play, r *rand.Rand, actions []action) []action {
	for range 3 {
		actions = slices.Insert(actions, r.IntN(len(actions)+1),
			p.read(stageLists[r.IntN(len(stageLists))]))
	}
	return actions
}

// drawGuarded takes one of three kinds of lock at a, and updates the list at b that it guards.
func drawGuarded(p *play, r *rand.Rand) []action {
	i := r.IntN(3)
	lock, list := []func(string) action{p.add, p.lock, p.lockAdvisory}[i], stageLists[3+i]
	return []action{lock(stageLists[i]), p.read(list), p.add(list)}
}

// TestRandomWritersShowNothingRuledOut mixes all plans, and wants no anomaly except for those that
// the level allows with the workload.
func TestRandomWritersShowNothingRuledOut(t *testing.T) { checkRandomWriters(t, openStage(t)) }

func checkRandomWriters(t *testing.T, s *stage) {
	// A transaction that is acknowledged before it is applied can be missing although a later local
	// one is seen. So with AckDecided every level allows the cycles of real time that have an rw.
	strict := []cycles.Class{cycles.G2, cycles.GSingleReal, cycles.G2Real}
	spanning := slices.Concat(strict, []cycles.Class{cycles.Stale})
	snapshots := slices.Concat(spanning, []cycles.Class{cycles.GSingle})
	committed := slices.Concat(snapshots,
		[]cycles.Class{cycles.Changed, cycles.Fractured, cycles.LostUpdate})
	s.isLagging.Store(true)
	for _, c := range []struct {
		level   client.Level
		name    string
		draw    workload
		allowed []cycles.Class
	}{
		{"", "any", drawAny, slices.Concat(committed, []cycles.Class{cycles.Vanished})},
		{client.ReadCommitted, "any", drawAny, committed},
		{client.ReadCommitted, "spanning", drawSpanning, committed},
		{client.ReadCommitted, "guarded", drawGuarded, nil},
		{client.RepeatableRead, "any", drawAny, snapshots},
		{client.RepeatableRead, "spanning", drawSpanning, spanning},
		{client.Strict, "any", drawAny, strict},
		{client.Serializable, "any", drawAny, nil},
	} {
		t.Run(levelName(c.level)+"/"+c.name, func(t *testing.T) {
			p := s.newPlay(t, c.level)
			for i := range uint64(randomClients) {
				p.background.Go(func() { p.runClient(c.draw, i) })
			}
			report := p.check(true)
			t.Logf("%d transactions, committed by plan %v: %v", len(p.history), p.plans, report)
			for _, a := range report.Shown {
				if !slices.Contains(c.allowed, a.Class) {
					t.Error(a)
				}
			}
			for _, plan := range allPlans {
				p.wantPlan(plan)
			}
		})
	}
}

// runClient commits the same transactions in each run. Only the upper levels have conflicts.
func (p *play) runClient(draw workload, number uint64) {
	r := rand.New(rand.NewPCG(testmain.Seed(), number))
	for n := range randomCommits {
		options := planOptions(allPlans[n%len(allPlans)], []string{"a", "b"}[r.IntN(2)])
		actions := draw(p, r)
		err := p.attempt(p.t.Context(), options, actions...)
		for (p.hasSnapshots() || p.level == client.Serializable) && isConflict(err) {
			err = p.attempt(p.t.Context(), options, actions...)
		}
		if err != nil {
			p.t.Error(err)
			return
		}
	}
}

func isConflict(err error) bool {
	aborted, ok := errors.AsType[*client.AbortedError](err)
	return ok && aborted.Retryable && aborted.SQLState == txn.SerializationFailure
}
