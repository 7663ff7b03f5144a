// Package rpctable finds the methods of gRPC services by name. Sessions, the JSON API and replicas
// use it, so they serve every method of the proto files without a list of their own.
package rpctable

import (
	"context"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// Table maps full method names, as in /package.Service/Method, to their implementations.
type Table map[string]Method

// Method has one of the two handlers.
type Method struct {
	// Service is the first argument of the handler.
	Service any
	Unary   grpc.MethodHandler
	Stream  grpc.StreamHandler
}

// RegisterService implements grpc.ServiceRegistrar.
func (t Table) RegisterService(desc *grpc.ServiceDesc, service any) {
	prefix := "/" + desc.ServiceName + "/"
	for _, m := range desc.Methods {
		t[prefix+m.MethodName] = Method{Service: service, Unary: m.Handler}
	}
	for _, m := range desc.Streams {
		t[prefix+m.StreamName] = Method{Service: service, Stream: m.Handler}
	}
}

// Call runs a unary method in the caller's goroutine, with a request that is already decoded.
func (m Method) Call(ctx context.Context, request any) (any, error) {
	substitute := func(
		ctx context.Context, _ any, _ *grpc.UnaryServerInfo, run grpc.UnaryHandler,
	) (any, error) {
		return run(ctx, request)
	}
	return m.Unary(m.Service, ctx, func(any) error { return nil }, substitute)
}

// Describe returns the declaration of a method of a generated service. It panics for other names.
func Describe(name string) protoreflect.MethodDescriptor {
	found, err := protoregistry.GlobalFiles.FindDescriptorByName(
		protoreflect.FullName(strings.ReplaceAll(name[1:], "/", ".")))
	if err != nil {
		panic("rpctable: no proto file declares " + name)
	}
	return found.(protoreflect.MethodDescriptor)
}

// RequestType returns the type of the request of a method. It panics like [Describe].
func RequestType(name string) protoreflect.MessageType {
	found, err := protoregistry.GlobalTypes.FindMessageByName(Describe(name).Input().FullName())
	if err != nil {
		panic("rpctable: no generated type is the request of " + name)
	}
	return found
}
