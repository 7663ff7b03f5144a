package sqltx

import (
	"context"
	"errors"
	"fmt"
)

var errSharedTx = errors.New("sqltx: the Rollback of a Tx may have undone statements of another " +
	"goroutine or Tx, so the transaction cannot commit; use one Tx at a time")

// runInTurn calls f after the running statement of another goroutine has returned, as sql.Tx does.
// If ctx ends first, the branch can only roll back.
func (b *branch) runInTurn(ctx context.Context, text string, f func() error) error {
	select {
	case b.turn <- struct{}{}:
	default:
		b.isShared.Store(true)
		select {
		case b.turn <- struct{}{}:
		case <-ctx.Done():
			err := fmt.Errorf("%w: %w", ErrBusy, ctx.Err())
			b.Abandon(err, false)
			b.MarkRefused(text)
			return err
		}
	}
	defer func() { <-b.turn }()
	return f()
}
