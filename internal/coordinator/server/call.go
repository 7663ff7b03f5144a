package server

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/gavel-tx/gavel/internal/coordinator/rpctable"
	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
)

// The oneofs that hold the request of a session call and its response.
var (
	callOneof   = (&gavelv1.SessionCall{}).ProtoReflect().Descriptor().Oneofs().ByName("call")
	answerOneof = (&gavelv1.SessionAnswer{}).ProtoReflect().Descriptor().Oneofs().ByName("answer")
)

// sessionMethod is a method of TransactionService that a session can call.
type sessionMethod struct {
	name        string
	run         grpc.UnaryHandler
	answerField protoreflect.FieldDescriptor
}

// findSessionMethods returns the method for each field of callOneof, by the type of its request.
func (s *Server) findSessionMethods() map[protoreflect.FieldNumber]sessionMethod {
	table, methods := rpctable.Table{}, map[protoreflect.FieldNumber]sessionMethod{}
	gavelv1.RegisterTransactionServiceServer(table, s)
	for name, m := range table {
		desc := rpctable.Describe(name)
		if field := findFieldOfType(callOneof, desc.Input()); field != nil {
			methods[field.Number()] = sessionMethod{name: name, run: m.Call,
				answerField: findFieldOfType(answerOneof, desc.Output())}
		}
	}
	return methods
}

func findFieldOfType(
	oneof protoreflect.OneofDescriptor, message protoreflect.MessageDescriptor,
) protoreflect.FieldDescriptor {
	for i := range oneof.Fields().Len() {
		if field := oneof.Fields().Get(i); field.Message() == message {
			return field
		}
	}
	return nil
}

// invokeCall runs a session call like a unary gRPC call: it applies the interceptor and converts an
// error to a status.
func (s *Server) invokeCall(ctx context.Context, call *gavelv1.SessionCall) *gavelv1.SessionAnswer {
	method, request := s.unpackCall(call)
	info := &grpc.UnaryServerInfo{Server: s, FullMethod: method.name}
	response, err := s.options.Interceptor(ctx, request, info, method.run)
	answer := &gavelv1.SessionAnswer{Id: call.GetId()}
	if err != nil {
		answer.Answer = &gavelv1.SessionAnswer_Status{Status: wire.EncodeSessionStatus(err)}
	} else if m, ok := response.(proto.Message); ok && method.canAnswerWith(m.ProtoReflect()) {
		answer.ProtoReflect().Set(method.answerField, protoreflect.ValueOfMessage(m.ProtoReflect()))
	}
	return answer
}

// canAnswerWith reports whether a response has the method's type. An interceptor can return any
// value, which must not cause a panic outside the interceptor's recovery.
func (m sessionMethod) canAnswerWith(response protoreflect.Message) bool {
	return m.answerField != nil && response.IsValid() &&
		response.Descriptor() == m.answerField.Message()
}

// unpackCall returns the method and the request of a call. The request is nil for an unknown
// method.
func (s *Server) unpackCall(call *gavelv1.SessionCall) (sessionMethod, any) {
	m := call.ProtoReflect()
	if field := m.WhichOneof(callOneof); field != nil {
		return s.sessionMethods[field.Number()], m.Get(field).Message().Interface()
	}
	return sessionMethod{name: gavelv1.TransactionService_Session_FullMethodName,
		run: rejectUnknownMethod}, nil
}

func rejectUnknownMethod(context.Context, any) (any, error) {
	return nil, status.Error(codes.Unimplemented, "this coordinator does not know the method of "+
		"the call; it may be older than the client")
}
