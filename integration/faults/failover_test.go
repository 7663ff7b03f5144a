//go:build integration || soak

package faults_test

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/point"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/txn"
)

// TestRealFailover kills a primary between the decision and phase two, and promotes its standby. An
// asynchronous standby can lack a branch. That transaction becomes heuristic, and others continue.
func TestRealFailover(t *testing.T) {
	t.Parallel()
	names := drawEvenly(newRandom(t), bankLayouts, 2)
	for i, c := range []struct {
		name     string
		standby  rig.StandbyKind
		failOver func(*scenario)
	}{
		{"synchronous", rig.SyncStandby, (*scenario).failOverUnderLoad},
		{"asynchronous", rig.AsyncStandby, (*scenario).failOverAndLoseBranch},
	} {
		chosen := names[i : i+1]
		if isFullRun() {
			chosen = names
		}
		t.Run(c.name, func(t *testing.T) {
			runLayouts(t, chosen, layout{standby: c.standby}, func(s *scenario) {
				s.runHealthyRound()
				c.failOver(s)
				s.runHealthyRound()
				const query = "SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8)::int"
				if timeline := rig.Value[int](s.t, s.Databases[0], query); timeline != 2 {
					s.t.Errorf("the database is on timeline %d, want 2", timeline)
				}
			})
		})
	}
}

func (s *scenario) failOverUnderLoad() {
	s.runRound(point.AfterForceBeforeSend, fault{"failover", func(s *scenario) func() {
		s.Databases[0].Server().Kill()
		s.must(s.Databases[0].Standby.Configure(s.ctx,
			map[string]string{"synchronous_standby_names": ""}))
		s.must(s.Databases[0].Promote(s.ctx))
		return func() {}
	}})
}

// failOverAndLoseBranch also checks that the coordinator does not retry the lost branch.
func (s *scenario) failOverAndLoseBranch() {
	d := s.Databases[0]
	s.await("the standby to catch up", func() bool {
		return rig.Value[bool](s.t, d, `SELECT count(*) = 1 FROM pg_stat_replication
			WHERE replay_lsn >= pg_current_wal_insert_lsn()`)
	})
	s.pauseProcess(rig.Value[int](s.t, d, "SELECT pid FROM pg_stat_replication"))
	id, release := s.holdDecidedTransfer()
	d.Server().Kill()
	s.must(d.Promote(s.ctx))
	release()
	s.finishSingleTransfer(id, txn.OutcomeHeuristicHazard)
	before := s.countAttempts(id)
	s.runHealthyRound()
	if after := s.countAttempts(id); after != before {
		s.t.Fatalf("the attempts at a lost branch went from %d to %d", before, after)
	}
	s.expectShown(id, txn.OutcomeHeuristicHazard)
}

func (s *scenario) countAttempts(id txn.ID) (n int) {
	result, err := s.Conn.Outcome(s.ctx, id)
	s.must(err)
	for _, b := range result.Branches {
		n += b.Attempts
	}
	return n
}
