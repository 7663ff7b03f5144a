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

func (s *Server) requireIsolator(resources ...string) (capability.Isolator, error) {
	if err := checkResources(resources); err != nil {
		return nil, wire.Status(err)
	}
	if c, ok := s.coordinator.(capability.Isolator); ok {
		return c, nil
	}
	return nil, status.Error(codes.Unimplemented, "this coordinator has no snapshots or marks")
}

// OpenSnapshots implements the service.
func (s *Server) OpenSnapshots(
	ctx context.Context, r *gavelv1.OpenSnapshotsRequest,
) (*gavelv1.OpenSnapshotsResponse, error) {
	c, err := s.requireIsolator(r.GetResources()...)
	if err != nil {
		return nil, err
	}
	request := txn.SnapshotRequest{Resources: r.GetResources(),
		Timeout: r.GetTimeout().AsDuration()}
	if _, isKnown := gavelv1.SnapshotLevel_name[int32(r.GetLevel())]; isKnown {
		request.Level = txn.SnapshotLevel(r.GetLevel())
	}
	lease, err := c.OpenSnapshots(ctx, request)
	if err != nil {
		return nil, wire.Status(err)
	}
	response := &gavelv1.OpenSnapshotsResponse{Lease: lease.ID}
	for _, e := range lease.Snapshots {
		response.Snapshots = append(response.Snapshots,
			&gavelv1.ExportedSnapshot{Name: e.Name, Text: e.Text})
	}
	return response, nil
}

// ReleaseSnapshots implements the service.
func (s *Server) ReleaseSnapshots(
	ctx context.Context, r *gavelv1.ReleaseSnapshotsRequest,
) (*gavelv1.ReleaseSnapshotsResponse, error) {
	c, err := s.requireIsolator()
	if err != nil {
		return nil, err
	}
	c.ReleaseSnapshots(ctx, r.GetLease())
	return &gavelv1.ReleaseSnapshotsResponse{}, nil
}

// ValidateBranch implements the service.
func (s *Server) ValidateBranch(
	ctx context.Context, r *gavelv1.ValidateBranchRequest,
) (*gavelv1.ValidateBranchResponse, error) {
	c, err := s.requireIsolator(r.GetResource())
	if err != nil {
		return nil, err
	}
	if err := c.ValidateBranch(ctx, r.GetResource(), r.GetMark()); err != nil {
		return nil, wire.Status(err)
	}
	return &gavelv1.ValidateBranchResponse{}, nil
}
