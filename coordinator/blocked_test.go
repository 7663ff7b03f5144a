package coordinator

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gavel-tx/gavel/internal/base/usertext/shell"
	"github.com/gavel-tx/gavel/txn"
)

// blockBranch makes b refuse to finish the second branch of id, and returns that branch's name.
func (w *world) blockBranch(id txn.ID) txn.Name {
	name := txn.NameOf(id, 2)
	w.dbs["b"].set(func(d *fakeDB) { d.blocked = "blocked" + shell.FinishEitherWay(name.String()) })
	return name
}

func (w *world) wantAdvice(c *Coordinator, want string) {
	w.t.Helper()
	time.Sleep(10 * time.Second) // Several sweeps, but less than a transaction's timeout.
	all, err := c.Resources(w.t.Context())
	if err != nil || all[1].Why != want {
		w.t.Fatalf("the resources are %+v, %v; want the advice %q", all, err, want)
	}
}

func TestBlockedCommitIsNeverAdvisedToRollBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		c := w.open()
		id, votes := w.begun(c)
		name := w.blockBranch(id).String()
		w.wantAdvice(c, "blocked"+shell.FinishEitherWay(name))
		w.commit(c, id, votes, txn.AckDecided)
		w.wantAdvice(c, "blocked; run: COMMIT PREPARED '"+name+"';")
	})
}

func TestBlockedRollbackShowsHowTheOperatorEndedIt(t *testing.T) {
	for end, want := range map[txn.Standing]txn.BranchState{
		txn.StandingRolledBack: txn.BranchRolledBack,
		txn.StandingCommitted:  txn.BranchHeuristicCommit,
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			c := w.open()
			id, _ := w.begun(c)
			name := w.blockBranch(id)
			wantState := func(state txn.BranchState) {
				t.Helper()
				d, err := c.Details(t.Context(), id)
				if err != nil {
					t.Fatal(err)
				}
				if b := d.Branches[len(d.Branches)-1]; b.State != state ||
					b.NeedsOperator != (state == txn.BranchPrepared) {
					t.Errorf("the branch is %+v, want %s", b, state)
				}
			}
			if _, err := c.Rollback(t.Context(), id, ""); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			wantState(txn.BranchPrepared) // No listing has shown the branch yet.
			w.wantAdvice(c, "blocked; run: ROLLBACK PREPARED '"+name.String()+"';")
			wantState(txn.BranchPrepared)
			w.dbs["b"].set(func(d *fakeDB) { d.end(name, d.prepared[name], end) })
			w.wantAdvice(c, "")
			wantState(want)
		})
	}
}
