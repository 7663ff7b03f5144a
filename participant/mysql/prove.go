package mysql

import (
	"context"
	"fmt"
	"slices"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/internal/ends"
	"github.com/gavel-tx/gavel/participant/internal/sqlresource"
	"github.com/gavel-tx/gavel/txn"
)

// proveBatch is the number of transactions per query. A query lists all their possible branches.
const proveBatch = 16

// Prove implements participant.Prover. A committed row in gavel.branch proves a commit, and a
// marker proves either outcome. A missing row proves nothing: the branch may belong to another
// server, or its row may have been pruned.
func (r *Resource) Prove(
	ctx context.Context, ids []txn.ID,
) (proofs []participant.Proof, err error) {
	if len(ids) > participant.MaxBatch {
		return nil, sqlresource.ErrBatch
	}
	err = r.shared.Use(ctx, func(s *session) error {
		if proofs, err = proveByMarkers(ctx, s, ids); err != nil {
			return fmt.Errorf("mysql: look for markers: %w", err)
		}
		for some := range slices.Chunk(ids, proveBatch) {
			more, err := proveCommitted(ctx, s, some)
			if err != nil {
				return fmt.Errorf("mysql: look for rows: %w", err)
			}
			proofs = append(proofs, more...)
		}
		if len(proofs) == 0 {
			return nil
		}
		// Force a sync, because InnoDB makes a commit visible before it is durable.
		place, err := r.connector.identifyServer(ctx, s)
		if err == nil && place.Flush != 1 {
			err = xabranch.ErrUnsynced
		}
		if err == nil {
			_, err = xabranch.Vouch(ctx, s.Conn, 0)
		}
		return err
	})
	return proofs, err
}

func proveCommitted(ctx context.Context, s *session, ids []txn.ID) ([]participant.Proof, error) {
	rows, err := xabranch.Rows(ctx, s.Conn, ends.Names(ids), false)
	if err != nil {
		return nil, err
	}
	return ends.Prove(ids, func(n txn.Name) (txn.Standing, error) {
		if _, there := rows[n]; there {
			return txn.StandingCommitted, nil
		}
		return txn.StandingUnknown, nil
	})
}

func proveByMarkers(ctx context.Context, s *session, ids []txn.ID) ([]participant.Proof, error) {
	markers, err := readMarkers(ctx, s, readCommitted, ids)
	if xabranch.Number(err) == numNoTable {
		return nil, nil // No database of the server has ever been a delegate.
	}
	var proofs []participant.Proof
	for _, id := range ids {
		if decision, exists := markers[id]; exists {
			proofs = append(proofs, participant.Proof{ID: id, Committed: decision != nil})
		}
	}
	return proofs, err
}
