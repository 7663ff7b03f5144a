package remote

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// Commit asks for the decision until it is known or ctx ends. The package documentation has a table
// of the results. A rollback is a result, not an error. A request with Attached is sent only once.
//
// The votes belong to branches that the caller prepared. After the first attempt the caller must
// not finish such a branch itself, except as txn.CommitRequest.Attached describes: an attempt
// without a response may have committed the transaction. A vote of Committed means that the
// delegate has already committed; every error then wraps txn.ErrUnknown, even if the call was not
// sent.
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

// QueueCommit sends a Commit whose result is not needed, without waiting or retrying. client.InTx
// calls it after a lone branch has committed in one phase. If it returns false, use Commit.
func (c *Client) QueueCommit(r txn.CommitRequest) bool {
	s := c.dispatcher.currentSession()
	return s != nil && s.submitUnawaited(
		&gavelv1.SessionCall{Call: &gavelv1.SessionCall_Commit{Commit: commitRequest(r)}})
}

// announceIntent notifies the coordinator that the branches are being prepared. It does not retry,
// because only the votes decide.
func (c *Client) announceIntent(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
	resp, err := c.dispatcher.commit(ctx, commitRequest(r))
	result, err := decodeResult(r.ID, resp.GetTransaction(), err)
	if err != nil {
		return txn.Result{}, fmt.Errorf("client/remote: intent of %s: %w",
			r.ID, wire.TransactionError(err))
	}
	return result, nil
}

// commitWithRetry retries the Commit. doubt is set once the transaction may have committed, through
// the delegate or an unanswered attempt. From then on, a refusal that does not state the outcome is
// reported as unknown.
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
		if len(r.Attached) > 0 { // The caller decides how long it keeps its connections.
			return txn.Result{}, fmt.Errorf("%w: %w", txn.ErrUnknown, c.markIfClosed(err))
		}
		if cause := backoff.wait(ctx); cause != nil {
			return txn.Result{}, fmt.Errorf("%w: %w: %w", txn.ErrUnknown, cause, err)
		}
	}
}

// commitOnce makes one attempt. An OK response is invalid unless it says that id has committed, or
// has the grant that was requested.
func (c *Client) commitOnce(
	ctx context.Context, id txn.ID, req *gavelv1.CommitTransactionRequest,
) (txn.Result, error) {
	resp, err := c.dispatcher.commit(ctx, req)
	result, err := decodeResult(id, resp.GetTransaction(), err)
	if err == nil && req.GetDelegate() != 0 {
		if result.Grant, err = wire.DecodeGrant(resp.GetGrant()); err != nil {
			return txn.Result{}, &invalidResponse{err}
		}
	}
	if err == nil && result.Outcome != txn.OutcomeCommitted && result.Grant == nil {
		err = &invalidResponse{fmt.Errorf("OK for a transaction in state %s", result.Outcome)}
	}
	return result, err
}

func hasOutcome(id txn.ID, r txn.Result) bool {
	return r.ID == id && r.Outcome != txn.OutcomeUnknown
}

// isTransient reports whether a refusal is temporary and says nothing about the outcome. Such calls
// are retried, because the prepared branches need a decision.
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

// errDelegateCommitted makes the outcome unknown even if the Commit was refused or never sent.
var errDelegateCommitted = errors.New("client/remote: the delegate has already committed")

// delegateCommitError returns errDelegateCommitted if a vote is Committed, and nil otherwise.
func delegateCommitError(votes []txn.BranchVote) error {
	for _, v := range votes {
		if v.Vote == txn.VoteCommitted {
			return errDelegateCommitted
		}
	}
	return nil
}

// wrapIfInDoubt wraps cause with txn.ErrUnknown if doubt is set, unless cause proves a rollback.
// Callers take an unwrapped error to mean that nothing was committed.
func wrapIfInDoubt(doubt, cause error) error {
	if doubt == nil || txn.ReasonOf(cause) == txn.ReasonRolledBack {
		return cause
	}
	return fmt.Errorf("%w: %w, and then: %w", txn.ErrUnknown, doubt, cause)
}

func encodeBranchNumbers(branches []txn.BranchNo) (numbers []uint32) {
	for _, no := range branches {
		numbers = append(numbers, uint32(no))
	}
	return numbers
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
		Attached:      encodeBranchNumbers(r.Attached),
		Delegate:      uint32(r.Delegate),
	}
	if r.Wait != 0 {
		out.Wait = durationpb.New(r.Wait)
	}
	return out
}
