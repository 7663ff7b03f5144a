package server

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gavel-tx/gavel/internal/base/capability"
	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

func (s *Server) requireReadChecker() (capability.ReadChecker, error) {
	if c, ok := s.coordinator.(capability.ReadChecker); ok {
		return c, nil
	}
	return nil, status.Error(codes.Unimplemented, "this coordinator compares no snapshots")
}

// StartRead implements the service.
func (s *Server) StartRead(
	ctx context.Context, r *gavelv1.StartReadRequest,
) (*gavelv1.StartReadResponse, error) {
	c, err := s.requireReadChecker()
	if err != nil {
		return nil, err
	}
	if err := checkResources(r.GetResources()); err != nil {
		return nil, wire.Status(err)
	}
	token, err := c.StartRead(ctx, txn.ReadStart{Resources: r.GetResources(), Hold: r.GetHold()})
	if err != nil {
		return nil, wire.Status(err)
	}
	return &gavelv1.StartReadResponse{Token: token}, nil
}

// CheckRead implements the service.
func (s *Server) CheckRead(
	ctx context.Context, r *gavelv1.CheckReadRequest,
) (*gavelv1.CheckReadResponse, error) {
	c, err := s.requireReadChecker()
	if err != nil {
		return nil, err
	}
	behind, err := c.CheckRead(ctx, wire.DecodeReadCheck(r))
	if err != nil {
		return nil, wire.Status(err)
	}
	return &gavelv1.CheckReadResponse{Behind: behind}, nil
}
