package coordinator

import (
	"context"
	"errors"
	"testing"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// prover is a resource with prepared branches, and proofs about others.
type prover struct {
	participant.Resource
	names  []txn.Name
	proofs []participant.Proof
	err    error
}

func (p prover) List(_ context.Context, f txn.Fence) (l participant.Listing, err error) {
	if f != (txn.Fence{}) {
		return l, errors.New("a look on behalf of a log leaves a trace")
	}
	for _, n := range p.names {
		l.Branches = append(l.Branches, participant.Listed{Name: n})
	}
	return l, p.err
}

func (p prover) Prove(_ context.Context, ids []txn.ID) (all []participant.Proof, err error) {
	for _, proof := range p.proofs {
		for _, id := range ids {
			if proof.ID == id {
				all = append(all, proof)
			}
		}
	}
	if len(p.proofs) == 0 {
		err = errors.ErrUnsupported
	}
	return all, err
}

// TestLostLogProvesNoRollback: only a proof tells how a transaction of a lost log ended. Without
// one, and if two contradict each other, its outcome is unknown, and never a rollback.
func TestLostLogProvesNoRollback(t *testing.T) {
	cases := []struct {
		name   string
		proofs []bool
		want   txn.Outcome
	}{
		{"without a proof", nil, txn.OutcomeUnknown},
		{"committed", []bool{true}, txn.OutcomeCommitted},
		{"rolled back twice", []bool{false, false}, txn.OutcomeRolledBack},
		{"both", []bool{true, false}, txn.OutcomeUnknown},
	}
	// Three resources: two have the transactions prepared, one of them proves nothing.
	a, b, c := prover{}, prover{}, prover{}
	for i, one := range cases {
		name := txn.Name{Log: 7, Seq: txn.Seq(i + 1), Branch: 1}
		a.names = append(a.names, name)
		name.Branch = 2
		b.names = append(b.names, name)
		for n, committed := range one.proofs {
			c.proofs = append(c.proofs, participant.Proof{ID: name.ID(),
				Branch: txn.BranchNo(n + 3), Committed: committed})
		}
	}
	c.proofs = append(c.proofs, participant.Proof{ID: txn.NewID(7, 99), Committed: true})
	resources := []Resource{{Name: "a", Manager: a}, {Name: "b", Manager: struct {
		participant.Resource
	}{b}}, {Name: "c", Manager: c}}
	found, err := FindLost(t.Context(), resources, func(int, int) {})
	lost := found.Lost
	if err != nil || len(lost) != len(cases) {
		t.Fatalf("%+v, %v", lost, err)
	}
	for i, one := range cases {
		if got := lost[i].Outcome(); got != one.want || len(lost[i].Branches) != 2 {
			t.Errorf("%s: %v, want %v: %+v", one.name, got, one.want, lost[i])
		}
	}
	c.err = errors.New("down")
	resources[2].Manager = c
	if _, err := FindLost(t.Context(), resources, func(int, int) {}); !errors.Is(err, c.err) {
		t.Errorf("a resource that cannot be asked may have the proof: %v", err)
	}
}

// TestRollbackOfOneProvesLittle: the branch of which nothing is known may have been committed, if
// an operator has ended the other one.
func TestRollbackOfOneProvesLittle(t *testing.T) {
	id := txn.NewID(7, 1)
	l := Lost{ID: id, Proofs: []LostProof{{Proof: participant.Proof{ID: id, Branch: 1}}},
		Branches: []LostBranch{{Listed: participant.Listed{Name: txn.NameOf(id, 3)}}}}
	if got := l.Outcome(); got != txn.OutcomeUnknown {
		t.Errorf("branch 2 is not known: %v", got)
	}
	l.Branches[0].Name.Branch = 2
	if got := l.Outcome(); got != txn.OutcomeRolledBack {
		t.Errorf("all branches are known: %v", got)
	}
}
