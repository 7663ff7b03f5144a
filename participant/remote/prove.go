package remote

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/participant"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// Prove implements the service.
func (s *Server) Prove(
	ctx context.Context, r *gavelv1.ProveRequest,
) (*gavelv1.ProveResponse, error) {
	if err := s.checkName(r.GetResource()); err != nil {
		return nil, wire.Status(err)
	}
	if n := len(r.GetTransactions()); n > participant.MaxBatch {
		return nil, wire.Status(txn.Refusef(txn.ReasonInvalid, "transactions",
			"must have at most %d ids (got %d)", participant.MaxBatch, n))
	}
	ids := make([]txn.ID, len(r.GetTransactions()))
	for i, b := range r.GetTransactions() {
		var err error
		if ids[i], err = wire.DecodeID(b); err != nil {
			return nil, wire.Status(txn.Refusef(txn.ReasonInvalid, "transactions", "%v", err))
		}
	}
	err := errors.ErrUnsupported
	var proofs []participant.Proof
	if p, ok := s.resource.(participant.Prover); ok {
		proofs, err = p.Prove(ctx, ids)
	}
	if errors.Is(err, errors.ErrUnsupported) {
		return nil, status.Error(codes.Unimplemented, "the resource has no proof of how "+
			"transactions ended")
	}
	if err != nil {
		return nil, wire.Status(err)
	}
	return &gavelv1.ProveResponse{Proofs: wire.EncodeProofs(proofs)}, nil
}
