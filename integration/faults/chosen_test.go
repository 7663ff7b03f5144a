//go:build soak

package faults_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/integration/faults/workload"
	"github.com/gavel-tx/gavel/internal/testutil/point"
	"github.com/gavel-tx/gavel/internal/testutil/releases"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

// chosenSteps lacks a step between the marker and the COMMIT, because they are one message.
var chosenSteps = []fmt.Stringer{point.AfterVote, point.BeforeIntent, point.AfterIntent, afterGrant,
	beforeReport, point.BeforeForce, afterReport, point.BeforeEnd}

func startChosen(t *testing.T, standby rig.StandbyKind) *scenario {
	t.Parallel()
	return startLayout(t, layout{name: chosen, isPrivate: true, standby: standby,
		workload: workload.Config{HasChosenDelegate: true}})
}

func listChosenKills() []fault {
	return []fault{
		{"client", func(s *scenario) func() { return s.killProcess(s.client.Process) }},
		{"coordinator", (*scenario).killCoordinator},
		{"server", func(s *scenario) func() { return s.killPart(s.Databases[0].Server()) }},
	}
}

// runCells injects each fault at each step.
func (s *scenario) runCells(steps []fmt.Stringer, faults ...fault) {
	for _, step := range steps {
		for _, f := range faults {
			cell := fmt.Sprintf("%s/%s/%s", s.layout.name, step, f.name)
			if strings.Contains(cell, os.Getenv("GAVEL_CELL")) {
				s.runRound(step, f)
			}
		}
	}
	s.auditAllRounds()
}

// TestChosenDelegateKillTable kills the client, the coordinator and a delegate without slots.
func TestChosenDelegateKillTable(t *testing.T) {
	startChosen(t, rig.NoStandby).runCells(chosenSteps, listChosenKills()...)
}

func TestChosenDelegateFailsOver(t *testing.T) {
	steps := []fmt.Stringer{point.AfterIntent, afterGrant, beforeReport, point.BeforeEnd}
	startChosen(t, rig.SyncStandby).runCells(steps, fault{"failover", func(s *scenario) func() {
		s.must(s.Databases[0].FailOver(s.ctx))
		return func() {}
	}})
}

// TestOlderCoordinatorFinishesGrants replaces the coordinator with 0.7.0, which knows no choice.
func TestOlderCoordinatorFinishesGrants(t *testing.T) {
	t.Parallel()
	s := startLayout(t, layout{name: chosen, hasSlots: true,
		workload: workload.Config{HasChosenDelegate: true}})
	downgrade, upgrade := s.buildOlderCoordinator()
	for _, step := range chosenSteps {
		s.runRound(step, fault{"downgrade", func(*scenario) func() { return downgrade() }})
		upgrade()
	}
	s.auditAllRounds()
}

// TestOlderCoordinatorLosesNothingWithoutSlots runs 0.7.0 until it has refused the delegate. The
// next upgrade must find all transactions.
func TestOlderCoordinatorLosesNothingWithoutSlots(t *testing.T) {
	s := startChosen(t, rig.NoStandby)
	downgrade, upgrade := s.buildOlderCoordinator()
	s.runCells([]fmt.Stringer{afterGrant, beforeReport, point.BeforeEnd},
		fault{"downgrade", func(s *scenario) func() {
			restart := downgrade()
			return func() {
				restart()
				s.await("the refusal of the delegate", func() bool {
					all, err := s.Conn.Resources(s.ctx)
					return err == nil && len(all) == 2 && !all[0].Up && all[1].Up
				})
				upgrade()
			}
		}})
}

// buildOlderCoordinator returns functions that kill the coordinator, and change its version.
func (s *scenario) buildOlderCoordinator() (downgrade func() (restart func()), upgrade func()) {
	p := s.Coordinators[0]
	current, older := p.Binary, releases.Find(s.t, "0.7.0").Build(s.t, "./cmd/gavel")
	replace := func(binary string) func() {
		p.Binary = binary
		return s.killCoordinator()
	}
	return func() func() { return replace(older) }, func() { replace(current)() }
}

// TestOlderClientAtAChosenDelegate runs the client of 0.7.0. Its transfers with the option Delegate
// commit. The others fail at PREPARE, and must leave nothing.
func TestOlderClientAtAChosenDelegate(t *testing.T) {
	s := startChosen(t, rig.NoStandby)
	s.client.Binary = releases.Find(t, "0.7.0").Build(t, "./integration/faults/workload/run")
	s.killProcess(s.client.Process)()
	s.runCells([]fmt.Stringer{point.AfterIntent, point.BeforeForce, point.BeforeEnd},
		listChosenKills()...)
}
