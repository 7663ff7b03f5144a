package callfields

import (
	"context"
	"errors"
	"fmt"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/txn"
)

// Serve runs a call's handler. If ids and deadlines name a transaction, the handler joins it, and
// Serve passes the result of [Votes] to send before it returns. The error is the handler's own, or
// explains why the handler's work cannot commit.
//
// A panic propagates. The response then has no votes, so the caller rolls back.
func (k Kind) Serve(
	ctx context.Context, c *client.Client, ids, deadlines []string, send func([]byte) error,
	handle func(context.Context) error,
) error {
	incoming, err := Parse(ids, deadlines)
	switch {
	case err != nil:
		return k.Error(InvalidArgument, fmt.Errorf("%s: %w", k.Name, err))
	case incoming == nil:
		return handle(ctx)
	}
	var handlerErr error
	votes, err := c.TakePart(ctx, incoming.ID, incoming.Remaining, func(ctx context.Context) error {
		handlerErr = handle(ctx)
		return handlerErr
	})
	sendErr := send(Votes(incoming.ID, votes, err))
	switch {
	case handlerErr != nil:
		return handlerErr
	case err == nil && sendErr != nil:
		err = fmt.Errorf("the votes cannot be sent: %w", sendErr)
	case err == nil:
		return nil
	}
	return k.Error(failureCode(ctx, err), fmt.Errorf("%s: %w", k.Name, err))
}

// failureCode is the code of a call whose work cannot commit.
func failureCode(ctx context.Context, err error) Code {
	ended := context.Cause(ctx)
	switch {
	case ended == nil || !errors.Is(err, ended):
		return CodeOf(err)
	case errors.Is(ctx.Err(), context.Canceled):
		return Canceled
	}
	return DeadlineExceeded
}

// Code is an error code with the number that it has in gRPC and in Connect.
type Code uint32

// The codes of errors of package client.
const (
	Canceled           Code = 1
	InvalidArgument    Code = 3
	DeadlineExceeded   Code = 4
	FailedPrecondition Code = 9
	Aborted            Code = 10
	Unavailable        Code = 14
)

// CodeOf maps an error of package client to an RPC code:
//
//	INVALID_ARGUMENT     the coordinator rejects the request as invalid
//	FAILED_PRECONDITION  the transaction is over, or not known, or takes no more branches
//	UNAVAILABLE          the coordinator is unreachable or temporarily refuses calls
//	ABORTED              the transaction can only roll back; the work may be retried
func CodeOf(err error) Code {
	reason := txn.ReasonOf(err)
	switch {
	case reason == txn.ReasonInvalid, reason == txn.ReasonNoResource:
		return InvalidArgument
	case IsUnavailable(err):
		return Unavailable
	case reason != "", errors.Is(err, client.ErrFinished):
		return FailedPrecondition
	}
	return Aborted
}

// IsUnavailable reports whether err means that the coordinator is temporarily unavailable.
func IsUnavailable(err error) bool {
	switch txn.ReasonOf(err) {
	case txn.ReasonOverloaded, txn.ReasonPrepared, txn.ReasonLogFull, txn.ReasonShutdown,
		txn.ReasonStandby, txn.ReasonLogUnreachable, txn.ReasonIssuer,
		txn.ReasonFailed, txn.ReasonFenced, txn.ReasonNotReady:
		return true
	}
	return errors.Is(err, txn.ErrUnknown)
}
