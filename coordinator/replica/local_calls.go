package replica

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/gavel-tx/gavel/internal/coordinator/rpctable"
)

// callInProcess runs a unary method in the caller's goroutine. Nothing is encoded.
func callInProcess(ctx context.Context, s rpctable.Table, name string, request, reply any) error {
	m := s[name]
	if m.Unary == nil {
		return unknownMethodError(name)
	}
	if err := ctx.Err(); err != nil {
		return status.FromContextError(err).Err()
	}
	response, err := m.Call(ctx, request)
	if err == nil {
		proto.Merge(reply.(proto.Message), response.(proto.Message))
	}
	return err
}

// servePeerCall answers a call of another process.
func servePeerCall(s rpctable.Table, stream grpc.ServerStream) error {
	name, _ := grpc.MethodFromServerStream(stream)
	m, ok := s[name]
	switch {
	case !ok:
		return unknownMethodError(name)
	case m.Stream != nil:
		return m.Stream(m.Service, stream)
	}
	response, err := m.Unary(m.Service, stream.Context(), stream.RecvMsg, nil)
	if err != nil {
		return err
	}
	return stream.SendMsg(response)
}

func unknownMethodError(name string) error {
	return status.Errorf(codes.Unimplemented, "the owner of the log has no method %.100q", name)
}
