package connecttx

import (
	"context"
	"errors"
	"net/http"

	"connectrpc.com/connect"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/callfields"
)

// ErrNoVotes is wrapped by the error of a call whose response lacks the service's votes. The
// service's work may not be part of the transaction, so the transaction rolls back.
var ErrNoVotes = errors.New("connecttx: the answer came without the votes of the service; give " +
	"its connect handlers the interceptor of connecttx, or its grpc.Server those of grpctx, or " +
	"make the call with client.Detach")

// callKind describes this protocol to the shared code in package callfields.
func callKind() callfields.Kind {
	return callfields.Kind{
		Name: "connecttx", NoVotes: ErrNoVotes,
		Instead: "it has httptx.Handler, whose callers use httptx.Transport; give its connect " +
			"handlers the interceptor of connecttx",
		Error: func(code callfields.Code, err error) error {
			return connect.NewError(connect.Code(code), err)
		},
	}
}

// Interceptor returns an interceptor for both clients and handlers.
//
// In a client, a call with the context of an InTx propagates the transaction, and fails if the
// service cannot commit. The service's work is prepared when the call returns, or when a stream has
// been read to its end.
//
// In a handler, the context carries the caller's transaction. The handler's work is prepared before
// a unary response is sent, but after the messages of a stream. Handlers that call InTx must use c,
// and c must use the same coordinator as the callers.
//
// Install it once on each side.
func Interceptor(c *client.Client) connect.Interceptor { return &interceptor{c} }

type interceptor struct{ client *client.Client }

// WrapUnary implements connect.Interceptor.
func (i *interceptor) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, r connect.AnyRequest) (connect.AnyResponse, error) {
		if r.Spec().IsClient {
			return callUnary(ctx, r, next)
		}
		return i.serveUnary(ctx, r, next)
	}
}

// WrapStreamingClient implements connect.Interceptor.
func (i *interceptor) WrapStreamingClient(
	next connect.StreamingClientFunc,
) connect.StreamingClientFunc {
	return func(ctx context.Context, spec connect.Spec) connect.StreamingClientConn {
		return openStream(ctx, spec, next)
	}
}

// WrapStreamingHandler implements connect.Interceptor.
func (i *interceptor) WrapStreamingHandler(
	next connect.StreamingHandlerFunc,
) connect.StreamingHandlerFunc {
	return func(ctx context.Context, conn connect.StreamingHandlerConn) error {
		return i.takePart(ctx, conn.RequestHeader(), conn.ResponseTrailer(),
			func(ctx context.Context) error { return next(ctx, conn) })
	}
}

func (i *interceptor) serveUnary(
	ctx context.Context, r connect.AnyRequest, next connect.UnaryFunc,
) (resp connect.AnyResponse, _ error) {
	// This trailer is sent with errors too. Without it there are no votes, and so no commit.
	trailer := http.Header{}
	if info, ok := connect.CallInfoForHandlerContext(ctx); ok {
		trailer = info.ResponseTrailer()
	}
	err := i.takePart(ctx, r.Header(), trailer, func(ctx context.Context) (err error) {
		if resp, err = next(ctx, r); err != nil {
			return err
		}
		// A handler that forwards another service's response also copies that service's votes.
		resp.Header().Del(callfields.VotesBin)
		resp.Trailer().Del(callfields.VotesBin)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// takePart runs a handler, in the transaction of the call if it has one, and returns the error for
// the caller.
func (i *interceptor) takePart(
	ctx context.Context, header, trailer http.Header, handle func(context.Context) error,
) error {
	ids, deadlines := header.Values(callfields.ID), header.Values(callfields.Expiry)
	return callKind().Serve(ctx, i.client, ids, deadlines,
		func(votes []byte) error {
			trailer.Add(callfields.VotesBin, connect.EncodeBinaryHeader(votes))
			return nil
		}, handle)
}
