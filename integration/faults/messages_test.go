//go:build integration || soak

package faults_test

import (
	"testing"
	"time"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/testutil/proxy"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
)

// TestRealLostMessages loses or delays the request or the response of each statement that prepares
// or finishes a branch.
func TestRealLostMessages(t *testing.T) {
	options := layout{hasProxies: true, flags: shortCallTimeout}
	runLayouts(t, bankLayouts, options, func(s *scenario) {
		for act, sampleSize := range []int{proxy.LoseRequest: 3, proxy.LoseReply: 3,
			proxy.HoldRequest: 2, proxy.HoldReply: 1} {
			for _, statement := range drawSample(s.random, sampleSize, proxy.Prepare,
				proxy.CommitPrepared, proxy.RollbackPrepared) {
				databases := s.Databases
				if statement == proxy.RollbackPrepared {
					databases = databases[1:] // The delegate may have no prepared branch.
				}
				for _, d := range drawSample(s.random, 1, databases...) {
					s.loseMessage(d, proxy.Fault{Statement: statement, Act: proxy.Act(act)})
				}
			}
		}
	})
}

func (s *scenario) loseMessage(d *rig.Database, f proxy.Fault) {
	s.t.Log(f, "at", d.Name)
	s.startRound()
	if f.Statement != proxy.RollbackPrepared {
		f.Skip = s.random.IntN(4)
	}
	traps := []*proxy.Trap{d.Proxy.Arm(f)}
	if f.Statement == proxy.RollbackPrepared {
		// A branch is rolled back if the other branch has no vote.
		traps = append(traps, s.Databases[0].Proxy.Arm(
			proxy.Fault{Statement: proxy.Prepare, Act: proxy.LoseRequest}))
	}
	for _, trap := range traps {
		select {
		case <-trap.Caught():
		case <-time.After(testmain.Timeout):
			s.t.Fatal("the statement was not sent")
		}
	}
	if f.Act == proxy.HoldRequest || f.Act == proxy.HoldReply {
		pause.For(s.ctx, outlastTimeouts)
	}
	traps[0].Release()
	s.finishRound()
}
