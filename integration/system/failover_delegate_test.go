//go:build integration || soak

package system

import (
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// failOverUndecided prepares a branch at b for the delegate a. Then the coordinator dies, and the
// delegate fails over without loss. It returns the next coordinator, and the result that it finds.
func failOverUndecided(t *testing.T, n *node, start func(...configEdit) *node) (*node, txn.Result) {
	a, b := n.rig.Databases[0], n.rig.Databases[1]
	begun, err := n.Begin(t.Context(),
		txn.BeginRequest{Resources: []string{"a", "b"}, Delegate: "a", Timeout: time.Hour})
	must(t, err)
	prepareBranch(t, b.AppURL(), rig.OwnerRole, begun.Branches[1].Name, creditOneSQL)
	n.kill()
	awaitReplication(t, a)
	failOver(t, a)
	n = start()
	var result txn.Result
	testmain.Await(t, "the delegate has answered", func() bool {
		result, err = n.Outcome(t.Context(), begun.ID)
		must(t, err)
		return result.Outcome != txn.OutcomeUnknown
	})
	return n, result
}

func TestFailoverOfAnUndeclaredDelegateNeedsAnOperator(t *testing.T) {
	t.Parallel()
	_, _, b, start := newBanksWithStandby(t)
	n, got := failOverUndecided(t, start(), start)
	if got.Outcome != txn.OutcomeHeuristicHazard || countPrepared(t, b) != 1 {
		t.Fatalf("without a declaration, the outcome is %v with %d prepared branches", got.Outcome,
			countPrepared(t, b))
	}
	abort := txn.ResolveRequest{ID: got.ID, DryRun: true}
	plan, err := n.Resolve(t.Context(), abort)
	must(t, err)
	abort.DryRun, abort.ETag, abort.Reason = false, plan.ETag, "the delegate has no changes"
	_, err = n.Resolve(t.Context(), abort)
	must(t, err)
	testmain.Await(t, "the branch is rolled back", func() bool { return countPrepared(t, b) == 0 })
}

// TestFailoverOfALosslessDelegateRaisesNoAlarm declares a registered server as the manual says.
func TestFailoverOfALosslessDelegateRaisesNoAlarm(t *testing.T) {
	t.Parallel()
	r, a, b, start := newBanksWithStandby(t)
	n := start()
	n.runTransfers(t, client.Delegate("a"))
	n.kill()
	must(t, a.Server().Configure(t.Context(), map[string]string{"synchronous_standby_names": "*"}))
	testmain.Await(t, "the standby is synchronous", func() bool {
		return rig.Value[int](t, a,
			"SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'sync'") == 1
	})
	testdb.Exec(t, a.Server(), "postgres", testdb.DocumentedSQL(t,
		"../../docs/operations/managed-servers.md", "CREATE ROLE gavel_lossless"))
	a.Pool.Reset()
	n = start(func(c *coordinator.Config) { c.Resources[0].AcceptIdentity = true })
	n.runTransfers(t, client.Delegate("a"))
	all, err := n.Resources(t.Context())
	must(t, err)
	for _, check := range all[0].Description.Checks {
		if check.Level != participant.LevelOK {
			t.Errorf("the declared server has a finding: %+v", check)
		}
	}

	n, got := failOverUndecided(t, n, start)
	if got.Outcome != txn.OutcomeRolledBack {
		t.Fatalf("with the declaration, the outcome is %v", got.Outcome)
	}
	testmain.Await(t, "the branch is rolled back", func() bool { return countPrepared(t, b) == 0 })
	must(t, r.Audit(t.Context(), n))
}
