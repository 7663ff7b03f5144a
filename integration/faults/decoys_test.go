//go:build integration || soak

package faults_test

import (
	"slices"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/txlog/vfs"
	"github.com/gavel-tx/gavel/txn"
)

// prepareDecoys prepares transactions that the coordinator has the permission to finish, and must
// not finish. It needs private servers.
func (s *scenario) prepareDecoys() {
	state, _, err := coordinator.ReadState(vfs.OS(), s.Log)
	s.must(err)
	for i, d := range s.Databases {
		name := func(log txn.LogID, seq txn.Seq) string {
			return txn.Name{Log: log, Seq: seq, Branch: txn.BranchNo(40 + i)}.String()
		}
		for gid, database := range map[string]string{
			"order." + d.Name:      d.Database, // not a name of gavel
			name(state.Log^1, 1):   d.Database, // another log
			name(state.Log, 1<<40): d.Database, // far beyond the log's numbers
			name(state.Log, 1):     "postgres", // another database
		} {
			s.must(d.Server().Exec(s.ctx, database, "BEGIN; SET ROLE "+rig.OwnerRole+
				"; SELECT pg_current_xact_id(); PREPARE TRANSACTION '"+gid+"'"))
			s.decoys = append(s.decoys, gid)
		}
	}
}

func (s *scenario) isDecoy(gid string) bool { return slices.Contains(s.decoys, gid) }

func (s *scenario) checkDecoys() {
	var left []string
	for _, d := range s.Databases {
		left = append(left, rig.Value[[]string](s.t, d,
			"SELECT array_agg(gid) FROM pg_prepared_xacts WHERE gid = ANY ($1)", s.decoys)...)
	}
	if len(left) != len(s.decoys) || len(left) == 0 {
		s.t.Fatalf("of the decoys %q, only %q are left", s.decoys, left)
	}
}
