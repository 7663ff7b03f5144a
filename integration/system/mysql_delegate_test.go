//go:build soak

package system

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/mysql"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
	"github.com/gavel-tx/gavel/txn"
)

// delegateBanks has the delegate a at MySQL or MariaDB, and b at PostgreSQL.
type delegateBanks struct {
	*rig.Rig
	t    *testing.T
	a, b *rig.Database
}

func forEachDelegateServer(t *testing.T, run func(t *testing.T, primary *mariahost.Server)) {
	for _, tool := range []string{"mysql-" + longTerm, "mariadb-11.8"} {
		t.Run(tool, func(t *testing.T) { run(t, startMySQLPrimary(t, tool, true)) })
	}
}

func newDelegateBanks(t *testing.T, primary *mariahost.Server) delegateBanks {
	r := newRig(t,
		rig.DatabaseConfig{Name: "a", Database: "bank", MariaDBServer: primary, Markers: true},
		rig.DatabaseConfig{Name: "b"})
	return delegateBanks{r, t, r.Databases[0], r.Databases[1]}
}

// grant prepares a credit to an account at b, and gets the grant. The returned function commits the
// debit with its marker, and does not report it.
func (w delegateBanks) grant(n *node, account int) (id txn.ID, commit func()) {
	t := w.t
	begun, err := n.Begin(t.Context(),
		txn.BeginRequest{Resources: []string{"a", "b"}, Delegate: "a", Timeout: time.Hour})
	must(t, err)
	if begun.Delegate != 0 || !begun.Branches[0].MayDelegate {
		t.Fatalf("a released client, which runs XA, may propose the delegate: %+v", begun)
	}
	const move = "UPDATE account SET balance = balance + %d WHERE id = %d"
	prepareBranch(t, w.b.AppURL(), rig.OwnerRole, begun.Branches[1].Name,
		fmt.Sprintf(move, 1, account))
	result, err := n.Commit(t.Context(), txn.CommitRequest{ID: begun.ID, Delegate: 1})
	if err != nil || result.Grant == nil {
		t.Fatalf("no grant: %+v, %v", result, err)
	}
	return begun.ID, func() {
		connectMySQL(t, w.a.MariaDB, rig.AppRole).want(0, "BEGIN", fmt.Sprintf(move, -1, account),
			fmt.Sprintf("INSERT INTO gavel.branch (name, db, connection, user) "+
				"VALUES ('%s', 'bank', 4294967295, '')", begun.Branches[0].Name),
			fmt.Sprintf("INSERT INTO gavel.marker VALUES ('%s', CRC32('bank'), '%X')", begun.ID,
				txn.AppendDecision(nil, result.Grant.Votes)), "COMMIT")
	}
}

func (w delegateBanks) awaitOutcome(n *node, id txn.ID, want txn.Outcome) {
	w.t.Helper()
	var got txn.Result
	testmain.Await(w.t, "an outcome", func() bool {
		var err error
		got, err = n.Outcome(w.t.Context(), id)
		must(w.t, err)
		return got.Outcome != txn.OutcomeUnknown
	})
	if got.Outcome != want {
		w.t.Errorf("the outcome is %v (%s), want %v", got.Outcome, got.Reason, want)
	}
}

// awaitHeld waits until the delegate's branch needs an operator. The outcome must stay unknown.
func (w delegateBanks) awaitHeld(c interface {
	Outcome(context.Context, txn.ID) (txn.Result, error)
}, id txn.ID) {
	w.t.Helper()
	testmain.Await(w.t, "the coordinator asks for an operator", func() bool {
		got, err := c.Outcome(w.t.Context(), id)
		if err != nil || got.Outcome != txn.OutcomeUnknown {
			w.t.Fatalf("the coordinator answers %+v, %v", got, err)
		}
		return got.Branches[0].NeedsOperator
	})
}

func (w delegateBanks) awaitPrepared(want int) {
	w.t.Helper()
	testmain.Await(w.t, fmt.Sprint(want, " prepared branches"),
		func() bool { return countPrepared(w.t, w.b) == want })
}

// The replica has the first marker, and lacks the second marker.
func TestAcceptedReplicaDecidesForItsDelegate(t *testing.T) {
	forEachDelegateServer(t, func(t *testing.T, primary *mariahost.Server) {
		server, replica := startMySQLReplica(t, primary)
		w := newDelegateBanks(t, primary)
		n := startNode(t, w.Rig)
		replicated, commitReplicated := w.grant(n, 0)
		lost, commitLost := w.grant(n, 1)
		commitReplicated()
		testmain.Await(t, "the replica has the marker", func() bool {
			return len(replica.list("SELECT 1 FROM information_schema.tables WHERE "+
				"table_schema = 'gavel' AND table_name = 'marker'", 0)) == 1 &&
				len(replica.list("SELECT txid FROM gavel.marker", 0)) == 1
		})
		// MySQL replicates the rig's empty password as an expired password.
		replica.want(0, "STOP REPLICA", "SET GLOBAL innodb_flush_log_at_trx_commit = 1",
			"SET GLOBAL sync_binlog = 1", "ALTER USER "+rig.CoordinatorRole+" IDENTIFIED BY ''")
		commitLost()
		primary.Kill()
		n.kill()

		open := func(isAccepted bool) *node {
			adapter, err := mysql.New(mysql.Config{Name: "a",
				DSN: server.DSN(rig.CoordinatorRole, "bank")})
			must(t, err)
			closeOnCleanup(t, adapter)
			return openNode(t, w.Rig, withManager("a", adapter),
				func(c *coordinator.Config) { c.Resources[0].AcceptIdentity = isAccepted })
		}
		n = open(false)
		w.awaitHeld(n, lost)
		n.kill()

		n = open(true)
		w.awaitOutcome(n, replicated, txn.OutcomeCommitted)
		w.awaitOutcome(n, lost, txn.OutcomeHeuristicHazard)
		w.awaitPrepared(1)
		abort := txn.ResolveRequest{ID: lost, DryRun: true}
		plan, err := n.Resolve(t.Context(), abort)
		must(t, err)
		abort.DryRun, abort.ETag, abort.Reason = false, plan.ETag, "the replica has no changes"
		_, err = n.Resolve(t.Context(), abort)
		must(t, err)
		w.awaitPrepared(0)
		debited := replica.list(rig.SumSQL, 0)[0]
		if credited := rig.Value[int](t, w.b, rig.SumSQL); credited != openingSum+1 ||
			debited != fmt.Sprint(openingSum-1) {
			t.Errorf("the sums are %s and %d", debited, credited)
		}
	})
}

// A restore loses a finished transaction, and the marker of a running transaction.
func TestRestoredDelegateIsHeldAndListsItsLosses(t *testing.T) {
	forEachDelegateServer(t, func(t *testing.T, primary *mariahost.Server) {
		w := newDelegateBanks(t, primary)
		root := connectMySQL(t, primary, "root")
		var backup, restore []string
		for table := range strings.FieldsSeq("gavel.identity gavel.branch gavel.marker account") {
			saved := "saved_" + strings.TrimPrefix(table, "gavel.")
			backup = append(backup, "CREATE TABLE "+saved+" AS SELECT * FROM "+table)
			restore = append(restore, "DELETE FROM "+table,
				"INSERT INTO "+table+" SELECT * FROM "+saved)
		}
		n := startNode(t, w.Rig)
		high := func() string { return root.list("SELECT high FROM gavel.identity", 0)[0] }
		before := high()
		root.want(0, backup...)
		finished, commit := w.grant(n, 0)
		commit()
		n.kill()
		n = startNode(t, w.Rig)
		w.awaitOutcome(n, finished, txn.OutcomeCommitted)
		w.awaitPrepared(0)
		testmain.Await(t, "the position has advanced", func() bool { return high() != before })
		running, commit := w.grant(n, 1)
		commit()
		n.kill()
		root.want(0, restore...)

		n = openNode(t, w.Rig)
		w.awaitHeld(n, running)
		w.awaitPrepared(1)
		n.kill()
		out, err := w.Command(t.Context(), "recover", "--config", w.SettingsFile,
			"--restored", "a", "--accept-no-witness").CombinedOutput()
		if err == nil || !strings.Contains(string(out), finished.String()) ||
			strings.Contains(string(out), "Cannot tell") {
			t.Errorf("recover --restored: %v\n%s", err, out)
		}
	})
}
