package wire

import (
	"fmt"

	"github.com/gavel-tx/gavel/participant"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// DecodeID reads the 16 bytes of a transaction's id.
func DecodeID(b []byte) (txn.ID, error) {
	if len(b) != len(txn.ID{}) || !txn.ID(b).Valid() {
		return txn.ID{}, fmt.Errorf("wire: %.16x is not the id of a transaction", b)
	}
	return txn.ID(b), nil
}

// EncodeProofs writes what a resource proves about transactions.
func EncodeProofs(proofs []participant.Proof) []*gavelv1.Proof {
	out := make([]*gavelv1.Proof, len(proofs))
	for i, p := range proofs {
		out[i] = &gavelv1.Proof{Transaction: p.ID[:], Branch: uint32(p.Branch),
			Committed: p.Committed}
	}
	return out
}

// DecodeProofs reads what a resource proves about transactions. A proof that cannot be one spoils
// them all.
func DecodeProofs(proofs []*gavelv1.Proof) ([]participant.Proof, error) {
	out := make([]participant.Proof, len(proofs))
	for i, p := range proofs {
		id, err := DecodeID(p.GetTransaction())
		if err != nil {
			return nil, err
		}
		if p.GetBranch() > txn.MaxBranches {
			return nil, fmt.Errorf("wire: a proof is about branch %d of %s", p.GetBranch(), id)
		}
		out[i] = participant.Proof{ID: id, Branch: txn.BranchNo(p.GetBranch()),
			Committed: p.GetCommitted()}
	}
	return out, nil
}
