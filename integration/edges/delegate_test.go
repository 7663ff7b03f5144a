//go:build integration || soak

package edges

import (
	"fmt"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// failOverUndecided prepares a branch at b for the delegate a. Then the coordinator dies, and the
// delegate fails over without loss. It returns the next coordinator, and the result that it finds.
func (p *pair) failOverUndecided(t *testing.T, n *node) (*node, txn.Result) {
	begun, err := n.Begin(t.Context(),
		txn.BeginRequest{Resources: []string{"a", "b"}, Delegate: "a", Timeout: time.Hour})
	must(t, err)
	_, err = p.b.conn(t).Exec(t.Context(), fmt.Sprintf(
		"BEGIN; UPDATE acct SET bal = bal + 1; PREPARE TRANSACTION '%s'", begun.Branches[1].Name))
	must(t, err)
	n.kill()
	p.replicate(t)
	p.failOver(t)
	n = p.start(t)
	var result txn.Result
	testmain.Await(t, "the delegate has answered", func() bool {
		result, err = n.Outcome(t.Context(), begun.ID)
		must(t, err)
		return result.Outcome != txn.OutcomeUnknown
	})
	return n, result
}

func TestFailoverOfAnUndeclaredDelegateNeedsAnOperator(t *testing.T) {
	p := newPair(t)
	n, got := p.failOverUndecided(t, p.start(t))
	if got.Outcome != txn.OutcomeHeuristicHazard || p.b.prepared(t) != 1 {
		t.Fatalf("without a declaration, the outcome is %v with %d prepared branches", got.Outcome,
			p.b.prepared(t))
	}
	abort := txn.ResolveRequest{ID: got.ID, DryRun: true}
	plan, err := n.Resolve(t.Context(), abort)
	must(t, err)
	abort.DryRun, abort.ETag, abort.Reason = false, plan.ETag, "the delegate has no changes"
	_, err = n.Resolve(t.Context(), abort)
	must(t, err)
	testmain.Await(t, "the branch is rolled back", func() bool { return p.b.prepared(t) == 0 })
}

// TestFailoverOfALosslessDelegateRaisesNoAlarm declares a registered server as the manual says.
func TestFailoverOfALosslessDelegateRaisesNoAlarm(t *testing.T) {
	p := newPair(t)
	n := p.start(t)
	p.transfers(t, n, client.Delegate("a"))
	n.kill()
	must(t, p.primary.Configure(t.Context(), map[string]string{"synchronous_standby_names": "*"}))
	testmain.Await(t, "the standby is synchronous", func() bool {
		return p.a.number(t,
			"SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'sync'") == 1
	})
	testdb.Exec(t, p.primary, "postgres", testdb.DocumentedSQL(t,
		"../../docs/operations/managed-servers.md", "CREATE ROLE gavel_lossless"))
	p.a.connect(t, p.primary)
	n = p.start(t, func(c *coordinator.Config) { c.Resources[0].AcceptIdentity = true })
	p.transfers(t, n, client.Delegate("a"))
	all, err := n.Resources(t.Context())
	must(t, err)
	for _, check := range all[0].Description.Checks {
		if check.Level != participant.LevelOK {
			t.Errorf("the declared server has a finding: %+v", check)
		}
	}

	if _, got := p.failOverUndecided(t, n); got.Outcome != txn.OutcomeRolledBack {
		t.Fatalf("with the declaration, the outcome is %v", got.Outcome)
	}
	testmain.Await(t, "the branch is rolled back", func() bool { return p.b.prepared(t) == 0 })
	if a, b := p.a.balance(t), p.b.balance(t); a != 960 || b != 1040 {
		t.Errorf("after 40 transfers the balances are %d and %d", a, b)
	}
}
