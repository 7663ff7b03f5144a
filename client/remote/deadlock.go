package remote

import (
	"context"
	"fmt"

	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// maxLockWaits limits concurrent calls of AwaitDeadlock. Each uses one of the connection's 1,024
// streams. If they used all streams, every other call would block until a lock wait ended.
const maxLockWaits = 512

// errTooManyWaits is harmless: a branch that still waits calls again.
var errTooManyWaits = fmt.Errorf("client/remote: %d transactions wait for locks already, which is "+
	"the limit", maxLockWaits)

// AwaitDeadlock implements client.Untangler. The call lasts as long as the wait, and is not
// retried: a branch that still waits calls again.
func (c *Client) AwaitDeadlock(ctx context.Context, w txn.LockWait) (*txn.Deadlock, error) {
	select {
	case c.lockWaits <- struct{}{}:
		defer func() { <-c.lockWaits }()
	default:
		return nil, errTooManyWaits
	}
	resp, err := c.dispatcher.service.AwaitDeadlock(ctx,
		&gavelv1.AwaitDeadlockRequest{Wait: wire.EncodeLockWait(w)})
	if err != nil {
		return nil, fmt.Errorf("client/remote: await a deadlock: %w", wire.TransactionError(err))
	}
	d, err := wire.DecodeDeadlock(resp)
	if err != nil {
		return nil, fmt.Errorf("client/remote: await a deadlock: %w", &invalidResponse{err})
	}
	return d, nil
}
