//go:build integration || soak

package faults_test

import (
	"path/filepath"
	"slices"
	"testing"
)

// TestRealSecondCoordinator starts a coordinator on the log of a running one, and on a copy of that
// log. Both are refused, and finish no branch.
func TestRealSecondCoordinator(t *testing.T) {
	names := drawSample(newRandom(t), 1, bankLayouts...)
	runLayouts(t, names, layout{isPrivate: true}, func(s *scenario) {
		s.prepareDecoys()
		_, release := s.holdDecidedTransfer()
		before := s.listPrepared()
		s.expectSecondRefused(s.Log)
		copied := filepath.Join(s.Dir, "copy")
		s.must(runCommand("cp", "-a", s.Log, copied))
		s.expectSecondRefused(copied)
		s.expectRefused("recover", "--data", copied, "--apply")
		if after := s.listPrepared(); len(before) != 2 || !slices.Equal(before, after) {
			s.t.Fatalf("prepared before: %v, and after: %v; want the same two", before, after)
		}
		release()
		s.finishRound()
		s.runHealthyRound()
		s.checkDecoys()
	})
}

func (s *scenario) expectSecondRefused(log string) {
	s.expectRefused("coordinator", "--data", log, "--grpc", "127.0.0.1:0", "--http", "127.0.0.1:0")
}

// expectRefused runs gavel with direct access to the databases.
func (s *scenario) expectRefused(args ...string) {
	const exitRefused = 4
	for _, d := range s.Databases {
		args = append(args, "--resource", d.Name+"="+d.ResourceURL())
	}
	if code, output := s.runGavel(args...); code != exitRefused {
		s.t.Fatalf("gavel %v exits with %d: %s", args, code, output)
	}
}
