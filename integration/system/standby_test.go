//go:build integration || soak

package system

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/gaveltest"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/txn"
)

// startReports returns a coordinator for three resources: a, its standby reports, and the store
// orders. The statements run at a before the standby is created.
func startReports(t *testing.T, statements ...string) (*gaveltest.Gavel, *rig.Database) {
	t.Helper()
	// A copy of a shared server would have the databases of all other tests.
	r := newRig(t, rig.DatabaseConfig{Name: "a", Private: true})
	a := r.Databases[0]
	execSQL(t, a, statements...)
	must(t, a.StartStandby(t.Context()))
	reports, err := postgres.NewReadOnly(
		postgres.Config{Name: "reports", DSN: formatStandbyURL(a, rig.CoordinatorRole)})
	must(t, err)
	closeOnCleanup(t, reports)
	return openTestCoordinator(t, r, rig.OwnerRole, gaveltest.Of("reports", reports),
		gaveltest.KV("orders")), a
}

func formatStandbyURL(d *rig.Database, role string) string {
	return d.Standby.DSN(d.Database) + "&user=" + role
}

// openByEachDriver returns the application's pools at the primary and at the standby.
func openByEachDriver(
	t *testing.T, a *rig.Database, isReadOnly bool,
) (bank, reports map[string]driverDB) {
	bank, reports = map[string]driverDB{}, map[string]driverDB{}
	for _, name := range driverNames {
		bank[name] = openDriver(t, name, "a", a.AppURL(), false)
		reports[name] = openDriver(t, name, "reports", formatStandbyURL(a, rig.AppRole), isReadOnly)
	}
	return bank, reports
}

func readStandbySum(t *testing.T, d *rig.Database) (n int) {
	t.Helper()
	must(t, connect(t, d.Standby.DSN(d.Database)).QueryRow(t.Context(), rig.SumSQL).Scan(&n))
	return n
}

// placeOrder reads at reports, and writes at the two other resources.
func placeOrder(t *testing.T, g *gaveltest.Gavel, bank, reports driverDB, key string) error {
	return client.New(g).InTx(t.Context(), func(ctx context.Context) error {
		return errors.Join(reports.query(ctx, rig.SumSQL), bank.add(ctx, 1),
			g.Store("orders").Put(ctx, key, []byte("1")))
	})
}

// wantReadOnlyError wants a rollback because of a write at reports.
func wantReadOnlyError(t *testing.T, kind string, err error, says string) {
	t.Helper()
	a, ok := errors.AsType[*client.AbortedError](err)
	if !ok || a.Resource != "reports" || a.SQLState != "25006" || a.Retryable ||
		!strings.Contains(err.Error(), says) {
		t.Errorf("%s: %v (%+v), want it to say: %s", kind, err, a, says)
	}
}

// TestReadAtStandby: a transaction reads at a standby, and commits what it writes elsewhere. A
// write at the standby rolls all of it back. Its promotion changes neither.
func TestReadAtStandby(t *testing.T) {
	t.Parallel()
	g, a := startReports(t)
	bank, reports := openByEachDriver(t, a, false)
	check := func(says string) {
		t.Helper()
		for kind := range bank {
			before := rig.Value[int](t, a, rig.SumSQL)
			if err := placeOrder(t, g, bank[kind], reports[kind], kind); err != nil {
				t.Errorf("%s: %v", kind, err)
			}
			err := client.New(g).InTx(t.Context(), func(ctx context.Context) error {
				must(t, bank[kind].add(ctx, 1))
				return reports[kind].add(ctx, 1)
			})
			wantReadOnlyError(t, kind, err, says)
			g.Settle()
			if got := rig.Value[int](t, a, rig.SumSQL); got != before+1 ||
				g.Value("orders", kind) != "1" {
				t.Errorf("%s: the balance is %d, and was %d", kind, got, before)
			}
		}
	}
	check("in a read-only transaction")
	must(t, a.Standby.Promote(t.Context()))
	was := readStandbySum(t, a)
	check("resource reports is read-only (gavel_read_only), and this transaction wrote there")
	g.Restart()
	check("resource reports is read-only (gavel_read_only), and this transaction wrote there")
	if now := readStandbySum(t, a); now != was {
		t.Errorf("the balance at the promoted standby is %d, and was %d", now, was)
	}
}

// TestPoolThatOnlyReads: a transaction that uses one database alone never calls the coordinator.
// Its pool refuses to write, also once the standby is a primary.
func TestPoolThatOnlyReads(t *testing.T) {
	t.Parallel()
	g, a := startReports(t)
	must(t, a.Standby.Promote(t.Context()))
	was := readStandbySum(t, a)
	_, all := openByEachDriver(t, a, true)
	for kind, reports := range all {
		err := client.New(g).InTx(t.Context(), func(ctx context.Context) error {
			err := reports.query(ctx, rig.SumSQL)
			return errors.Join(err, reports.add(ctx, 1))
		})
		wantReadOnlyError(t, kind, err, "in a read-only transaction")
	}
	if now := readStandbySum(t, a); now != was {
		t.Errorf("the balance is %d, and was %d", now, was)
	}
}

// foreignTableSQL lets a SELECT write at other databases. Its function uses a foreign table.
const foreignTableSQL = `CREATE FOREIGN DATA WRAPPER others;
	CREATE SERVER other FOREIGN DATA WRAPPER others;
	CREATE TABLE parts (n int) PARTITION BY LIST (n);
	CREATE FOREIGN TABLE part PARTITION OF parts FOR VALUES IN (1) SERVER other;
	GRANT SELECT ON parts TO app;
	CREATE FUNCTION use_part() RETURNS int LANGUAGE plpgsql AS $$ BEGIN
		LOCK TABLE parts IN ACCESS SHARE MODE; RETURN 1; END $$`

// TestStandbyThatCallsOthers: what it could do elsewhere keeps no transaction from reading at a
// standby, unless the transaction has used a foreign table.
func TestStandbyThatCallsOthers(t *testing.T) {
	t.Parallel()
	g, a := startReports(t, foreignTableSQL)
	bank, reports := openByEachDriver(t, a, true)
	check := func() {
		t.Helper()
		for kind := range bank {
			if err := placeOrder(t, g, bank[kind], reports[kind], kind); err != nil {
				t.Errorf("%s: %v", kind, err)
			}
			err := client.New(g).InTx(t.Context(), func(ctx context.Context) error {
				return errors.Join(bank[kind].add(ctx, 1), g.Store("orders").Put(ctx, kind, nil),
					reports[kind].query(ctx, "SELECT use_part()"))
			})
			wantReadOnlyError(t, kind, err, "resource reports is read-only")
		}
	}
	check()
	must(t, a.Standby.Promote(t.Context()))
	check()
}

// TestClientWithoutSDK: a client that prepares by any driver is told where it may not, and sends no
// vote for that branch. One that does so all the same, at a promoted standby, commits nothing.
func TestClientWithoutSDK(t *testing.T) {
	t.Parallel()
	g, a := startReports(t)
	commit := func(stray bool, votes ...txn.BranchVote) txn.Result {
		t.Helper()
		begun, err := g.Begin(t.Context(), txn.BeginRequest{Resources: []string{"a", "reports"}})
		must(t, err)
		if begun.Branches[0].ReadOnly || !begun.Branches[1].ReadOnly {
			t.Errorf("begun as %+v", begun.Branches)
		}
		prepareBranch(t, a.AppURL(), rig.OwnerRole, begun.Branches[0].Name, creditOneSQL)
		if stray {
			// It keeps its locks, so that it takes none that the next one needs.
			prepareBranch(t, formatStandbyURL(a, rig.AppRole), rig.OwnerRole,
				begun.Branches[1].Name, `SELECT pg_current_xact_id()`)
		}
		r, err := g.Commit(t.Context(), txn.CommitRequest{ID: begun.ID, Votes: votes})
		must(t, err)
		return r
	}
	before := rig.Value[int](t, a, rig.SumSQL)
	if r := commit(false); r.Outcome != txn.OutcomeCommitted {
		t.Errorf("%+v", r)
	}
	must(t, a.Standby.Promote(t.Context()))
	yes := txn.BranchVote{Branch: 2, Vote: txn.VoteYes, Evidence: txn.Evidence{XID: 1000}}
	for _, r := range []txn.Result{commit(true), commit(true, yes)} {
		if r.Outcome != txn.OutcomeRolledBack || r.Cause != txn.CauseVotedNo ||
			r.Resource != "reports" || !strings.Contains(r.Reason, "transactions only read at") {
			t.Errorf("%+v", r)
		}
	}
	g.Settle()
	if got := rig.Value[int](t, a, rig.SumSQL); got != before+1 {
		t.Errorf("the balance is %d, and was %d", got, before)
	}
}
