//go:build integration || soak

package operations_test

import (
	"context"
	"errors"
	"testing"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/testing/clitest"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/postgres"
	"github.com/gavel-tx/gavel/txn"
)

// deaf is a database that hears no decision.
type deaf struct{ *postgres.Resource }

func (deaf) Commit(
	context.Context, txn.Fence, []participant.Branch,
) ([]participant.Finding, error) {
	return nil, errors.New("the line is cut")
}

// TestRecoverInPostgres: what a dead coordinator left in real databases is planned, and finished.
func TestRecoverInPostgres(t *testing.T) {
	t.Parallel()
	r := rig.New(t, rig.Config{Schema: []string{doneSchema}})
	decided, undecided := leaveInDoubt(t, r)
	args := withResources(r, "recover", "--data", r.Log)
	clitest.Run(t, args...).Want(t, exit.Failure, txn.NameOf(decided, 1).String(), "commit",
		txn.NameOf(undecided, 2).String(), "roll back", "presumed abort")
	if n := countPrepared(t, r.Databases...); n != 4 {
		t.Errorf("looking left %d prepared", n)
	}
	clitest.Run(t, append(args, "--apply")...).Want(t, exit.OK, "0 branches remain")
	if n := countPrepared(t, r.Databases...); n != 0 {
		t.Errorf("%d are still prepared", n)
	}
	if n := countRows(t, r, "done WHERE name = 'decided'"); n != 2 {
		t.Errorf("the decided transaction is in %d databases", n)
	}
	if n := countRows(t, r, "done WHERE name = 'undecided'"); n != 0 {
		t.Errorf("the undecided transaction is in %d databases", n)
	}
	clitest.Run(t, args...).Want(t, exit.OK, "Nothing is in doubt.")
}

// TestDecoysSurvive: recovery finishes exactly the branches of this log that have a verdict. A name
// of somebody else, of another log, in another database, or of a sequence that this log never
// handed out stays prepared, however much it looks like ours.
func TestDecoysSurvive(t *testing.T) {
	t.Parallel()
	r, srv := newPrivateRig(t)
	_, undecided := leaveInDoubt(t, r)
	ours := txn.NameOf(undecided, 7)
	decoys := map[string]string{
		"order_981": rig.BankA,
		txn.Name{Log: ours.Log ^ 1, Seq: ours.Seq, Branch: 1}.String():     rig.BankA,
		txn.Name{Log: ours.Log, Seq: ours.Seq + 1<<20, Branch: 1}.String(): rig.BankB,
		ours.String(): "postgres",
	}
	for gid, database := range decoys {
		// With this owner, the coordinator has the permission to finish a decoy.
		testdb.Exec(t, srv, database, "BEGIN; SELECT pg_current_xact_id(); "+
			"SET LOCAL ROLE gavel_owner; PREPARE TRANSACTION '"+gid+"'")
		t.Cleanup(func() {
			err := srv.Exec(context.Background(), database, "ROLLBACK PREPARED '"+gid+"'")
			if err != nil {
				t.Errorf("decoy %s in %s: %v", gid, database, err)
			}
		})
	}
	clitest.Run(t, withResources(r, "recover", "--data", r.Log, "--apply")...).
		Want(t, exit.Failure, "LOG_REGRESSION")
	if n := countPrepared(t, r.Databases...); n != len(decoys)-1 {
		t.Errorf("%d are prepared in the two databases, want the %d decoys", n, len(decoys)-1)
	}
	if n := countRows(t, r, "pg_prepared_xacts WHERE gid = '"+ours.String()+"'"); n != 2 {
		t.Error("the branch in another database was finished")
	}
	if n := countRows(t, r, "done WHERE name = 'decided'"); n == 0 {
		t.Error("the decided transaction was not finished")
	}
}

// leaveInDoubt runs a coordinator that commits no branch, and closes it.
func leaveInDoubt(t *testing.T, r *rig.Rig) (decided, undecided txn.ID) {
	t.Helper()
	co, err := r.OpenEmbedded(t.Context(), func(c *coordinator.Config) {
		for i, resource := range c.Resources {
			c.Resources[i].Manager = deaf{resource.Manager.(*postgres.Resource)}
		}
	})
	rig.Must(t, err)
	defer co.Close()
	return decideCommit(t, r, co), prepareAtAll(t, r, co, insertDone("undecided")).ID
}

// decideCommit returns a transaction whose decision is in the log.
func decideCommit(t *testing.T, r *rig.Rig, co *rig.Embedded) txn.ID {
	t.Helper()
	result, err := co.Commit(t.Context(), prepareAtAll(t, r, co, insertDone("decided")))
	if err != nil || result.Outcome != txn.OutcomeCommitted {
		t.Fatalf("%+v, %v", result, err)
	}
	return result.ID
}
