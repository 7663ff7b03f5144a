package grpctx

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/callfields"
)

// UnaryServer returns a server interceptor for unary calls. The handler's context carries the
// caller's transaction, and the handler's work is prepared before the response is sent. Handlers
// that call InTx must use c, and c must use the same coordinator as the callers. Install the
// interceptor once, after any interceptor that recovers from panics.
func UnaryServer(c *client.Client) grpc.UnaryServerInterceptor {
	return func(
		ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
	) (resp any, _ error) {
		setTrailer := func(md metadata.MD) error { return grpc.SetTrailer(ctx, md) }
		err := takePart(ctx, c, setTrailer, func(ctx context.Context) (err error) {
			resp, err = handle(ctx, req)
			return err
		})
		return resp, err
	}
}

// StreamServer returns a server interceptor for streams; see [UnaryServer]. The handler's work is
// prepared after the handler returns, when its messages have already been sent. The caller can rely
// on the messages only after the stream has ended without an error.
func StreamServer(c *client.Client) grpc.StreamServerInterceptor {
	return func(
		srv any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler,
	) error {
		setTrailer := func(md metadata.MD) error {
			stream.SetTrailer(md)
			return nil
		}
		return takePart(stream.Context(), c, setTrailer, func(ctx context.Context) error {
			return handle(srv, &serverStream{stream, ctx})
		})
	}
}

// serverStream is a stream whose context carries a transaction.
type serverStream struct {
	grpc.ServerStream
	ctx context.Context
}

func (s *serverStream) Context() context.Context { return s.ctx }

// takePart runs a handler, in the transaction of the call if it has one, and returns the error for
// the caller.
func takePart(
	ctx context.Context, c *client.Client, setTrailer func(metadata.MD) error,
	handle func(context.Context) error,
) error {
	md, _ := metadata.FromIncomingContext(ctx)
	err := callKind().Serve(ctx, c, md.Get(callfields.ID), md.Get(callfields.Expiry),
		func(votes []byte) error {
			return setTrailer(metadata.Pairs(callfields.VotesBin, string(votes)))
		}, handle)
	return keepStatus(err)
}
