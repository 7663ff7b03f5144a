package remote

import (
	"context"

	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// StartHold delays the commits at all PostgreSQL resources for at most one second: see
// coordinator.Coordinator.StartHold. It needs the operator role. It does not retry after
// RESOURCE_UNAVAILABLE, because each attempt can delay commits.
func (c *Client) StartHold(
	ctx context.Context, databases []txn.Snapshot,
) (token string, err error) {
	request := &gavelv1.StartHoldRequest{Snapshots: wire.EncodeSnapshots(databases)}
	return callAdmin(ctx, c.retryUnlessNotReady, "hold commits for a restore point", func(
		ctx context.Context,
	) (string, error) {
		resp, err := c.admin.StartHold(ctx, request)
		return resp.GetToken(), err
	})
}

// ConfirmHold ends a hold, and returns the id of the log: see coordinator.Coordinator.ConfirmHold.
// After any error, discard the restore points of the hold.
func (c *Client) ConfirmHold(ctx context.Context, token string) (txn.LogID, error) {
	id, err := callAdmin(ctx, c.retryUnlessNotReady, "confirm a hold", func(
		ctx context.Context,
	) (string, error) {
		resp, err := c.admin.ConfirmHold(ctx, &gavelv1.ConfirmHoldRequest{Token: token})
		return resp.GetLogId(), err
	})
	if err != nil {
		return 0, err
	}
	return txn.ParseLogID(id)
}

func (c *Client) retryUnlessNotReady(ctx context.Context, call func(context.Context) error) error {
	var refusal error
	err := c.retry(ctx, func(ctx context.Context) error {
		err := call(ctx)
		if err != nil && txn.ReasonOf(wire.TransactionError(err)) == txn.ReasonNotReady {
			refusal, err = wire.TransactionError(err), nil
		}
		return err
	})
	if err != nil {
		return err
	}
	return refusal
}
