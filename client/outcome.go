package client

import (
	"context"
	"errors"
	"fmt"

	"github.com/gavel-tx/gavel/internal/base/retryable"
	"github.com/gavel-tx/gavel/txn"
)

// commitUntilKnown resends the votes until the outcome is known. Commit is idempotent, and the
// retry is needed if the first request never arrived. An error means that a context ended or the
// coordinator refused; the outcome is then unknown.
func (c *Client) commitUntilKnown(
	ctx, callCtx context.Context, r txn.CommitRequest,
) (txn.Result, error) {
	for try := 0; ; try++ {
		result, err := c.sendCommit(ctx, callCtx, r)
		switch {
		case err == nil && isFinal(result.Outcome):
			return result, nil
		case isFinalRefusal(err):
			// The coordinator rejected the votes, but may still know the outcome.
			result, err = c.pollOutcome(ctx, callCtx, r.ID)
			return c.awaitApplied(ctx, r.Ack, r.Wait, result), err
		}
		if err := c.waitToRetry(ctx, callCtx, try, result, err); err != nil {
			return txn.Result{}, err
		}
	}
}

// pollOutcome asks for the outcome until it is known. A refusal to answer is final.
func (c *Client) pollOutcome(ctx, callCtx context.Context, id txn.ID) (txn.Result, error) {
	for try := 0; ; try++ {
		result, err := c.decider.Outcome(callCtx, id)
		switch {
		case err == nil && (isFinal(result.Outcome) || result.Outcome == txn.OutcomeForgotten):
			return result, nil
		case isFinalRefusal(err):
			return txn.Result{}, err
		}
		if err := c.waitToRetry(ctx, callCtx, try, result, err); err != nil {
			return txn.Result{}, err
		}
	}
}

// waitToRetry backs off before the next attempt, or returns the reason to give up.
func (c *Client) waitToRetry(
	ctx, callCtx context.Context, try int, last txn.Result, err error,
) error {
	if err == nil {
		err = fmt.Errorf("client: the coordinator answered %s", last.State)
	}
	if c.backOff(ctx, try) && callCtx.Err() == nil {
		return nil
	}
	if cause := context.Cause(ctx); cause != nil && !errors.Is(err, cause) {
		return fmt.Errorf("%w: %w", cause, err)
	}
	if timeout, ok := errors.AsType[*outcomeTimeoutError](context.Cause(callCtx)); ok {
		return fmt.Errorf("%w: %w", timeout, err)
	}
	return err
}

func isFinal(o txn.Outcome) bool {
	return o == txn.OutcomeCommitted || o == txn.OutcomeRolledBack || o.IsHeuristic()
}

// isFinalRefusal reports whether err is a permanent refusal. Transient refusals come from a
// coordinator that is overloaded, starting or about to be replaced.
func isFinalRefusal(err error) bool {
	if errors.Is(err, txn.ErrUnknown) {
		return false
	}
	switch txn.ReasonOf(err) {
	case "", txn.ReasonOverloaded, txn.ReasonNotReady, txn.ReasonLogFull, txn.ReasonShutdown,
		txn.ReasonStandby, txn.ReasonLogUnreachable, txn.ReasonFailed, txn.ReasonFenced,
		txn.ReasonIssuer:
		return false
	}
	return true
}

// isTransient reports whether a new transaction may get past the error of a Begin or enlistment.
func (r *registrar) isTransient(err error) bool {
	switch txn.ReasonOf(err) {
	case "":
		return errors.Is(err, retryable.ErrUnreachable)
	case txn.ReasonRolledBack:
		// Only the outcome has the cause. If the outcome is not known, a retry is not advised.
		ctx, cancel := context.WithTimeout(r.ctx, notifyTimeout)
		defer cancel()
		result, err := r.decider.Outcome(ctx, r.txID())
		aborted, ok := outcomeError(result).(*AbortedError)
		return err == nil && ok && aborted.Retryable
	}
	return !isFinalRefusal(err)
}

// outcomeError is what InTx returns for a result:
//
//	Committed     nil
//	RolledBack    *AbortedError
//	heuristic     *HeuristicError
//	Forgotten     in doubt: the outcome is no longer retained
//	Unknown       in doubt
func outcomeError(r txn.Result) error {
	switch {
	case r.Outcome == txn.OutcomeCommitted:
		return nil
	case r.Outcome == txn.OutcomeRolledBack:
		return &AbortedError{
			ID: r.ID, Cause: r.Cause, Reason: r.Reason, Resource: r.Resource, SQLState: r.SQLState,
			Retryable: retryable.IsCause(r.Cause) || retryable.IsState(r.SQLState),
		}
	case r.Outcome.IsHeuristic():
		return &HeuristicError{Result: r}
	}
	return &InDoubtError{
		ID: r.ID, Err: fmt.Errorf("client: the coordinator answered %s", r.Outcome),
	}
}
