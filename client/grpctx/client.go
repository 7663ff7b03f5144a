package grpctx

import (
	"context"
	"errors"
	"io"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/internal/callfields"
)

// UnaryClient returns a client interceptor for unary calls. A call with the context of an InTx
// propagates the transaction, and fails if the service cannot commit. The service's work is
// prepared when the call returns. Install the interceptor once.
func UnaryClient() grpc.UnaryClientInterceptor {
	return func(
		ctx context.Context, method string, req, reply any, cc *grpc.ClientConn,
		invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
	) error {
		call, err := client.Carry(ctx)
		switch {
		case errors.Is(err, client.ErrNoTransaction):
			return invoke(withoutTxMetadata(ctx), method, req, reply, cc, opts...)
		case err != nil:
			return callKind().Unsent(method, err)
		}
		// After a panic the call stays pending, so the transaction rolls back.
		var header, trailer metadata.MD
		err = invoke(withTxMetadata(ctx, call), method, req, reply, cc,
			append(slices.Clip(opts), grpc.Header(&header), grpc.Trailer(&trailer))...)
		return finishCall(call, method, header, trailer, err)
	}
}

// StreamClient returns a client interceptor for streams. A stream opened with the context of an
// InTx propagates the transaction. The votes arrive at the end of the stream, so the transaction
// cannot commit until RecvMsg has returned io.EOF, or the single response of a client-streaming
// call. If the service cannot commit, that RecvMsg returns the reason. Install the interceptor
// once.
func StreamClient() grpc.StreamClientInterceptor {
	return func(
		ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string,
		open grpc.Streamer, opts ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		call, err := client.Carry(ctx)
		switch {
		case errors.Is(err, client.ErrNoTransaction):
			return open(withoutTxMetadata(ctx), desc, cc, method, opts...)
		case err != nil:
			return nil, callKind().Unsent(method, err)
		}
		inner, err := open(withTxMetadata(ctx, call), desc, cc, method, opts...)
		if err != nil {
			return nil, finishCall(call, method, nil, nil, err)
		}
		return &clientStream{
			ClientStream: inner, call: call, method: method, serverStreams: desc.ServerStreams,
		}, nil
	}
}

// clientStream collects the service's votes at the end of a stream.
type clientStream struct {
	grpc.ClientStream
	call          *client.Call
	method        string
	serverStreams bool
}

// SendMsg sends a message. After io.EOF, RecvMsg returns the stream's status. Any other error fails
// the call.
func (s *clientStream) SendMsg(m any) error {
	err := s.ClientStream.SendMsg(m)
	if err == nil || errors.Is(err, io.EOF) {
		return err
	}
	return finishCall(s.call, s.method, nil, nil, err)
}

// RecvMsg reads a message. At the end of the stream it collects the votes.
func (s *clientStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	switch {
	case err == nil && s.serverStreams:
		return nil
	case err == nil, errors.Is(err, io.EOF):
		if callErr := s.finishCall(nil); callErr != nil {
			return callErr
		}
		return err
	}
	return s.finishCall(err)
}

// finishCall ends the call. The stream must have ended, or Header could block.
func (s *clientStream) finishCall(err error) error {
	header, _ := s.Header()
	return finishCall(s.call, s.method, header, s.Trailer(), err)
}

// finishCall ends a call, and returns the error for the application.
func finishCall(call *client.Call, method string, header, trailer metadata.MD, err error) error {
	votes := trailer.Get(callfields.VotesBin)
	others := len(header.Get(callfields.Votes64)) + len(trailer.Get(callfields.Votes64))
	return callKind().Done(call, method, callfields.Answer{
		Votes: votes, Foreign: len(votes) == 0 && others > 0, Err: err,
	})
}
