package web

import (
	"context"
	"net/http"

	"connectrpc.com/connect"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/gavel-tx/gavel/internal/coordinator/rpctable"
	"github.com/gavel-tx/gavel/internal/coordinator/server"
)

// minCompressedSize is the size of the smallest response that is worth compressing, in bytes. Many
// HTTP libraries accept gzip by default.
const minCompressedSize = 4 << 10

// method is a unary method of the API.
type method[Req, Res any] = func(context.Context, *Req) (*Res, error)

// message holds a request or response whose type is known only at run time.
type message struct{ proto.Message }

// newMethodMux serves each unary method that s registers with gRPC, with the same responses and
// errors. Three methods also read HTTP headers.
func newMethodMux(s *server.Server, o Options, calls *runningCalls) *http.ServeMux {
	const (
		begin     = Path + "BeginTransaction"
		commit    = Path + "CommitTransaction"
		keepAlive = Path + "KeepAlive"
	)
	mux, table := http.NewServeMux(), rpctable.Table{}
	s.Register(table)
	for name, m := range table {
		switch {
		case name == begin:
			mountMethod(mux, o, name, intercept(o, name, nameClient(s.BeginTransaction)))
		case name == commit:
			mountMethod(mux, o, name, commitWithNextBegin(s, o))
		case name == keepAlive:
			mountMethod(mux, o, name, intercept(o, name, calls.reportAbsent(s.KeepAlive)))
		case m.Unary != nil:
			mountUntyped(mux, o, name, m.Call)
		}
	}
	return mux
}

func mountUntyped(mux *http.ServeMux, o Options, name string, run grpc.UnaryHandler) {
	info, requestType := &grpc.UnaryServerInfo{FullMethod: name}, rpctable.RequestType(name)
	mountMethod(mux, o, name, func(ctx context.Context, r *message) (*message, error) {
		response, err := o.Interceptor(ctx, r.Message, info, run)
		if err != nil {
			return nil, toConnectError(err)
		}
		return &message{response.(proto.Message)}, nil
	}, connect.WithRequestInitializer(func(_ connect.Spec, r any) error {
		r.(*message).Message = requestType.New().Interface()
		return nil
	}))
}

// mountMethod accepts only POST, because browsers send no Origin header with a GET. call must apply
// the interceptor.
func mountMethod[Req, Res any](
	mux *http.ServeMux, o Options, name string, call method[Req, Res],
	more ...connect.HandlerOption,
) {
	mux.Handle(name, connect.NewUnaryHandlerSimple(name, call, connect.WithHandlerOptions(more...),
		connect.WithReadMaxBytes(o.MaxMessage), connect.WithCompressMinBytes(minCompressedSize),
		connect.WithCodec(strictCodec{"json"}),
		connect.WithCodec(strictCodec{"json; charset=utf-8"})))
}

// intercept wraps a method with the interceptor, and converts its errors to Connect errors.
func intercept[Req, Res any](o Options, name string, call method[Req, Res]) method[Req, Res] {
	info := &grpc.UnaryServerInfo{FullMethod: name}
	run := func(ctx context.Context, r any) (any, error) { return call(ctx, r.(*Req)) }
	return func(ctx context.Context, r *Req) (*Res, error) {
		answer, err := o.Interceptor(ctx, r, info, run)
		if err != nil {
			return nil, toConnectError(err)
		}
		return answer.(*Res), nil
	}
}
