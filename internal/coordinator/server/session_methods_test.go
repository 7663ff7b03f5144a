package server

import (
	"context"
	"testing"

	"google.golang.org/grpc"

	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
)

func TestEachSessionCallHasAMethodAndAnAnswer(t *testing.T) {
	s := New(nil, Options{})
	for i := range callOneof.Fields().Len() {
		field := callOneof.Fields().Get(i)
		m := s.sessionMethods[field.Number()]
		if m.run == nil || m.answerField == nil || m.answerField.Name() != field.Name() {
			t.Errorf("%s has the method %q and the answer %v", field.Name(), m.name, m.answerField)
		}
	}
}

func TestSessionIgnoresInvalidResponseOfInterceptor(t *testing.T) {
	begin := &gavelv1.SessionCall_Begin{Begin: &gavelv1.BeginTransactionRequest{}}
	for _, response := range []any{nil, "text", (*gavelv1.BeginTransactionResponse)(nil),
		&gavelv1.KeepAliveResponse{}} {
		s := New(nil, Options{Interceptor: func(
			context.Context, any, *grpc.UnaryServerInfo, grpc.UnaryHandler,
		) (any, error) {
			return response, nil
		}})
		for _, call := range []*gavelv1.SessionCall{{}, {Call: begin}} {
			if answer := s.invokeCall(t.Context(), call); answer.Answer != nil {
				t.Errorf("%#v is sent as %v", response, answer)
			}
		}
	}
}
