package server

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/proto/wire"
	"github.com/gavel-tx/gavel/txn"
)

// readChecker is a Coordinator that checks whether snapshots of several databases are consistent.
type readChecker interface {
	// StartRead returns the token of a read.
	StartRead(context.Context, txn.ReadStart) (token string, err error)
	// CheckRead returns the resources whose snapshots have to be opened again.
	CheckRead(context.Context, txn.ReadCheck) (behind []string, err error)
}

func (s *Server) requireReadChecker() (readChecker, error) {
	if c, ok := s.coordinator.(readChecker); ok {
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
