//go:build soak

package faults_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/txn"
)

// TestUpgradeOfSharedLog replaces the coordinators in the order of their names, as Kubernetes does.
func TestUpgradeOfSharedLog(t *testing.T) { startCluster(t).upgradeUnderLoad() }

func TestUpgradeOfSingleCoordinator(t *testing.T) {
	t.Parallel()
	newScenario(t, rig.Config{Coordinators: 1}).upgradeUnderLoad()
}

// upgradeUnderLoad replaces each coordinator with another build. All transfers must commit.
func (s *scenario) upgradeUnderLoad() {
	binary := filepath.Join(s.Dir, "gavel-next")
	s.must(runCommand("go", "build", "-C", root, "-o", binary, "-ldflags",
		"-s -w -X github.com/gavel-tx/gavel/cmd/gavel/internal/packaging/build.version=next",
		"./cmd/gavel"))
	transfers := s.runUnderLoad(func() {
		// This transaction is abandoned, so the first owner waits for all of --drain.
		_, err := s.Conn.Begin(s.ctx, txn.BeginRequest{Resources: []string{rig.BankA}})
		s.must(err)
		for _, p := range s.Coordinators {
			s.must(p.Stop(s.ctx))
			p.Binary = binary
			s.must(p.Launch())
			s.must(p.AwaitReady(s.ctx))
			if !strings.Contains(p.Current().Get(s.t, "/metrics"), `version="next"`) {
				s.t.Errorf("%s is not the new build", p.Name)
			}
			s.awaitCommits(2 * clusterCallers)
		}
	})
	for _, t := range transfers {
		if t.Answer != rig.Committed {
			s.t.Errorf("failed during the upgrade: %s", t)
		}
	}
}
