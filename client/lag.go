package client

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// A commit is final once it is decided, but its changes become visible later, branch by branch.
// With txn.AckApplied, InTx waits up to [Wait] for all branches. If a branch takes longer, for
// example because its database is down, InTx still returns nil and [OnLag] reports the lag.

// OnLag sets a function that is called if a transaction is committed, but some branches are still
// pending when [Wait] expires or the context ends. The decision is durable and the coordinator
// retries the COMMIT until every resource has it, but reads at the listed resources do not see the
// changes yet. The function is called with the caller's context before InTx or Await returns nil.
// It is not called with txn.AckDecided, which waits for no branch.
//
// Defaults to a warning to slog.Default; a nil f selects the default.
func OnLag(f func(ctx context.Context, id txn.ID, resources []string)) Option {
	return func(s *settings) { s.onLag = f }
}

func logLagWarning(ctx context.Context, id txn.ID, resources []string) {
	slog.Default().WarnContext(ctx, "gavel: transaction committed, but some resources do not "+
		"show its changes yet; the coordinator keeps trying", "transaction", id.String(),
		"resources", resources, "see", "gavel tx show "+id.String())
}

// laggingResources returns the resources that have not yet applied a committed transaction. It
// returns nil unless ack is txn.AckApplied.
func laggingResources(ack txn.AckLevel, r txn.Result) []string {
	if ack != txn.AckApplied || r.Outcome != txn.OutcomeCommitted {
		return nil
	}
	names := r.Pending()
	slices.Sort(names)
	return slices.Compact(names)
}

// reportOutcome reports a lag, if there is one, and returns what InTx returns for a result.
func (s settings) reportOutcome(ctx context.Context, r txn.Result) error {
	if names := laggingResources(s.ack, r); len(names) > 0 {
		onLag := s.onLag
		if onLag == nil {
			onLag = logLagWarning
		}
		onLag(ctx, r.ID, names)
	}
	return outcomeError(r)
}

// sendCommit makes one Commit attempt. If ctx ends during the wait for the branches, it resends the
// request and asks only for the decision. Otherwise a committed transaction would be reported as in
// doubt.
func (c *Client) sendCommit(ctx, callCtx context.Context, r txn.CommitRequest) (txn.Result, error) {
	if r.Ack != txn.AckApplied {
		return c.decider.Commit(callCtx, r)
	}
	waitCtx, cancel := withBranchWait(ctx, callCtx)
	defer cancel()
	result, err := c.decider.Commit(waitCtx, r)
	if err == nil || waitCtx.Err() == nil || callCtx.Err() != nil {
		return result, err
	}
	r.Ack, r.Plan = txn.AckDecided, txn.PlanClassic
	return c.decider.Commit(callCtx, r)
}

// withBranchWait returns a child of callCtx that ends soon after ctx. That leaves time to ask for
// the decision alone.
func withBranchWait(ctx, callCtx context.Context) (context.Context, context.CancelFunc) {
	waitCtx, cancel := context.WithCancel(callCtx)
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(notifyTimeout, cancel) })
	return waitCtx, func() { stop(); cancel() }
}

// awaitApplied waits for the branches of a committed transaction, which Outcome does not do. It
// waits by resending Commit, which changes nothing once the transaction is committed.
func (c *Client) awaitApplied(
	ctx context.Context, ack txn.AckLevel, wait time.Duration, r txn.Result,
) txn.Result {
	if len(laggingResources(ack, r)) == 0 {
		return r
	}
	callCtx, cancel := withGracePeriod(ctx, cmp.Or(wait, txn.DefaultWait)+gracePeriod)
	defer cancel()
	later, err := c.sendCommit(ctx, callCtx, txn.CommitRequest{ID: r.ID, Ack: ack, Wait: wait})
	if err != nil || !isFinal(later.Outcome) {
		return r
	}
	return later
}
