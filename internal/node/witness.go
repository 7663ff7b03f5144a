package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gavel-tx/gavel/internal/base/adoption"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/witness"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
	"github.com/gavel-tx/gavel/txn"
)

// witnessInterval is the time between two looks of a standby at the end of the log, which its
// witness remembers.
const witnessInterval = 10 * time.Second

// awaitFreeLog waits as a standby. Meanwhile the witness learns how far the log comes, so this
// process would notice a log that was set back.
func (l Loop) awaitFreeLog(
	ctx context.Context, p Process, confirmed *txn.Fence,
) (etcdlog.Store, error) {
	ctx, stop := context.WithCancelCause(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if err := l.updateWitnessLoop(ctx, confirmed); err != nil {
			stop(err)
		}
	}()
	free, err := l.Store.Await(ctx, p.WatchOwner)
	why := context.Cause(ctx)
	stop(nil)
	<-ended
	if err != nil && why != nil {
		err = why
	}
	return free, err
}

// updateWitnessLoop shows the witness from time to time how far the log has come. It returns an
// error if the witness has seen more, or if the log has none.
func (l Loop) updateWitnessLoop(ctx context.Context, confirmed *txn.Fence) error {
	if l.Config.Witness == nil {
		return nil
	}
	for {
		err := l.updateWitness(ctx, confirmed)
		if participant.IsOutdated(err) || errors.Is(err, witness.ErrNoWitness) {
			return adoption.AddAdvice(err)
		}
		// A group reports each resource that cannot be asked.
		if err != nil && ctx.Err() == nil && !errors.Is(err, witness.ErrNoAnswer) {
			l.Logger.Warn("cannot write the position of the log to the witness; trying again",
				"err", err)
		}
		if !pause.For(ctx, witnessInterval) {
			return nil
		}
	}
}

// updateWitness shows the witness the end of the log once. A log that does not answer is no error:
// there is nothing to show.
//
// confirmed is the last end that the witness accepted. Each query of a resource takes a connection,
// so the resources are skipped while the log has an owner and has not gone back. A takeover always
// asks them.
func (l Loop) updateWitness(ctx context.Context, confirmed *txn.Fence) error {
	tip, err := l.Store.Tip(ctx)
	if err != nil || tip.Epoch == 0 {
		return nil
	}
	group, isGroup := l.Config.Witness.(interface {
		Check(context.Context, txn.Fence) error
	})
	follower, canFollow := group.(*witness.Group)
	switch {
	case !isGroup:
		err = l.Config.Witness.Hello(ctx, tip.Fence)
	case canFollow && tip.Working && tip.Log == confirmed.Log && tip.Epoch >= confirmed.Epoch &&
		tip.LSN >= confirmed.LSN:
		err = follower.Follow(ctx, tip.Fence)
	default:
		err = group.Check(ctx, tip.Fence)
	}
	if *confirmed = (txn.Fence{}); err == nil {
		*confirmed = tip.Fence
	}
	if objection, ok := errors.AsType[*witness.ObjectionError](err); ok {
		// The owner may have written to the witness since the log was read.
		if now, tipErr := l.Store.Tip(ctx); tipErr != nil || objection.IsMetBy(now.Fence) {
			return nil
		}
		if errors.Is(err, participant.ErrFenced) {
			return fmt.Errorf("%w: %w", participant.ErrSetBack, err)
		}
	}
	return err
}
