package server

import (
	"context"

	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// ResolveTransaction implements the service.
func (a *Admin) ResolveTransaction(
	ctx context.Context, r *gavelv1.ResolveTransactionRequest,
) (*gavelv1.ResolveTransactionResponse, error) {
	id, err := parseID(r.GetTransactionId())
	if err != nil {
		return nil, wire.Status(err)
	}
	if err := checkResolveRequest(r); err != nil {
		return nil, wire.Status(err)
	}
	if ctx, err = operatorContext(ctx, r.GetOperator(), ""); err != nil {
		return nil, wire.Status(err)
	}
	done, err := a.coordinator.Resolve(ctx, txn.ResolveRequest{ID: id,
		Branch: txn.BranchNo(r.GetBranch()),
		Commit: r.GetEnd() == gavelv1.BranchEnd_BRANCH_END_COMMITTED, DryRun: r.GetDryRun(),
		ETag: r.GetEtag(), ContradictLog: r.GetContradictLog(), Reason: r.GetReason(),
		Principal: describeCaller(ctx, r.GetOperator())})
	if err != nil {
		return nil, wire.Status(err)
	}
	return wire.EncodeResolution(done), nil
}

func checkResolveRequest(r *gavelv1.ResolveTransactionRequest) error {
	if r.GetBranch() > txn.MaxBranches {
		return txn.Refusef(txn.ReasonInvalid, "branch", "must be at most %d (got %d)",
			txn.MaxBranches, r.GetBranch())
	}
	if r.GetEnd() != gavelv1.BranchEnd_BRANCH_END_COMMITTED &&
		r.GetEnd() != gavelv1.BranchEnd_BRANCH_END_ROLLED_BACK {
		return txn.Refusef(txn.ReasonInvalid, "end", "must be one of BRANCH_END_COMMITTED, "+
			"BRANCH_END_ROLLED_BACK (got %s)", r.GetEnd())
	}
	return nil
}
