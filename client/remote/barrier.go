package remote

import (
	"context"
	"fmt"

	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// AwaitCommits returns when the database of a branch has applied the commits that the transaction
// can have seen elsewhere: see coordinator.Coordinator.AwaitCommits. A failed call has no lasting
// effect.
func (c *Client) AwaitCommits(ctx context.Context, b txn.Barrier) error {
	r := &gavelv1.AwaitCommitsRequest{TransactionId: b.ID.String(), Branch: uint32(b.Branch),
		Calls: b.Branch == 0}
	err := c.retry(ctx, func(ctx context.Context) error {
		call := &gavelv1.SessionCall{Call: &gavelv1.SessionCall_AwaitCommits{AwaitCommits: r}}
		_, err := dispatchCall(ctx, c.dispatcher, call, r, c.dispatcher.service.AwaitCommits,
			(*gavelv1.SessionAnswer).GetAwaitCommits)
		return err
	})
	if err != nil {
		return fmt.Errorf("client/remote: await commits: %w", err)
	}
	return nil
}
