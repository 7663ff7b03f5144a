// Package ends has helpers for resources that store branch outcomes by branch name.
package ends

import (
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// Names returns every possible branch name of the given transactions.
func Names(ids []txn.ID) []txn.Name {
	names := make([]txn.Name, 0, len(ids)*txn.MaxBranches)
	for _, id := range ids {
		for no := txn.BranchNo(1); no <= txn.MaxBranches; no++ {
			names = append(names, txn.NameOf(id, no))
		}
	}
	return names
}

// Prove implements participant.Prover with a lookup function. The function must return Committed or
// RolledBack only for a branch that was prepared and then finished.
func Prove(
	ids []txn.ID, of func(txn.Name) (txn.Standing, error),
) ([]participant.Proof, error) {
	var proofs []participant.Proof
	for _, n := range Names(ids) {
		standing, err := of(n)
		if err != nil {
			return nil, err
		}
		if standing == txn.StandingCommitted || standing == txn.StandingRolledBack {
			proofs = append(proofs, participant.Proof{ID: n.ID(), Branch: n.Branch,
				Committed: standing == txn.StandingCommitted})
		}
	}
	return proofs, nil
}
