package kv

import (
	"context"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/ends"
	"github.com/gavel-tx/gavel/txn"
)

// Prove implements participant.Prover, using the stored outcomes of finished branches.
func (s *Store) Prove(ctx context.Context, ids []txn.ID) (proofs []participant.Proof, err error) {
	if len(ids) > participant.MaxBatch {
		return nil, invalidArgument("ids", "must have at most %d transactions (got %d)",
			participant.MaxBatch, len(ids))
	}
	err = s.view(ctx, func(v view) (err error) {
		proofs, err = ends.Prove(ids, func(n txn.Name) (txn.Standing, error) {
			e, err := v.loadOutcome(n.String())
			if e.xid == 0 {
				return txn.StandingUnknown, err // it was never prepared
			}
			return e.toFinding().Standing, err
		})
		return wrapError(err)
	})
	if err == nil {
		err = s.writer.awaitDurable(ctx)
	}
	return proofs, err
}
