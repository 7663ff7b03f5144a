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

// ListWaiting implements the service.
func (s *Server) ListWaiting(
	ctx context.Context, r *gavelv1.ListWaitingRequest,
) (*gavelv1.ListWaitingResponse, error) {
	if err := s.checkName(r.GetResource()); err != nil {
		return nil, wire.Status(err)
	}
	names, err := decodeNames(r.GetPreparedNames(), txn.MaxBranches)
	if err != nil {
		return nil, wire.Status(err)
	}
	err = errors.ErrUnsupported
	var waiting txn.Waiting
	if q, ok := s.resource.(participant.Queue); ok {
		waiting, err = q.Waiting(ctx, names)
	}
	if errors.Is(err, errors.ErrUnsupported) {
		return nil, status.Error(codes.Unimplemented, "the resource cannot tell what waits for "+
			"its branches")
	}
	if err != nil {
		return nil, wire.Status(err)
	}
	return &gavelv1.ListWaitingResponse{Waiting: wire.EncodeWaiting(waiting)}, nil
}

// decodeNames parses at most limit prepared names.
func decodeNames(texts []string, limit int) ([]txn.Name, error) {
	if n := len(texts); n > limit {
		return nil, txn.Refusef(txn.ReasonInvalid, "prepared_names",
			"must have at most %d names (got %d)", limit, n)
	}
	names := make([]txn.Name, len(texts))
	for i, text := range texts {
		var err error
		if names[i], err = txn.ParseName(text); err != nil {
			return nil, txn.Refusef(txn.ReasonInvalid, "prepared_names", "%v", err)
		}
	}
	return names, nil
}
