package server

import (
	"context"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// Managed is a Coordinator whose resources operators may inspect, drain and pause.
type Managed interface {
	// Resources returns the state of each resource.
	Resources(context.Context) ([]coordinator.ResourceStatus, error)
	// SetResourceMode drains, pauses or resumes a resource.
	SetResourceMode(ctx context.Context, name string, mode txn.ResourceMode) error
}

// Stocked is a Coordinator whose resources can be added and removed at run time.
type Stocked interface {
	// OpenResource opens a resource of the settings file, and lets transactions use it.
	OpenResource(ctx context.Context, name string) error
	// RemoveResource removes a resource. It fails while the resource has an unfinished branch.
	RemoveResource(ctx context.Context, name string) error
}

// Acknowledger is a Coordinator that keeps alarms about commits that a failover has lost.
type Acknowledger interface {
	// AcknowledgeLoss durably clears the alarms of a resource.
	AcknowledgeLoss(ctx context.Context, name string) error
}

// requireCapability returns the coordinator as the optional interface T, or a status error.
func requireCapability[T any](a *Admin) (T, error) {
	c, ok := a.coordinator.(T)
	if !ok {
		return c, wire.Status(txn.Refusef(txn.ReasonInvalid, "",
			"this coordinator has no such method for its resources"))
	}
	return c, nil
}

// ListResources implements the service.
func (a *Admin) ListResources(
	ctx context.Context, _ *gavelv1.ListResourcesRequest,
) (*gavelv1.ListResourcesResponse, error) {
	c, err := requireCapability[Managed](a)
	if err != nil {
		return nil, err
	}
	found, err := c.Resources(ctx)
	if err != nil {
		return nil, wire.Status(err)
	}
	all := make([]txn.ResourceInfo, len(found))
	for i, r := range found {
		all[i] = txn.ResourceInfo{Name: r.Name, Kind: r.Kind, Mode: r.Mode, Up: r.Up,
			Prepared: r.Used, PreparedLimit: r.Limit, InDoubt: r.InDoubt, Oldest: r.Oldest,
			Pending: r.Pending, Foreign: r.Foreign + r.Unknown,
			PreparedPeak: r.Peak, Watched: r.Watched, OtherLogs: r.DescribeOtherLogs(),
			Loss: r.Loss}
		if r.Err != nil {
			all[i].Problem = r.Err.Error()
		}
	}
	return wire.EncodeResources(all), nil
}

// SetResourceMode implements the service.
func (a *Admin) SetResourceMode(
	ctx context.Context, r *gavelv1.SetResourceModeRequest,
) (*gavelv1.SetResourceModeResponse, error) {
	c, err := requireCapability[Managed](a)
	if err != nil {
		return nil, err
	}
	mode, err := wire.DecodeResourceMode(r.GetMode())
	if err != nil {
		return nil, wire.Status(txn.Refusef(txn.ReasonInvalid, "mode", "%v", err))
	}
	if ctx, err = operatorContext(ctx, r.GetOperator(), r.GetReason()); err != nil {
		return nil, wire.Status(err)
	}
	if err := c.SetResourceMode(ctx, r.GetName(), mode); err != nil {
		return nil, wire.Status(err)
	}
	return &gavelv1.SetResourceModeResponse{}, nil
}

// AddResource implements the service.
func (a *Admin) AddResource(
	ctx context.Context, r *gavelv1.AddResourceRequest,
) (*gavelv1.AddResourceResponse, error) {
	c, err := requireCapability[Stocked](a)
	if err != nil {
		return nil, err
	}
	if ctx, err = operatorContext(ctx, r.GetOperator(), r.GetReason()); err != nil {
		return nil, wire.Status(err)
	}
	if err := c.OpenResource(ctx, r.GetName()); err != nil {
		return nil, wire.Status(err)
	}
	return &gavelv1.AddResourceResponse{}, nil
}

// RemoveResource implements the service.
func (a *Admin) RemoveResource(
	ctx context.Context, r *gavelv1.RemoveResourceRequest,
) (*gavelv1.RemoveResourceResponse, error) {
	c, err := requireCapability[Stocked](a)
	if err != nil {
		return nil, err
	}
	if ctx, err = operatorContext(ctx, r.GetOperator(), r.GetReason()); err != nil {
		return nil, wire.Status(err)
	}
	if err := c.RemoveResource(ctx, r.GetName()); err != nil {
		return nil, wire.Status(err)
	}
	return &gavelv1.RemoveResourceResponse{}, nil
}

// AcknowledgeLoss implements the service.
func (a *Admin) AcknowledgeLoss(
	ctx context.Context, r *gavelv1.AcknowledgeLossRequest,
) (*gavelv1.AcknowledgeLossResponse, error) {
	c, err := requireCapability[Acknowledger](a)
	if err != nil {
		return nil, err
	}
	if ctx, err = operatorContext(ctx, r.GetOperator(), r.GetReason()); err != nil {
		return nil, wire.Status(err)
	}
	if err := c.AcknowledgeLoss(ctx, r.GetName()); err != nil {
		return nil, wire.Status(err)
	}
	return &gavelv1.AcknowledgeLossResponse{}, nil
}
