package coordinator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gavel-tx/gavel/internal/base/adoption"
	"github.com/gavel-tx/gavel/internal/coordinator/core"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// witnessInterval is how often the log position is written to the witness. The witness cannot
// detect the loss of records that were appended since its last update.
const witnessInterval = time.Second

// witnessGroup is a witness that all processes of a shared log use. Only the log's owner may write
// to it. The group consists of several witnesses, and a response covers only the reachable
// witnesses.
type witnessGroup interface {
	// Check compares f as Hello does, for a process that does not own the log and must not write.
	Check(ctx context.Context, f txn.Fence) error
}

// checkWitness consults the witness before the log is changed. Each new epoch extends the log, so
// repeated starts would otherwise bring an outdated log up to the witness's position.
func (c *Coordinator) checkWitness(ctx context.Context, end txn.Fence) error {
	group, isGroup := c.cfg.Witness.(witnessGroup)
	if !isGroup {
		return c.updateWitness(ctx, end)
	}
	ctx, cancel := context.WithTimeout(ctx, c.cfg.CallTimeout)
	defer cancel()
	switch err := group.Check(ctx, end); {
	case errors.Is(err, participant.ErrFenced):
		// end has the log's latest epoch. The witness knows a newer epoch, so the log has lost it.
		return fmt.Errorf("coordinator: %w: %w", participant.ErrSetBack, err)
	case err != nil:
		return fmt.Errorf("coordinator: %w", err)
	}
	return nil
}

// updateWitness sends the log's epoch and position to the witness.
func (c *Coordinator) updateWitness(ctx context.Context, reached txn.Fence) error {
	if c.cfg.Witness == nil || reached.Epoch == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.cfg.CallTimeout)
	defer cancel()
	if err := c.cfg.Witness.Hello(ctx, reached); err != nil {
		return fmt.Errorf("coordinator: %w", err)
	}
	return nil
}

// updateWitnessAsOwner fences the adopted logs, so their originals cannot be used again, and then
// sends the current position. The fences are repeated with each update, because a witness may have
// been unavailable.
func updateWitnessAsOwner(ctx context.Context, c *Coordinator) error {
	var fenceErr error
	for _, log := range c.adoptedLogs {
		if fenceErr = c.updateWitness(ctx, adoption.FinalFence(log)); fenceErr != nil {
			break
		}
	}
	return cmp.Or(c.updateWitness(ctx, c.currentFence()), fenceErr)
}

// errPaused is the answer to Confirm for a resource that must not be called.
var errPaused = errors.New("an operator has paused it")

// confirmEpoch checks that no newer epoch has taken over the resource. It also queries the witness,
// which remembers epochs whose process has exited and can respond while the resource is down.
func (w *workerPool) confirmEpoch(ctx context.Context, call *core.Call) error {
	witnessErr := w.c.askWitness(ctx)
	if errors.Is(witnessErr, participant.ErrFenced) {
		return witnessErr
	}
	err := errPaused
	if !call.Paused {
		err = w.resource.(participant.Confirmer).Confirm(ctx, call.Fence)
	}
	isReplaced := errors.Is(err, participant.ErrFenced) ||
		errors.Is(err, participant.ErrRegression) || errors.Is(err, participant.ErrNotResolver)
	if witnessErr == nil && !isReplaced {
		return nil
	}
	return err
}

// askWitness returns nil if the witness knows no newer epoch. It waits at most a fifth of
// CallTimeout, because the witness's disk may stall while the databases respond.
func (c *Coordinator) askWitness(ctx context.Context) error {
	if c.cfg.Witness == nil {
		return errors.ErrUnsupported
	}
	if _, isGroup := c.cfg.Witness.(witnessGroup); isGroup {
		// A newer epoch may have written only to members that this process cannot reach.
		return errors.ErrUnsupported
	}
	ctx, cancel := context.WithTimeout(ctx, c.cfg.CallTimeout/5)
	defer cancel()
	answer := make(chan error, 1)
	select {
	case c.witnessCalls <- answer:
	case <-ctx.Done():
	}
	select {
	case err := <-answer:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// serveWitness answers askWitness, one call at a time, until ctx ends.
func (c *Coordinator) serveWitness(ctx context.Context) {
	// The witness already has the position from Open, so sending it again causes no write.
	opened := txn.Fence{Log: c.log.ID(), Epoch: c.log.Epoch(), LSN: c.openLSN}
	for {
		select {
		case <-ctx.Done():
			return
		case answer := <-c.witnessCalls:
			err := c.updateWitness(ctx, opened)
			if errors.Is(err, participant.ErrRegression) {
				err = nil // The witness has a later position of this epoch.
			}
			answer <- err
		}
	}
}

// currentFence returns this epoch and the end of the durable log.
func (c *Coordinator) currentFence() txn.Fence {
	return txn.Fence{Log: c.log.ID(), Epoch: c.log.Epoch(), LSN: c.log.LSN()}
}

// runWitnessUpdates periodically sends the log position to the witness. It retries after temporary
// failures, and stops the coordinator if the witness knows a newer epoch or position.
func (c *Coordinator) runWitnessUpdates(ctx context.Context) {
	tick := time.NewTicker(witnessInterval)
	defer tick.Stop()
	var failed bool
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.failed.ch:
			return
		case <-tick.C:
		}
		err := updateWitnessAsOwner(ctx, c)
		switch {
		case ctx.Err() != nil:
			return
		case errors.Is(err, participant.ErrFenced), errors.Is(err, participant.ErrRegression):
			c.failDeposed(err)
			return
		case err != nil && !failed:
			c.cfg.Logger.Warn("cannot write the position of the log to the witness; trying again",
				"err", err)
		case err == nil && failed:
			c.cfg.Logger.Info("the witness is available again")
		}
		failed = err != nil
	}
}
