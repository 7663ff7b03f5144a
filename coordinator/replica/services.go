package replica

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// services maps full method names to the API of one coordinator. A gRPC server cannot change its
// services, but each takeover creates a new coordinator.
type services map[string]method

// method has one of the two handlers.
type method struct {
	service any
	unary   grpc.MethodHandler
	stream  grpc.StreamHandler
}

// RegisterService implements grpc.ServiceRegistrar.
func (s services) RegisterService(desc *grpc.ServiceDesc, service any) {
	prefix := "/" + desc.ServiceName + "/"
	for _, m := range desc.Methods {
		s[prefix+m.MethodName] = method{service: service, unary: m.Handler}
	}
	for _, m := range desc.Streams {
		s[prefix+m.StreamName] = method{service: service, stream: m.Handler}
	}
}

// callInProcess runs a unary method in the caller's goroutine. Nothing is encoded.
func (s services) callInProcess(ctx context.Context, name string, request, reply any) error {
	m := s[name]
	if m.unary == nil {
		return unknownMethodError(name)
	}
	if err := ctx.Err(); err != nil {
		return status.FromContextError(err).Err()
	}
	// The interceptor passes the caller's request directly, so nothing needs decoding.
	pass := func(
		ctx context.Context, _ any, _ *grpc.UnaryServerInfo, h grpc.UnaryHandler,
	) (any, error) {
		return h(ctx, request)
	}
	response, err := m.unary(m.service, ctx, func(any) error { return nil }, pass)
	if err == nil {
		proto.Merge(reply.(proto.Message), response.(proto.Message))
	}
	return err
}

// serveStream answers a call of another process.
func (s services) serveStream(stream grpc.ServerStream) error {
	name, _ := grpc.MethodFromServerStream(stream)
	m, ok := s[name]
	switch {
	case !ok:
		return unknownMethodError(name)
	case m.stream != nil:
		return m.stream(m.service, stream)
	}
	response, err := m.unary(m.service, stream.Context(), stream.RecvMsg, nil)
	if err != nil {
		return err
	}
	return stream.SendMsg(response)
}

func unknownMethodError(name string) error {
	return status.Errorf(codes.Unimplemented, "the owner of the log has no method %.100q", name)
}
