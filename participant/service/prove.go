package service

import (
	"context"
	"fmt"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/ends"
	"github.com/gavel-tx/gavel/txn"
)

// Prove implements participant.Prover, using the stored outcomes of finished branches.
func (r *Resource) Prove(
	ctx context.Context, ids []txn.ID,
) (proofs []participant.Proof, err error) {
	leave, err := r.beginCall(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	if len(ids) > participant.MaxBatch {
		return nil, txn.Refusef(txn.ReasonInvalid, "ids",
			"must have at most %d transactions (got %d)", participant.MaxBatch, len(ids))
	}
	err = r.viewJournal(ctx, func(b *journalTx) (err error) {
		proofs, err = ends.Prove(ids, func(n txn.Name) (txn.Standing, error) {
			e, err := b.loadOutcome(n)
			if e.xid == 0 {
				return txn.StandingUnknown, err // it was never prepared
			}
			return e.toFinding().Standing, err
		})
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("service: prove: %w", err)
	}
	return proofs, nil
}
