//go:build integration || soak

package faults_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/txn"
)

// TestRealHands finishes branches manually between the decision and phase two. A rollback is
// reported as heuristic. A commit is acknowledged, because the database can prove it.
func TestRealHands(t *testing.T) {
	type intervention struct {
		verb      string
		databases []int
		want      txn.Outcome
	}
	all := []intervention{
		{"ROLLBACK", []int{0}, txn.OutcomeHeuristicMixed},
		{"ROLLBACK", []int{1}, txn.OutcomeHeuristicMixed},
		{"ROLLBACK", []int{0, 1}, txn.OutcomeHeuristicRollback},
		{"COMMIT", []int{0}, txn.OutcomeCommitted},
		{"COMMIT", []int{0, 1}, txn.OutcomeCommitted},
	}
	runLayouts(t, bankLayouts, layout{}, func(s *scenario) {
		for _, c := range drawEvenly(s.random, all, len(all)) {
			for _, isKilled := range drawSample(s.random, 1, true, false) {
				s.t.Logf("%s at %v; the coordinator is killed: %v", c.verb, c.databases, isKilled)
				id, release := s.holdDecidedTransfer()
				names := s.listPrepared()
				if len(names) != 2 {
					s.t.Fatalf("prepared: %v, want two branches", names)
				}
				for _, i := range c.databases {
					s.must(s.Databases[i].Exec(s.ctx, c.verb+" PREPARED '"+names[i]+"'"))
				}
				if isKilled {
					s.killCoordinator()()
				}
				release()
				s.finishSingleTransfer(id, c.want)
				s.runHealthyRound()
			}
		}
	})
}

// finishSingleTransfer audits a round of holdDecidedTransfer. A heuristic outcome must be reported
// everywhere, and must be the only damage.
func (s *scenario) finishSingleTransfer(id txn.ID, want txn.Outcome) {
	s.stopTransfers()
	state := s.awaitFinalState()
	if all := state.Transfers; len(all) != 1 || all[0].ID != id || all[0].Outcome != want {
		s.t.Fatalf("got %v, want %s to be %s", all, id, want)
	}
	if got := state.Transfers[0]; want.IsHeuristic() {
		isPartial := len(got.Rows[0]) != len(got.Rows[1])
		if got.Answer != rig.Heuristic || isPartial == (want == txn.OutcomeHeuristicRollback) {
			s.t.Fatalf("the answer or the rows contradict the outcome: %s", got)
		}
		isAboutIt := func(alarm string) bool { return strings.Contains(alarm, id.String()) }
		if !slices.ContainsFunc(state.Alarms, isAboutIt) {
			s.t.Fatalf("no alarm is about %s: %q", id, state.Alarms)
		}
		s.expectShown(id, want)
		s.reminders[id] = 0
		for _, amount := range slices.Concat(got.Rows...) {
			s.wantChange += amount
		}
		state.Transfers, state.WantChange = nil, s.wantChange
		state.Alarms = slices.DeleteFunc(state.Alarms, isAboutIt)
	}
	s.must(state.Err())
}

// expectShown checks that the commands show a heuristic transaction to an operator.
func (s *scenario) expectShown(id txn.ID, want txn.Outcome) {
	code, output := s.runGavel("tx", "ls", "--coordinator", s.GRPC())
	if code != 0 || !strings.Contains(output, id.String()) {
		s.t.Fatalf("gavel tx ls exits with %d, and must list %s:\n%s", code, id, output)
	}
	code, output = s.runGavel("tx", "show", id.String(), "--coordinator", s.GRPC())
	if code != 1 || !strings.Contains(output, want.String()) {
		s.t.Fatalf("gavel tx show exits with %d, want 1 and %s:\n%s", code, want, output)
	}
}
