//go:build integration || soak

package system

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/txn"
)

// newBanksWithStandby gives a an asynchronous standby. The coordinators of start find the primary
// among both servers.
func newBanksWithStandby(
	t *testing.T,
) (r *rig.Rig, a, b *rig.Database, start func(...configEdit) *node) {
	r = newRig(t, rig.DatabaseConfig{Name: "a", Standby: rig.AsyncStandby},
		rig.DatabaseConfig{Name: "b", Socket: true})
	a = r.Databases[0]
	hosts := fmt.Sprintf("127.0.0.1:%d,127.0.0.1:%d", a.Server().Port(), a.Standby.Port())
	url := strings.Replace(a.ResourceURL(), a.Addr(), hosts, 1) + "&target_session_attrs=read-write"
	return r, a, r.Databases[1], func(edits ...configEdit) *node {
		return startNode(t, r, append(edits, withManager("a", newAdapter(t, "a", url)))...)
	}
}

// awaitReplication waits until the standby has everything.
func awaitReplication(t *testing.T, a *rig.Database) {
	lsn := rig.Value[string](t, a, "SELECT pg_current_wal_lsn()::text")
	testmain.Await(t, "the standby has caught up", func() bool {
		return rig.Value[int](t, a,
			"SELECT count(*) FROM pg_stat_replication WHERE flush_lsn >= $1", lsn) == 1
	})
}

func cutReplication(t *testing.T, a *rig.Database) {
	awaitReplication(t, a)
	must(t, a.Standby.Exec(t.Context(), "postgres", "ALTER SYSTEM SET primary_conninfo = ''"))
	must(t, a.Standby.Exec(t.Context(), "postgres", "SELECT pg_reload_conf()"))
	testmain.Await(t, "the standby has left", func() bool {
		return rig.Value[int](t, a, "SELECT count(*) FROM pg_stat_replication") == 0
	})
}

func failOver(t *testing.T, a *rig.Database) {
	a.Server().Kill()
	must(t, a.Promote(t.Context()))
	a.Pool.Reset()
}

// runTransfers returns the id of the last one, when all have ended.
func (n *node) runTransfers(t *testing.T, opts ...client.Option) txn.ID {
	var last txn.Result
	for range 20 {
		must(t, n.transfer(t.Context(), append(opts, client.Report(&last))...))
	}
	must(t, n.Settle(t.Context()))
	return last.ID
}

// awaitLoss returns the loss at a, once the coordinator has listed the new server.
func (n *node) awaitLoss(t *testing.T) string {
	t.Helper()
	testmain.Await(t, "the new timeline is listed", func() bool {
		return n.app.ReadTx(t.Context(), func(context.Context) error { return nil },
			n.rig.Databases[0].Tx, client.Strict) == nil
	})
	all, err := n.Resources(t.Context())
	must(t, err)
	if all[1].Loss != "" {
		t.Errorf("the second bank has a loss: %s", all[1].Loss)
	}
	return all[0].Loss
}

func wantLoss(t *testing.T, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) || want == "" && got != "" {
		t.Fatalf("the loss is %q, want %q", got, want)
	}
}

const lossText = "a failover has lost committed transactions"

func TestLossStaysUntilItIsAcknowledged(t *testing.T) {
	t.Parallel()
	_, a, _, start := newBanksWithStandby(t)
	n := start()
	kept := n.runTransfers(t)
	cutReplication(t, a)
	last := n.runTransfers(t)
	failOver(t, a)
	got := n.awaitLoss(t)
	wantLoss(t, got, lossText)
	wantLoss(t, got, last.String())
	if strings.Contains(got, kept.String()) {
		t.Errorf("the loss names %s, which the standby has: %s", kept, got)
	}
	wantLoss(t, n.Output.String(), `level=ERROR msg="a failover has lost commits`)
	must(t, n.transfer(t.Context()))

	n.kill()
	n = start()
	notices, err := n.Notices(t.Context())
	must(t, err)
	wantLoss(t, strings.Join(notices, "\n"), last.String()+"; run: gavel recover --restored a")
	if err := n.AcknowledgeLoss(t.Context(), "a"); txn.ReasonOf(err) != txn.ReasonInvalid {
		t.Errorf("without a reason: %v", err)
	}
	must(t, n.AcknowledgeLoss(txn.WithOperator(t.Context(), txn.Operator{Reason: "booked"}), "a"))
	n.kill()
	wantLoss(t, start().awaitLoss(t), "")
}

func TestLossIsFoundAfterARestart(t *testing.T) {
	t.Parallel()
	for name, snapshotEvery := range map[string]int64{"from records": 0, "from a snapshot": 1} {
		t.Run(name, func(t *testing.T) {
			_, a, b, start := newBanksWithStandby(t)
			n := start(func(cfg *coordinator.Config) { cfg.SnapshotEvery = snapshotEvery })
			cutReplication(t, a)
			last := n.runTransfers(t)
			// The lock's records follow the last END, and make it durable.
			for range 20 {
				must(t, n.writeLocked(t, "flush", b))
			}
			n.kill()
			failOver(t, a)
			got := start().awaitLoss(t)
			wantLoss(t, got, lossText)
			wantLoss(t, got, last.String())
		})
	}
}

func TestLossOfADelegateIsFound(t *testing.T) {
	t.Parallel()
	_, a, _, start := newBanksWithStandby(t)
	n := start()
	cutReplication(t, a)
	last := n.runTransfers(t, client.Delegate("a"))
	failOver(t, a)
	got := n.awaitLoss(t)
	wantLoss(t, got, lossText)
	wantLoss(t, got, last.String())
}

// TestLosslessFailoverRaisesNothing: the standby lacks only work that is not gavel's.
func TestLosslessFailoverRaisesNothing(t *testing.T) {
	t.Parallel()
	_, a, _, start := newBanksWithStandby(t)
	n := start()
	n.runTransfers(t)
	n.runTransfers(t, client.Delegate("a"))
	cutReplication(t, a)
	execSQL(t, a, "CREATE TABLE local AS SELECT 1")
	n.kill()
	n = start()
	failOver(t, a)
	wantLoss(t, n.awaitLoss(t), "")
}

func TestUnreadHistoryCannotRuleALossOut(t *testing.T) {
	t.Parallel()
	_, a, _, start := newBanksWithStandby(t)
	execSQL(t, a, "ALTER ROLE gavel NOREPLICATION")
	n := start()
	n.runTransfers(t)
	awaitReplication(t, a)
	failOver(t, a)
	got := n.awaitLoss(t)
	wantLoss(t, got, "cannot be ruled out")
	wantLoss(t, got, `ALTER ROLE "gavel" REPLICATION`)

	execSQL(t, a, "ALTER ROLE gavel REPLICATION")
	n.kill()
	wantLoss(t, start().awaitLoss(t), "")
}
