package postgres

import (
	"context"
	"fmt"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// Prove implements participant.Prover using markers. PostgreSQL keeps no other record of a finished
// prepared transaction.
func (r *Resource) Prove(
	ctx context.Context, ids []txn.ID,
) (proofs []participant.Proof, err error) {
	if len(ids) > participant.MaxBatch {
		return nil, ErrBatch
	}
	err = r.shared.Use(ctx, func(s *session) error {
		proofs, err = r.readProofs(ctx, s, ids)
		return err
	})
	return proofs, err
}

func (r *Resource) readProofs(
	ctx context.Context, s *session, ids []txn.ID,
) ([]participant.Proof, error) {
	setup, err := pgbranch.LookMarkers(ctx, s.PgConn)
	if err != nil || !setup.There {
		return nil, err
	}
	if !setup.Usable() {
		return nil, fmt.Errorf("postgres: the markers of %s cannot be read: %s", r.config.Name,
			setup.Fault)
	}
	markers, err := pgbranch.ReadMarkers(ctx, s.PgConn, ids)
	if err == nil && len(markers) > 0 {
		// A marker is visible before it is durable.
		err = pgbranch.Barrier(ctx, s.PgConn)
	}
	if err != nil {
		return nil, fmt.Errorf("postgres: read the markers of %s: %w", r.config.Name, err)
	}
	var proofs []participant.Proof
	for _, id := range ids {
		if m, exists := markers[id]; exists {
			proofs = append(proofs, participant.Proof{ID: id, Committed: !m.Never})
		}
	}
	return proofs, nil
}
