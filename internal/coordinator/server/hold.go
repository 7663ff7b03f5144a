package server

import (
	"context"

	"github.com/gavel-tx/gavel/internal/base/capability"
	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
)

// StartHold implements the service.
func (a *Admin) StartHold(
	ctx context.Context, r *gavelv1.StartHoldRequest,
) (*gavelv1.StartHoldResponse, error) {
	c, err := requireCapability[capability.CommitHolder](a)
	if err != nil {
		return nil, err
	}
	token, err := c.StartHold(ctx, wire.DecodeSnapshots(r.GetSnapshots()))
	if err != nil {
		return nil, wire.Status(err)
	}
	return &gavelv1.StartHoldResponse{Token: token}, nil
}

// ConfirmHold implements the service.
func (a *Admin) ConfirmHold(
	ctx context.Context, r *gavelv1.ConfirmHoldRequest,
) (*gavelv1.ConfirmHoldResponse, error) {
	c, err := requireCapability[capability.CommitHolder](a)
	if err != nil {
		return nil, err
	}
	log, err := c.ConfirmHold(ctx, r.GetToken())
	if err != nil {
		return nil, wire.Status(err)
	}
	return &gavelv1.ConfirmHoldResponse{LogId: log.String()}, nil
}
