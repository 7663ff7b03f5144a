package remote

import (
	"context"
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/participant"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// pingHeader turns ConfirmEpoch into a ping. A peer may ignore the header, because a confirmation
// is a response too.
const pingHeader = "gavel-ping"

// Ping implements participant.Pinger. The participant pings its database. If only a new connection
// reaches the participant, all later calls use that connection.
func (c *Client) Ping(ctx context.Context, f txn.Fence) error {
	if err := c.ensureHello(ctx, f); err != nil {
		return err
	}
	current := c.channel.current.Load()
	if isResponsive(ctx, current) {
		return c.sendPing(ctx, current, f)
	}
	fresh, err := c.channel.dial()
	if err != nil {
		return callError("ping", err)
	}
	if err := c.sendPing(ctx, fresh, f); err != nil {
		return errors.Join(err, fresh.Close())
	}
	return c.channel.replace(current, fresh)
}

func (c *Client) sendPing(ctx context.Context, conn *grpc.ClientConn, f txn.Fence) error {
	_, err := gavelv1.NewParticipantServiceClient(conn).ConfirmEpoch(
		metadata.AppendToOutgoingContext(ctx, pingHeader, "1"),
		&gavelv1.ConfirmEpochRequest{Fence: wire.EncodeFence(f), Resource: c.resource})
	if err != nil && status.Code(err) != codes.Unimplemented {
		return callError("ping", err)
	}
	return nil
}

// servePing does not record the fence, so a ping never waits for the disk.
func (s *Server) servePing(
	ctx context.Context, r *gavelv1.ConfirmEpochRequest,
) (*gavelv1.ConfirmEpochResponse, error) {
	f, err := wire.DecodeFence(r.GetFence())
	if err == nil {
		err = s.checkName(r.GetResource())
	}
	if p, ok := s.resource.(participant.Pinger); ok && err == nil {
		err = p.Ping(ctx, f)
	}
	if err != nil {
		return nil, wire.Status(err)
	}
	return &gavelv1.ConfirmEpochResponse{}, nil
}
