package remote

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/participant"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

var (
	_ participant.Confirmer = (*Client)(nil)
	_ participant.LogLister = (*Client)(nil)
)

// ConfirmEpoch implements the service. Without a Confirmer, it checks only the stored fences.
func (s *Server) ConfirmEpoch(
	ctx context.Context, r *gavelv1.ConfirmEpochRequest,
) (*gavelv1.ConfirmEpochResponse, error) {
	if len(metadata.ValueFromIncomingContext(ctx, pingHeader)) > 0 {
		return s.servePing(ctx, r)
	}
	f, err := s.admitCall(r.GetResource(), r.GetFence(), false)
	if c, ok := s.resource.(participant.Confirmer); ok && err == nil {
		err = c.Confirm(ctx, f)
	} else if err == nil && s.fences == nil {
		// The resource keeps the fences, and checks them in every call.
		_, err = s.resource.Inquire(ctx, f, nil)
	}
	if err != nil && !errors.Is(err, errors.ErrUnsupported) {
		return nil, wire.Status(err)
	}
	return &gavelv1.ConfirmEpochResponse{}, nil
}

// Confirm implements participant.Confirmer.
func (c *Client) Confirm(ctx context.Context, f txn.Fence) error {
	if err := c.ensureHello(ctx, f); err != nil {
		return err
	}
	_, err := c.service.ConfirmEpoch(ctx, &gavelv1.ConfirmEpochRequest{
		Fence: wire.EncodeFence(f), Resource: c.resource})
	if status.Code(err) == codes.Unimplemented {
		// An older participant lacks this method, but an empty Inquire also checks the fence.
		_, err = c.Inquire(ctx, f, nil)
		return err
	}
	return optionalCallError("confirm the epoch", err)
}

// ListLogs implements the service.
func (s *Server) ListLogs(
	ctx context.Context, r *gavelv1.ListLogsRequest,
) (*gavelv1.ListLogsResponse, error) {
	f, err := s.admitCall(r.GetResource(), r.GetFence(), false)
	if err != nil {
		return nil, wire.Status(err)
	}
	err = errors.ErrUnsupported
	var logs participant.Logs
	if l, ok := s.resource.(participant.LogLister); ok {
		logs, err = l.ListLogs(ctx, f)
	}
	if errors.Is(err, errors.ErrUnsupported) {
		return nil, status.Error(codes.Unimplemented, "the resource cannot tell which logs work "+
			"there")
	}
	if err != nil {
		return nil, wire.Status(err)
	}
	return wire.EncodeLogs(logs), nil
}

// ListLogs implements participant.LogLister.
func (c *Client) ListLogs(ctx context.Context, f txn.Fence) (participant.Logs, error) {
	if err := c.ensureHello(ctx, f); err != nil {
		return participant.Logs{}, err
	}
	a, err := c.service.ListLogs(ctx, &gavelv1.ListLogsRequest{Fence: wire.EncodeFence(f),
		Resource: c.resource})
	if err != nil {
		return participant.Logs{}, optionalCallError("list logs", err)
	}
	logs, err := wire.DecodeLogs(a)
	return logs, invalidResponse("list logs", err)
}

// optionalCallError is like callError, but maps Unimplemented to errors.ErrUnsupported.
func optionalCallError(op string, err error) error {
	switch status.Code(err) {
	case codes.OK:
		return nil
	case codes.Unimplemented:
		return fmt.Errorf("%w: %w", errors.ErrUnsupported, err)
	}
	return callError(op, err)
}
