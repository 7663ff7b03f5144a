package remote

import (
	"context"
	"errors"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/participant"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

var _ participant.MarkerFinder = (*Client)(nil)

// FindMarkers implements the service.
func (s *Server) FindMarkers(
	ctx context.Context, r *gavelv1.FindMarkersRequest,
) (*gavelv1.FindMarkersResponse, error) {
	f, err := s.admitCall(r.GetResource(), r.GetFence(), false)
	if err != nil {
		return nil, wire.Status(err)
	}
	ids, err := wire.DecodeMarkers(r.GetMarkers(), f.Log)
	if err != nil {
		return nil, wire.Status(txn.Refusef(txn.ReasonInvalid, "markers", "%v", err))
	}
	err = errors.ErrUnsupported
	if finder, ok := s.resource.(participant.MarkerFinder); ok {
		ids, err = finder.FindMarkers(ctx, f, ids)
	}
	if errors.Is(err, errors.ErrUnsupported) {
		return nil, status.Error(codes.Unimplemented, "the resource cannot look markers up")
	}
	if err != nil {
		return nil, wire.Status(err)
	}
	return &gavelv1.FindMarkersResponse{Markers: wire.EncodeMarkers(ids)}, nil
}

// FindMarkers implements participant.MarkerFinder. It splits a long list into several requests.
func (c *Client) FindMarkers(ctx context.Context, f txn.Fence, ids []txn.ID) ([]txn.ID, error) {
	if err := c.ensureHello(ctx, f); err != nil {
		return nil, err
	}
	var all []txn.ID
	for some := range slices.Chunk(ids, wire.MaxMarkers) {
		a, err := c.service.FindMarkers(ctx, &gavelv1.FindMarkersRequest{
			Fence: wire.EncodeFence(f), Resource: c.resource, Markers: wire.EncodeMarkers(some)})
		if err != nil {
			return nil, optionalCallError("find markers", err)
		}
		found, err := wire.DecodeMarkers(a.GetMarkers(), f.Log)
		if err != nil {
			return nil, invalidResponse("find markers", err)
		}
		all = append(all, found...)
	}
	return all, nil
}
