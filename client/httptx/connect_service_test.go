//go:build integration || soak

package httptx_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	testpb "google.golang.org/grpc/interop/grpc_testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/connecttx"
	"github.com/gavel-tx/gavel/client/grpctx"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
)

type (
	question = testpb.SimpleRequest
	answer   = testpb.SimpleResponse
	// work is what a service does about a request, whatever the kind of the call.
	work = func(context.Context) error
)

// The procedures of every service: one question and one answer, many answers, many questions, both.
const (
	one  = testpb.TestService_UnaryCall_FullMethodName
	out  = "/bank/out"
	in   = "/bank/in"
	both = "/bank/both"
)

func procedures() []string { return []string{one, out, in, both} }

// creditByConnect pays 30 to bob.
func creditByConnect(t testing.TB) work {
	db := bankB(t)
	return func(ctx context.Context) error {
		_, err := db.Exec(ctx, banktest.Credit, 30)
		return err
	}
}

// handlers are a service of connect-go.
func handlers(do work, options ...connect.HandlerOption) http.Handler {
	mux := http.NewServeMux()
	mux.Handle(one, connect.NewUnaryHandler(one,
		func(ctx context.Context, _ *connect.Request[question]) (*connect.Response[answer], error) {
			return connect.NewResponse(&answer{}), do(ctx)
		}, options...))
	mux.Handle(out, connect.NewServerStreamHandler(out,
		func(
			ctx context.Context, _ *connect.Request[question], s *connect.ServerStream[answer],
		) error {
			return errors.Join(s.Send(&answer{}), s.Send(&answer{}), do(ctx))
		}, options...))
	mux.Handle(in, connect.NewClientStreamHandler(in,
		func(
			ctx context.Context, s *connect.ClientStream[question],
		) (*connect.Response[answer], error) {
			for s.Receive() {
			}
			return connect.NewResponse(&answer{}), errors.Join(s.Err(), do(ctx))
		}, options...))
	mux.Handle(both, connect.NewBidiStreamHandler(both,
		func(ctx context.Context, s *connect.BidiStream[question, answer]) error {
			if _, err := s.Receive(); err != nil {
				return err
			}
			return errors.Join(s.Send(&answer{}), do(ctx))
		}, options...))
	return mux
}

// listen serves HTTP/1 and HTTP/2.
func listen(t testing.TB, h http.Handler) string {
	srv := httptest.NewUnstartedServer(h)
	srv.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	srv.Config.Protocols = new(http.Protocols)
	srv.Config.Protocols.SetHTTP1(true)
	srv.Config.Protocols.SetUnencryptedHTTP2(true)
	srv.Start()
	t.Cleanup(srv.Close)
	return srv.URL
}

// newHTTP2Client speaks HTTP/2.
func newHTTP2Client(t testing.TB) *http.Client {
	transport := &http.Transport{Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}

// listenGRPC runs a server of grpc-go. The handler for unknown services serves its streams.
func listenGRPC(t testing.TB, do work, options ...grpc.ServerOption) string {
	srv := grpc.NewServer(append(options,
		grpc.UnknownServiceHandler(func(_ any, s grpc.ServerStream) error {
			err := s.RecvMsg(&question{})
			if err != nil && !errors.Is(err, io.EOF) {
				return err
			}
			return errors.Join(s.SendMsg(&answer{}), do(s.Context()))
		}))...)
	testpb.RegisterTestServiceServer(srv, &service{handle: do})
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var join sync.WaitGroup
	join.Go(func() { _ = srv.Serve(lis) })
	t.Cleanup(func() {
		srv.Stop()
		join.Wait()
	})
	return "http://" + lis.Addr().String()
}

// procedureCaller calls a procedure of a service, and reads the answer to its end.
type procedureCaller func(ctx context.Context, url, procedure string) error

// byConnect makes a caller of connect-go.
func byConnect(web *http.Client, options ...connect.ClientOption) procedureCaller {
	return func(ctx context.Context, url, procedure string) error {
		c := connect.NewClient[question, answer](web, url+procedure, options...)
		switch procedure {
		case one:
			_, err := c.CallUnary(ctx, connect.NewRequest(&question{}))
			return err
		case out:
			s, err := c.CallServerStream(ctx, connect.NewRequest(&question{}))
			if err != nil {
				return err
			}
			for s.Receive() {
			}
			err = s.Err()
			return errors.Join(err, s.Close())
		case in:
			s := c.CallClientStream(ctx)
			err := sent(s.Send(&question{}))
			_, answered := s.CloseAndReceive()
			return errors.Join(err, answered)
		}
		s := c.CallBidiStream(ctx)
		err := errors.Join(sent(s.Send(&question{})), s.CloseRequest())
		for err == nil {
			_, err = s.Receive()
		}
		if errors.Is(err, io.EOF) {
			err = nil
		}
		return errors.Join(err, s.CloseResponse())
	}
}

// sent is the error of a Send. The service may have answered before it: then Receive says how.
func sent(err error) error {
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// byGRPC is a caller of grpc-go.
func byGRPC(ctx context.Context, url, procedure string) error {
	conn, err := grpc.NewClient(strings.TrimPrefix(url, "http://"),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithChainUnaryInterceptor(grpctx.UnaryClient()),
		grpc.WithChainStreamInterceptor(grpctx.StreamClient()))
	if err != nil {
		return err
	}
	defer conn.Close()
	if procedure == one {
		return conn.Invoke(ctx, procedure, &question{}, &answer{})
	}
	desc := &grpc.StreamDesc{ServerStreams: procedure != in, ClientStreams: true}
	s, err := conn.NewStream(ctx, desc, procedure)
	if err != nil {
		return err
	}
	err = errors.Join(s.SendMsg(&question{}), s.CloseSend())
	for err == nil {
		if err = s.RecvMsg(&answer{}); err == nil && procedure == in {
			return nil
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// tx is the option for clients and for handlers.
func tx(w *banktest.World) connect.Option {
	return connect.WithInterceptors(connecttx.Interceptor(client.New(w.Coord)))
}
