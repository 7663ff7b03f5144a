package remote

import (
	"context"
	"errors"
	"fmt"

	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/txn"
)

// ErrUnconfirmed is wrapped by the error of an administrative operation, or of a rollback, if an
// attempt may have reached the coordinator and was not answered. That attempt may have taken
// effect, or still may. A *txn.Refusal in the same error is only about the last attempt.
var ErrUnconfirmed = errors.New("client/remote: an unanswered attempt may have taken effect")

// retryFunc is [Client.retry] or [Client.retryMutation].
type retryFunc func(ctx context.Context, call func(context.Context) error) error

// retryMutation is like retry, but adds ErrUnconfirmed if an attempt may have taken effect.
func (c *Client) retryMutation(ctx context.Context, call func(context.Context) error) error {
	unanswered := false
	err := c.retry(ctx, func(ctx context.Context) error {
		rpcErr := call(ctx)
		if rpcErr != nil && c.contact.connected.Load() && !wire.Hopeless(rpcErr) &&
			errors.Is(wire.TransactionError(rpcErr), txn.ErrUnknown) {
			unanswered = true
		}
		return rpcErr
	})
	if err == nil || !unanswered || isConclusive(txn.ReasonOf(err)) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrUnconfirmed, err)
}

// isConclusive reports whether a refusal also reveals whether earlier attempts took effect.
func isConclusive(r txn.Reason) bool {
	return r == txn.ReasonAlreadyDecided || r == txn.ReasonNotRecorded
}
