package coordinator

import (
	"context"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// AwaitCommits waits until a branch's database has applied every commit that the transaction's
// other branches may have seen. The branch's next statement then sees those commits too.
// AwaitCommits waits at most 5 s, never waits for an undecided transaction, and writes nothing.
//
// A *txn.Refusal with RESOURCE_UNAVAILABLE names the lagging database; retry the whole transaction.
// For other errors, see [Coordinator.StartRead].
func (c *Coordinator) AwaitCommits(ctx context.Context, b txn.Barrier) error {
	_, err := c.requestWithProof(ctx, protocol.AwaitCommits{Request: b, Until: c.deadlineOf(ctx)})
	return err
}
