package remote

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txn"
)

// Execute runs a whole transaction in one call of the API. A nil error means that it is committed.
// A *wire.OutcomeError has another outcome, usually a rollback. A *txn.Refusal, or an error that
// wraps [ErrUnreachable], means that nothing was done. txn.ErrUnknown means that the outcome is
// unknown.
//
// With an idempotency key, the call is retried until its outcome is known or ctx ends. Without one,
// it is retried only if the coordinator cannot have received it.
func (c *Client) Execute(
	ctx context.Context, r *gavelv1.ExecuteTransactionRequest,
) (*gavelv1.ExecuteTransactionResponse, error) {
	resp, err := c.executeWithRetry(ctx, r)
	if err != nil {
		return nil, fmt.Errorf("client/remote: execute: %w", err)
	}
	return resp, nil
}

// executeWithRetry retries the call. doubt is set once an attempt was sent and got no response.
// From then on, a refusal that does not state the outcome is reported as unknown.
func (c *Client) executeWithRetry(
	ctx context.Context, r *gavelv1.ExecuteTransactionRequest,
) (*gavelv1.ExecuteTransactionResponse, error) {
	reachCtx, cancel := context.WithTimeoutCause(ctx, c.retryTimeout, ErrUnreachable)
	defer cancel()
	backoff := c.newBackoff()
	ctx = transport.SendTrace(ctx)
	var doubt error
	for {
		var server peer.Peer
		resp, rpcErr := c.dispatcher.service.ExecuteTransaction(ctx, r, grpc.Peer(&server))
		if rpcErr == nil {
			outcome := resp.GetTransaction().GetOutcome()
			if outcome == gavelv1.Outcome_OUTCOME_COMMITTED {
				return resp, nil
			}
			rpcErr = &invalidResponse{fmt.Errorf("OK for a transaction with %s", outcome)}
		}
		err := wire.TransactionError(rpcErr)
		if o, ok := errors.AsType[*wire.OutcomeError](err); ok &&
			o.Result.Outcome != txn.OutcomeUnknown {
			return nil, o
		}
		refusal, refused := errors.AsType[*txn.Refusal](err)
		switch {
		case refused && !isTransient(refusal.Reason):
			return nil, wrapIfInDoubt(doubt, refusal)
		case !refused && (classifyError(rpcErr) == classUnrecoverable ||
			server.Addr != nil && r.GetIdempotencyKey() == ""):
			return nil, fmt.Errorf("%w: %w", txn.ErrUnknown, rpcErr)
		case !refused && doubt == nil && server.Addr != nil:
			doubt = fmt.Errorf("an earlier attempt was not answered: %w", err)
		}
		if err := c.contact.failFastOrWarn(rpcErr); err != nil {
			return nil, err
		}
		waitCtx := reachCtx
		if doubt != nil {
			waitCtx = ctx
		}
		cause := backoff.wait(waitCtx)
		switch {
		case cause != nil && doubt != nil:
			return nil, fmt.Errorf("%w: %w: %w", txn.ErrUnknown, cause, err)
		case cause != nil:
			return nil, c.giveUpError(cause, rpcErr)
		}
	}
}
