package remote

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/protobuf/types/known/durationpb"

	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/proto/wire"
	"github.com/gavel-tx/gavel/txn"
)

// Commit asks for the decision until it is known or ctx ends. The package documentation has a table
// of the results. A rollback is a result, not an error.
//
// The votes are those of branches that the caller prepared. After the first attempt the caller must
// not finish such a branch itself, whatever Commit returns: an attempt without an answer may have
// committed the transaction. A vote of Committed means that the delegate has already committed;
// every error then wraps txn.ErrUnknown, even that of a call that was not sent.
func (c *Client) Commit(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
	if ctx.Err() != nil {
		return txn.Result{}, fmt.Errorf("client/remote: commit of %s was not sent: %w",
			r.ID, wrapIfInDoubt(delegateCommitError(r.Votes), context.Cause(ctx)))
	}
	if r.Intent {
		return c.announceIntent(ctx, r)
	}
	result, err := c.commitWithRetry(ctx, r)
	if err != nil {
		return txn.Result{}, fmt.Errorf("client/remote: commit of %s: %w", r.ID, err)
	}
	return result, nil
}

// announceIntent says once that the branches are being prepared. Whether the call arrives does not
// matter: the votes decide.
func (c *Client) announceIntent(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
	resp, err := c.dispatcher.commit(ctx, commitRequest(r))
	result, err := decodeResult(r.ID, resp.GetTransaction(), err)
	if err != nil {
		return txn.Result{}, fmt.Errorf("client/remote: intent of %s: %w",
			r.ID, wire.TransactionError(err))
	}
	return result, nil
}

// commitWithRetry repeats the Commit. The variable doubt remembers what may have committed the
// transaction, the delegate or the first attempt that was not answered: from then on only an answer
// that tells the outcome ends the question.
func (c *Client) commitWithRetry(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
	req := commitRequest(r)
	backoff := c.newBackoff()
	doubt := delegateCommitError(r.Votes)
	for {
		result, rpcErr := c.commitOnce(ctx, r.ID, req)
		if rpcErr == nil {
			return result, nil
		}
		err := wire.TransactionError(rpcErr)
		if o, ok := errors.AsType[*wire.OutcomeError](err); ok && hasOutcome(r.ID, o.Result) {
			return o.Result, nil
		}
		refusal, refused := errors.AsType[*txn.Refusal](err)
		switch {
		case refused && !isTransient(refusal.Reason):
			return txn.Result{}, wrapIfInDoubt(doubt, refusal)
		case !refused && classifyError(rpcErr) == classUnrecoverable:
			return txn.Result{}, fmt.Errorf("%w: %w", txn.ErrUnknown, rpcErr)
		case !refused && doubt == nil:
			doubt = fmt.Errorf("an earlier attempt was not answered: %w", err)
		}
		if cause := backoff.wait(ctx); cause != nil {
			return txn.Result{}, fmt.Errorf("%w: %w: %w", txn.ErrUnknown, cause, err)
		}
	}
}

// commitOnce is one attempt. A reply that is not positively "committed" for this very transaction
// is none.
func (c *Client) commitOnce(
	ctx context.Context, id txn.ID, req *gavelv1.CommitTransactionRequest,
) (txn.Result, error) {
	resp, err := c.dispatcher.commit(ctx, req)
	result, err := decodeResult(id, resp.GetTransaction(), err)
	if err == nil && result.Outcome != txn.OutcomeCommitted {
		err = &invalidResponse{fmt.Errorf("OK for a transaction in state %s", result.Outcome)}
	}
	return result, err
}

func hasOutcome(id txn.ID, r txn.Result) bool {
	return r.ID == id && r.Outcome != txn.OutcomeUnknown
}

// isTransient reports whether a refusal says nothing about the transaction but "not now". Such
// calls are repeated: a branch that is prepared already has no better way to its decision.
func isTransient(r txn.Reason) bool {
	switch r {
	case txn.ReasonOverloaded, txn.ReasonLogFull, txn.ReasonShutdown, txn.ReasonStandby,
		txn.ReasonLogUnreachable, txn.ReasonIssuer,
		txn.ReasonFailed, txn.ReasonFenced, txn.ReasonNotReady, txn.ReasonKeyBusy:
		return true
	default:
		return false
	}
}

// errDelegateCommitted is why a transaction is open although the coordinator was not asked, or
// refused.
var errDelegateCommitted = errors.New("client/remote: the delegate has already committed")

// delegateCommitError is errDelegateCommitted if the votes say so.
func delegateCommitError(votes []txn.BranchVote) error {
	for _, v := range votes {
		if v.Vote == txn.VoteCommitted {
			return errDelegateCommitted
		}
	}
	return nil
}

// wrapIfInDoubt is why a commit failed, as the caller may take it. Alone it means that the commit
// did nothing. Where the transaction is open it means so only if it tells the outcome.
func wrapIfInDoubt(doubt, cause error) error {
	if doubt == nil || txn.ReasonOf(cause) == txn.ReasonRolledBack {
		return cause
	}
	return fmt.Errorf("%w: %w, and then: %w", txn.ErrUnknown, doubt, cause)
}

func commitRequest(r txn.CommitRequest) *gavelv1.CommitTransactionRequest {
	out := &gavelv1.CommitTransactionRequest{
		TransactionId: r.ID.String(),
		Votes:         wire.EncodeBranchVotes(r.Votes),
		AckLevel:      wire.EncodeAckLevel(r.Ack),
		Intent:        r.Intent,
		Plan:          wire.EncodePlan(r.Plan),
		Complete:      r.Complete,
		GroupSize:     r.GroupSize,
	}
	if r.Wait != 0 {
		out.Wait = durationpb.New(r.Wait)
	}
	return out
}
