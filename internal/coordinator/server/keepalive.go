package server

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/gavel-tx/gavel/internal/base/capability"
	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

const (
	// maxClientLen limits the id of a client, in bytes.
	maxClientLen     = 64
	maxKeepAliveWait = 10 * time.Second
)

// KeepAlive implements the service.
func (s *Server) KeepAlive(
	ctx context.Context, r *gavelv1.KeepAliveRequest,
) (*gavelv1.KeepAliveResponse, error) {
	c, ok := s.coordinator.(capability.ClientTracker)
	if !ok {
		return nil, status.Error(codes.Unimplemented, "this coordinator tracks no clients")
	}
	wait, err := parseDuration("wait", r.GetWait(), maxKeepAliveWait)
	switch {
	case err != nil:
	case r.GetClient() == "":
		err = invalidField("client", "must not be empty")
	default:
		err = checkClient(r.GetClient())
	}
	if err != nil {
		return nil, wire.Status(err)
	}
	end, err := c.TrackClient(r.GetClient())
	if err != nil {
		return nil, wire.Status(err)
	}
	defer func() { end(errors.Is(ctx.Err(), context.Canceled)) }()
	select {
	case <-time.After(wait):
		return &gavelv1.KeepAliveResponse{}, nil
	case <-s.draining:
		return nil, wire.Status(txn.Refusef(txn.ReasonShutdown, "", "this coordinator is stopping"))
	case <-ctx.Done():
		return nil, status.FromContextError(ctx.Err()).Err()
	}
}

func checkClient(id string) error {
	if len(id) > maxClientLen {
		return invalidField("client", "must be at most %d bytes (got %d)", maxClientLen, len(id))
	}
	return nil
}

// peerAddress returns the caller's TCP address, or "" for a local transport.
func peerAddress(ctx context.Context) string {
	if p, ok := peer.FromContext(ctx); ok && p.Addr != nil && p.Addr.Network() == "tcp" {
		return p.Addr.String()
	}
	return ""
}
