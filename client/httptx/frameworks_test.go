//go:build integration || soak

package httptx_test

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	testpb "google.golang.org/grpc/interop/grpc_testing"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
)

type (
	text   = wrapperspb.StringValue
	caller = connect.Client[text, text]
)

// rpc serves a procedure with one answer and one with many. Both pay 30 to bob.
func rpc(db *pgxtx.DB, after error) http.Handler {
	pays := func(ctx context.Context) error {
		_, err := db.Exec(ctx, credit, 30)
		return errors.Join(err, after)
	}
	mux := http.NewServeMux()
	mux.Handle("/test/one", connect.NewUnaryHandler("/test/one",
		func(ctx context.Context, _ *connect.Request[text]) (*connect.Response[text], error) {
			if err := pays(ctx); err != nil {
				return nil, after
			}
			return connect.NewResponse(&text{Value: "paid"}), nil
		}))
	mux.Handle("/test/many", connect.NewServerStreamHandler("/test/many",
		func(ctx context.Context, _ *connect.Request[text], s *connect.ServerStream[text]) error {
			for range 3 {
				if err := s.Send(&text{Value: strings.Repeat("paid", 10<<10)}); err != nil {
					return err
				}
			}
			return pays(ctx)
		}))
	return mux
}

// TestConnect: errors of gRPC, of gRPC-Web, and of every stream have the status 200.
func TestConnect(t *testing.T) {
	one := func(ctx context.Context, c *caller) error {
		_, err := c.CallUnary(ctx, connect.NewRequest(&text{}))
		return err
	}
	many := func(ctx context.Context, c *caller) error {
		s, err := c.CallServerStream(ctx, connect.NewRequest(&text{}))
		if err != nil {
			return err
		}
		for s.Receive() {
		}
		err = s.Err()
		return errors.Join(err, s.Close())
	}
	w := banktest.New(t)
	b := bankB(t)
	refusal := connect.NewError(connect.CodeFailedPrecondition, errors.New("too much: 100 %"))
	for name, option := range map[string]connect.ClientOption{
		"Connect": connect.WithProtoJSON(), "gRPC": connect.WithGRPC(),
		"gRPC-Web": connect.WithGRPCWeb(),
	} {
		for calls, call := range map[string]func(context.Context, *caller) error{
			"one": one, "many": many,
		} {
			for how, after := range map[string]error{"fine": nil, "refused": refusal} {
				t.Run(name+" "+calls+" "+how, func(t *testing.T) {
					web, url := serveHTTPS(w, t, rpc(b, after), nil)
					c := connect.NewClient[text, text](web, url+"/test/"+calls, option)
					w.CheckTransfer(t, after == nil, func(ctx context.Context) error {
						err := errors.Join(w.Debit(ctx), call(ctx, c))
						if after == nil {
							return err
						}
						if connect.CodeOf(err) != connect.CodeFailedPrecondition ||
							!strings.Contains(err.Error(), "too much: 100 %") {
							t.Errorf("the caller gets %v", err)
						}
						return swallowed(err)
					})
				})
			}
		}
	}
}

// A grpc.Server is a handler too, and writes its status as a trailer that it announces.
func TestAServerOfGRPC(t *testing.T) {
	w := banktest.New(t)
	b := bankB(t)
	for name, after := range map[string]error{
		"fine": nil, "refused": status.Error(codes.FailedPrecondition, "too much"),
	} {
		t.Run(name, func(t *testing.T) {
			srv := grpc.NewServer()
			handle := func(ctx context.Context) error { return cmp.Or(creditByGRPC(b)(ctx), after) }
			testpb.RegisterTestServiceServer(srv, &service{handle: handle})
			web, url := serveHTTPS(w, t, srv, nil)
			c := connect.NewClient[testpb.SimpleRequest, testpb.SimpleResponse](web,
				url+testpb.TestService_UnaryCall_FullMethodName, connect.WithGRPC())
			w.CheckTransfer(t, after == nil, func(ctx context.Context) error {
				_, err := c.CallUnary(ctx, connect.NewRequest(&testpb.SimpleRequest{}))
				if (err == nil) != (after == nil) {
					t.Errorf("the caller gets %v", err)
				}
				return errors.Join(w.Debit(ctx), swallowed(err))
			})
		})
	}
}
