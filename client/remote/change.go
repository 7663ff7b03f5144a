package remote

import (
	"context"
	"errors"
	"fmt"

	"github.com/gavel-tx/gavel/proto/wire"
	"github.com/gavel-tx/gavel/txn"
)

// ErrUnconfirmed is wrapped by the error of an operator's act, or of a rollback, if an attempt may
// have reached the coordinator and was not answered. That attempt may have taken effect, or still
// may. A *txn.Refusal in the same error is only about the last attempt.
var ErrUnconfirmed = errors.New("client/remote: an unanswered attempt may have taken effect")

// asker is [Client.ask] or [Client.change].
type asker func(ctx context.Context, call func(context.Context) error) error

// change is ask for calls that change something.
func (c *Client) change(ctx context.Context, call func(context.Context) error) error {
	unanswered := false
	err := c.ask(ctx, func(ctx context.Context) error {
		raw := call(ctx)
		if raw != nil && c.first.made.Load() && !wire.Hopeless(raw) &&
			errors.Is(wire.TransactionError(raw), txn.ErrUnknown) {
			unanswered = true
		}
		return raw
	})
	if err == nil || !unanswered || conclusive(txn.ReasonOf(err)) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrUnconfirmed, err)
}

// conclusive reports whether a refusal also tells the effect of earlier attempts.
func conclusive(r txn.Reason) bool {
	return r == txn.ReasonAlreadyDecided || r == txn.ReasonNotRecorded
}
