package remote

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/participant"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// ListBlockers implements the service.
func (s *Server) ListBlockers(
	ctx context.Context, r *gavelv1.ListBlockersRequest,
) (*gavelv1.ListBlockersResponse, error) {
	if err := s.checkName(r.GetResource()); err != nil {
		return nil, wire.Status(err)
	}
	waits, err := decodeWaits(r.GetWaits())
	if err != nil {
		return nil, wire.Status(txn.Refusef(txn.ReasonInvalid, "waits", "%v", err))
	}
	others, err := decodeNames(r.GetPreparedNames(), participant.MaxBatch)
	if err != nil {
		return nil, wire.Status(err)
	}
	err = errors.ErrUnsupported
	if o, ok := s.resource.(participant.Overseer); ok {
		waits, err = o.Blockers(ctx, waits, others)
	}
	if errors.Is(err, errors.ErrUnsupported) {
		return nil, status.Error(codes.Unimplemented, "the resource cannot tell what keeps locks "+
			"from transactions")
	}
	if err != nil {
		return nil, wire.Status(err)
	}
	return &gavelv1.ListBlockersResponse{Waits: encodeWaits(waits)}, nil
}

// Blockers implements participant.Overseer.
func (c *Client) Blockers(
	ctx context.Context, waits []txn.LockWait, others []txn.Name,
) ([]txn.LockWait, error) {
	r := &gavelv1.ListBlockersRequest{Resource: c.resource, Waits: encodeWaits(waits)}
	for _, name := range others {
		r.PreparedNames = append(r.PreparedNames, name.String())
	}
	a, err := c.service.ListBlockers(ctx, r)
	if status.Code(err) == codes.Unimplemented {
		return nil, fmt.Errorf("%w: %w", errors.ErrUnsupported, err)
	}
	if err != nil {
		return nil, callError("list what keeps locks from transactions", err)
	}
	all, err := decodeWaits(a.GetWaits())
	if err == nil && len(all) != len(waits) {
		err = fmt.Errorf("%d answers about %d waits", len(all), len(waits))
	}
	return all, invalidResponse("list what keeps locks from transactions", err)
}

func encodeWaits(all []txn.LockWait) []*gavelv1.LockWait {
	out := make([]*gavelv1.LockWait, len(all))
	for i, w := range all {
		out[i] = wire.EncodeLockWait(w)
	}
	return out
}

func decodeWaits(all []*gavelv1.LockWait) ([]txn.LockWait, error) {
	if n := len(all); n > participant.MaxBatch {
		return nil, fmt.Errorf("must have at most %d entries (got %d)", participant.MaxBatch, n)
	}
	out := make([]txn.LockWait, len(all))
	for i, m := range all {
		var err error
		if out[i], err = wire.DecodeLockWait(m); err != nil {
			return nil, err
		}
	}
	return out, nil
}
