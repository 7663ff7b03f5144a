//go:build integration || soak

package released

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// What became of the branches at a resource before its store was taken away, by their numbers.
const (
	committed = txn.BranchNo(iota + 1)
	rolledBack
	refused
	toCommit
	toRollBack
	// inOnePhase is only at resources that can commit in one phase.
	inOnePhase
	// afterwards is prepared when the store has been opened again.
	afterwards
)

// shop is the transaction of all these branches.
const shop = txn.Seq(7)

// fence is of the coordinator that was there last.
func fence() txn.Fence { return txn.Fence{Log: ours, Epoch: 3, LSN: 1000, Low: 5} }

func branch(no txn.BranchNo) participant.Branch {
	return participant.Branch{Name: txn.NameOf(id(shop), no)}
}

// greet makes the coordinator known, so that work which comes now is of its epoch.
func greet(t *testing.T, r participant.Resource) {
	t.Helper()
	if _, err := r.List(t.Context(), fence()); err != nil {
		t.Fatal(err)
	}
}

// leave has the branches prepared, and ends some of them. It returns the votes as a log keeps them.
func leave(t *testing.T, r participant.Resource) []byte {
	t.Helper()
	type call = func([]participant.Branch) ([]participant.Finding, error)
	ask := func(no txn.BranchNo, want txn.Standing, call call) {
		t.Helper()
		found, err := call([]participant.Branch{branch(no)})
		if err != nil || found[0].Standing != want {
			t.Fatalf("branch %d: %+v, %v", no, found, err)
		}
	}
	rollback := func(b []participant.Branch) ([]participant.Finding, error) {
		return r.Rollback(t.Context(), fence(), b)
	}
	commit := func(b []participant.Branch) ([]participant.Finding, error) {
		return r.Commit(t.Context(), fence(), b)
	}
	ask(refused, txn.StandingGone, rollback)
	var votes []txn.BranchVote
	for _, no := range []txn.BranchNo{committed, rolledBack, toCommit, toRollBack} {
		v, err := r.Prepare(t.Context(), fence(), []participant.Branch{branch(no)})
		if err != nil || v[0].Vote != txn.VoteYes {
			t.Fatalf("branch %d: %+v, %v", no, v, err)
		}
		votes = append(votes,
			txn.BranchVote{Branch: no, Vote: txn.VoteYes, Evidence: v[0].Evidence})
		switch no {
		case committed:
			ask(no, txn.StandingCommitted, commit)
		case rolledBack:
			ask(no, txn.StandingRolledBack, rollback)
		}
	}
	if one, ok := r.(participant.OnePhaser); ok {
		ask(inOnePhase, txn.StandingCommitted,
			func(b []participant.Branch) ([]participant.Finding, error) {
				return one.CommitOnePhase(t.Context(), fence(), b)
			})
	}
	return txn.AppendVotes(nil, id(shop), votes)
}

// finish asks a resource about all branches, by the votes of then, and ends those that wait.
func finish(t *testing.T, r participant.Resource, votes []byte) string {
	t.Helper()
	var b strings.Builder
	known, err := txn.ParseVotes(votes, id(shop))
	must(t, err)
	all := map[txn.BranchNo]participant.Branch{}
	for no := committed; no <= inOnePhase; no++ {
		all[no] = branch(no)
	}
	for _, v := range known {
		all[v.Branch] = participant.Branch{Name: branch(v.Branch).Name, Evidence: v.Evidence}
	}
	older := fence()
	older.Epoch--
	_, err = r.List(t.Context(), older)
	fmt.Fprintf(&b, "an older coordinator = refused %t\n", errors.Is(err, participant.ErrFenced))
	list, err := r.List(t.Context(), fence())
	if err != nil {
		t.Error(err)
	}
	for _, x := range list.Branches {
		fmt.Fprintf(&b, "prepared %s = ours %t\n", x.Name, x.Ours)
	}
	tell := func(call string, no txn.BranchNo, found []participant.Finding, err error) {
		if err != nil {
			t.Errorf("%s %d: %v", call, no, err)
			return
		}
		fmt.Fprintf(&b, "%s %d = %s\n", call, no, found[0].Standing)
	}
	for no := committed; no <= inOnePhase; no++ {
		found, err := r.Inquire(t.Context(), fence(), []participant.Branch{all[no]})
		tell("inquire", no, found, err)
	}
	for _, no := range []txn.BranchNo{committed, toCommit} {
		found, err := r.Commit(t.Context(), fence(), []participant.Branch{all[no]})
		tell("commit", no, found, err)
	}
	for _, no := range []txn.BranchNo{rolledBack, toRollBack} {
		found, err := r.Rollback(t.Context(), fence(), []participant.Branch{all[no]})
		tell("roll back", no, found, err)
	}
	late, err := r.Prepare(t.Context(), fence(), []participant.Branch{all[refused]})
	must(t, err)
	fmt.Fprintf(&b, "a late prepare = %s\n", late[0].Vote)
	return b.String()
}
