package remote

import (
	"context"
	"fmt"

	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// Resources returns the coordinator's resources and their status.
func (c *Client) Resources(ctx context.Context) ([]txn.ResourceInfo, error) {
	return callAdmin(ctx, c.retry, "list resources", func(
		ctx context.Context,
	) ([]txn.ResourceInfo, error) {
		resp, err := c.admin.ListResources(ctx, &gavelv1.ListResourcesRequest{})
		if err != nil {
			return nil, err
		}
		all, err := wire.DecodeResources(resp)
		if err != nil {
			return nil, &invalidResponse{err}
		}
		return all, nil
	})
}

// SetResourceMode changes a resource's mode until the coordinator restarts. As with all
// administrative operations, the audit record takes its name and reason from [txn.WithOperator].
func (c *Client) SetResourceMode(
	ctx context.Context, name string, mode txn.ResourceMode,
) error {
	_, err := callAdmin(ctx, c.retryMutation, "change a resource", func(
		ctx context.Context,
	) (*gavelv1.SetResourceModeResponse, error) {
		operator, _ := txn.OperatorOf(ctx)
		return c.admin.SetResourceMode(ctx, &gavelv1.SetResourceModeRequest{Name: name,
			Mode: wire.EncodeResourceMode(mode), Operator: operator.Name, Reason: operator.Reason})
	})
	return err
}

// AddResource enables a resource that has been added to the coordinator's configuration file.
func (c *Client) AddResource(ctx context.Context, name string) error {
	_, err := callAdmin(ctx, c.retryMutation, "add a resource", func(
		ctx context.Context,
	) (*gavelv1.AddResourceResponse, error) {
		operator, _ := txn.OperatorOf(ctx)
		return c.admin.AddResource(ctx, &gavelv1.AddResourceRequest{Name: name,
			Operator: operator.Name, Reason: operator.Reason})
	})
	return err
}

// RemoveResource removes a resource that has no branches and no unsent messages, until the
// coordinator restarts.
func (c *Client) RemoveResource(ctx context.Context, name string) error {
	_, err := callAdmin(ctx, c.retryMutation, "remove a resource", func(
		ctx context.Context,
	) (*gavelv1.RemoveResourceResponse, error) {
		operator, _ := txn.OperatorOf(ctx)
		return c.admin.RemoveResource(ctx, &gavelv1.RemoveResourceRequest{Name: name,
			Operator: operator.Name, Reason: operator.Reason})
	})
	return err
}

// AcknowledgeLoss durably clears the alarms about commits lost in a failover of the resource. The
// context must supply a reason with [txn.WithOperator].
func (c *Client) AcknowledgeLoss(ctx context.Context, name string) error {
	_, err := callAdmin(ctx, c.retryMutation, "acknowledge a loss", func(
		ctx context.Context,
	) (*gavelv1.AcknowledgeLossResponse, error) {
		operator, _ := txn.OperatorOf(ctx)
		return c.admin.AcknowledgeLoss(ctx, &gavelv1.AcknowledgeLossRequest{Name: name,
			Operator: operator.Name, Reason: operator.Reason})
	})
	return err
}

// RecordMessageChange writes the audit entry for messages that were retried or dropped directly in
// a database. It uses the fields Action, Resource, Before and After of e.
func (c *Client) RecordMessageChange(ctx context.Context, e txn.AuditEntry) error {
	_, err := callAdmin(ctx, c.retryMutation, "record a change of messages", func(
		ctx context.Context,
	) (*gavelv1.RecordMessageChangeResponse, error) {
		operator, _ := txn.OperatorOf(ctx)
		return c.admin.RecordMessageChange(ctx, &gavelv1.RecordMessageChangeRequest{
			Resource: e.Resource, Action: wire.EncodeAuditAction(e.Action), Before: e.Before,
			After: e.After, Operator: operator.Name, Reason: operator.Reason})
	})
	return err
}

// callAdmin makes an administrative call that is not about a single transaction.
func callAdmin[T any](
	ctx context.Context, retry retryFunc, action string, call func(context.Context) (T, error),
) (T, error) {
	var answer T
	err := retry(ctx, func(ctx context.Context) (err error) {
		answer, err = call(ctx)
		return err
	})
	if err != nil {
		err = fmt.Errorf("client/remote: %s: %w", action, err)
	}
	return answer, err
}
