//go:build soak

package faults_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/integration/faults/workload"
	"github.com/gavel-tx/gavel/internal/testutil/point"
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
