package remote

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/participant"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
)

// quickCheckHeader carries participant.WithQuickCheck. A peer may ignore the header.
const quickCheckHeader = "gavel-quick-check"

// Describe implements participant.Describer.
func (c *Client) Describe(ctx context.Context) (participant.Description, error) {
	if participant.IsQuickCheck(ctx) {
		ctx = metadata.AppendToOutgoingContext(ctx, quickCheckHeader, "1")
	}
	var trailer metadata.MD
	a, err := c.service.Describe(ctx, &gavelv1.DescribeRequest{Resource: c.resource},
		grpc.Trailer(&trailer))
	if err != nil {
		return participant.Description{}, withErrorTrailers(callError("describe", err), trailer)
	}
	return wire.DecodeDescription(a), nil
}

// Describe implements the service.
func (s *Server) Describe(
	ctx context.Context, r *gavelv1.DescribeRequest,
) (*gavelv1.DescribeResponse, error) {
	if err := s.checkName(r.GetResource()); err != nil {
		return nil, wire.Status(err)
	}
	d, ok := s.resource.(participant.Describer)
	if !ok {
		return nil, status.Error(codes.Unimplemented, "the resource does not implement "+
			"participant.Describer")
	}
	if len(metadata.ValueFromIncomingContext(ctx, quickCheckHeader)) > 0 {
		ctx = participant.WithQuickCheck(ctx)
	}
	description, err := d.Describe(ctx)
	if err != nil {
		return nil, wire.Status(sendErrorTrailers(ctx, err))
	}
	// Advertise only the capabilities whose interfaces the resource implements.
	_, ok = s.resource.(participant.OnePhaser)
	description.OnePhase = description.OnePhase && ok
	_, ok = s.resource.(participant.Delegate)
	description.Delegate = description.Delegate && ok
	return wire.EncodeDescription(description), nil
}
