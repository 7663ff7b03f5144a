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

// AwaitCommits implements the service.
func (s *Server) AwaitCommits(
	ctx context.Context, r *gavelv1.AwaitCommitsRequest,
) (*gavelv1.AwaitCommitsResponse, error) {
	c, ok := s.coordinator.(capability.CommitAwaiter)
	if !ok {
		return nil, status.Error(codes.Unimplemented, "this coordinator has no barriers")
	}
	id, err := parseID(r.GetTransactionId())
	if err != nil {
		return nil, wire.Status(err)
	}
	b := txn.Barrier{ID: id, Branch: txn.BranchNo(r.GetBranch())}
	// Reject a request whose branch is missing. It must not succeed without having waited.
	if n := r.GetBranch(); n > txn.MaxBranches || (n == 0) != r.GetCalls() {
		return nil, wire.Status(invalidField("branch",
			"must be between 1 and %d, or unset with calls "+
				"(got %d)", txn.MaxBranches, n))
	}
	if err := c.AwaitCommits(ctx, b); err != nil {
		return nil, wire.Status(err)
	}
	return &gavelv1.AwaitCommitsResponse{}, nil
}
