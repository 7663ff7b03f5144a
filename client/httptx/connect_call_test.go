//go:build integration || soak

package httptx_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/grpc"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/connecttx"
	"github.com/gavel-tx/gavel/client/grpctx"
	"github.com/gavel-tx/gavel/client/httptx"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
)

var errShutByConnect = connect.NewError(connect.CodeFailedPrecondition,
	errors.New("the shop is shut"))

// TestCallIsPartOfTransaction: services of connect-go and grpc-go, called by both, in all ways to
// stream. Each commits with its caller, and makes it roll back if its handler fails.
func TestCallIsPartOfTransaction(t *testing.T) {
	w := banktest.New(t)
	pays := creditByConnect(t)
	server := client.New(w.Coord)
	refuses := func(ctx context.Context) error { return errors.Join(pays(ctx), errShutByConnect) }
	byGo := func(do work) string {
		return listenGRPC(t, do, grpc.ChainUnaryInterceptor(grpctx.UnaryServer(server)),
			grpc.ChainStreamInterceptor(grpctx.StreamServer(server)))
	}
	web := newHTTP2Client(t)
	connects := map[bool]string{
		true: listen(t, handlers(pays, tx(w))), false: listen(t, handlers(refuses, tx(w))),
	}
	grpcs := map[bool]string{true: byGo(pays), false: byGo(refuses)}
	for name, tc := range map[string]struct {
		call procedureCaller
		urls map[bool]string
	}{
		"Connect":             {byConnect(web, tx(w)), connects},
		"gRPC":                {byConnect(web, tx(w), connect.WithGRPC()), connects},
		"gRPC-Web":            {byConnect(web, tx(w), connect.WithGRPCWeb()), connects},
		"to grpc-go":          {byConnect(web, tx(w), connect.WithGRPC()), grpcs},
		"from grpc-go":        {byGRPC, connects},
		"from and to grpc-go": {byGRPC, grpcs},
	} {
		for _, procedure := range procedures() {
			for fine, url := range tc.urls {
				t.Run(name+procedure, func(t *testing.T) {
					w.CheckTransfer(t, fine, func(ctx context.Context) error {
						err := errors.Join(w.Debit(ctx), tc.call(ctx, url, procedure))
						if !fine && !strings.Contains(err.Error(), "the shop is shut") {
							t.Errorf("the caller gets %v", err)
						}
						if fine {
							return err
						}
						return nil // it rolls back although nobody cares
					})
				})
			}
		}
	}
}

// outside is an interceptor of handlers with one answer.
func outside(f func(connect.UnaryFunc) connect.UnaryFunc) connect.Option {
	return connect.WithInterceptors(connect.UnaryInterceptorFunc(f))
}

// hideConnectError makes a success of each error.
func hideConnectError(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, r connect.AnyRequest) (connect.AnyResponse, error) {
		a, err := next(ctx, r)
		if err != nil {
			return connect.NewResponse(&answer{}), nil
		}
		return a, nil
	}
}

// recoverConnect makes an error of each panic.
func recoverConnect(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, r connect.AnyRequest) (_ connect.AnyResponse, err error) {
		defer func() {
			if p := recover(); p != nil {
				err = connect.NewError(connect.CodeInternal, errors.New("recovered"))
			}
		}()
		return next(ctx, r)
	}
}

// TestFailedCallRollsBack: whatever goes wrong in a service, and whatever is around its handler,
// nothing of the transaction remains, also if the caller ignores the error.
func TestFailedCallRollsBack(t *testing.T) {
	w := banktest.New(t)
	pays := creditByConnect(t)
	b := bankB(t)
	panics := func(ctx context.Context) error {
		_ = pays(ctx)
		panic("oops")
	}
	fails := func(context.Context) error { return errShutByConnect }
	nothing := func(context.Context) error { return nil }
	ignores := func(ctx context.Context) error {
		_, _ = b.Exec(ctx, banktest.Credit, -1000)
		return nil
	}
	web := newHTTP2Client(t)
	rescue := outside(recoverConnect)
	const (
		aborted  = connect.CodeAborted
		internal = connect.CodeInternal
	)
	for name, tc := range map[string]struct {
		service http.Handler
		code    connect.Code
		says    string
	}{
		"the handler ignores an error": {handlers(ignores, tx(w)), aborted, "acct_bal_check"},
		"a panic":                      {handlers(panics, tx(w)), internal, ""},
		"a panic is recovered outside": {handlers(panics, rescue, tx(w)), internal, "recovered"},
		"a panic is recovered inside":  {handlers(panics, tx(w), rescue), internal, "recovered"},
		"an error is called a success": {handlers(fails, outside(hideConnectError), tx(w)), aborted,
			"makes a success of errors"},
		"no interceptor": {handlers(pays), connect.CodeUnknown, "install grpctx, connecttx"},
		"no interceptor and no work": {handlers(nothing), aborted,
			"the interceptor of connecttx"},
		"httptx.Handler": {httptx.Handler(client.New(w.Coord), handlers(pays)), aborted,
			"it has httptx.Handler"},
		"two interceptors": {handlers(pays, tx(w), tx(w)), aborted, "install the package once"},
	} {
		t.Run(name, func(t *testing.T) {
			url := listen(t, tc.service)
			protocols := []connect.ClientOption{connect.WithProtoJSON(), connect.WithGRPC()}
			for _, option := range protocols {
				w.CheckTransfer(t, false, func(ctx context.Context) error {
					err := byConnect(web, tx(w), option)(ctx, url, one)
					if connect.CodeOf(err) != tc.code || !strings.Contains(err.Error(), tc.says) {
						t.Errorf("the caller gets %v", err)
					}
					return w.Debit(ctx)
				})
			}
		})
	}
}

// TestStreamThatIsLeft: the votes come after its last message.
func TestStreamThatIsLeft(t *testing.T) {
	w := banktest.New(t)
	url := listen(t, handlers(creditByConnect(t), tx(w)))
	c := connect.NewClient[question, answer](newHTTP2Client(t), url+out, tx(w))
	for name, tc := range map[string]struct {
		leave func(*connect.ServerStreamForClient[answer]) error
		says  string
	}{
		"closed": {(*connect.ServerStreamForClient[answer]).Close, "closed before its end"},
		"never read": {func(*connect.ServerStreamForClient[answer]) error { return nil },
			"not finished when"},
	} {
		t.Run(name, func(t *testing.T) {
			err := w.Client.InTx(t.Context(), func(ctx context.Context) error {
				s, err := c.CallServerStream(ctx, connect.NewRequest(&question{}))
				if err != nil {
					return err
				}
				return errors.Join(tc.leave(s), w.Debit(ctx))
			})
			if banktest.WantAborted(t, err); !strings.Contains(err.Error(), tc.says) {
				t.Error(err)
			}
			w.Want(100, 100)
		})
	}
}

// TestCallOutsideOfTransaction: fields that were copied from another call are not sent on, and a
// call after the end of the transaction is not made.
func TestCallOutsideOfTransaction(t *testing.T) {
	w := banktest.New(t)
	var got []string
	seen := func(next connect.UnaryFunc) connect.UnaryFunc {
		return func(ctx context.Context, r connect.AnyRequest) (connect.AnyResponse, error) {
			got = r.Header().Values("gavel-transaction-id")
			return next(ctx, r)
		}
	}
	url := listen(t, handlers(func(context.Context) error { return nil }, outside(seen), tx(w)))
	web := newHTTP2Client(t)
	ctx, info := connect.NewClientContext(t.Context())
	info.RequestHeader().Set("Gavel-Transaction-Id", "stale")
	for _, procedure := range procedures() {
		if err := byConnect(web, tx(w))(ctx, url, procedure); err != nil || got != nil {
			t.Errorf("%s: sent %q, error %v", procedure, got, err)
		}
	}
	var late context.Context
	err := w.Client.InTx(ctx, func(ctx context.Context) error {
		late = ctx
		var errs []error
		for _, procedure := range procedures() {
			errs = append(errs, byConnect(web, tx(w))(ctx, url, procedure))
		}
		return errors.Join(errs...)
	})
	if err != nil || len(got) != 1 {
		t.Errorf("sent %q, error %v", got, err)
	}
	for _, procedure := range procedures() {
		err := byConnect(web, tx(w))(late, url, procedure)
		if code := connect.CodeOf(err); !errors.Is(err, client.ErrFinished) ||
			code != connect.CodeFailedPrecondition {
			t.Errorf("%s after the end: %v", procedure, err)
		}
	}
}

// TestErrorNamesWhatToInstall: a caller whose package does not match the service.
func TestErrorNamesWhatToInstall(t *testing.T) {
	w := banktest.New(t)
	pays := creditByConnect(t)
	server := client.New(w.Coord)
	connects := listen(t, handlers(pays, tx(w)))
	layers := listen(t, httptx.Handler(server, handlers(pays, tx(w))))
	shared := newHTTP2Client(t)
	inside := &http.Client{Transport: httptx.Transport(shared.Transport)}
	grpcs := listenGRPC(t, pays, grpc.ChainUnaryInterceptor(grpctx.UnaryServer(server)))
	for name, tc := range map[string]struct {
		call procedureCaller
		url  string
		is   error
		says string
	}{
		"httptx to connecttx": {byConnect(inside), connects, httptx.ErrNoVotes,
			"give its client those of the same package"},
		"httptx to connecttx by gRPC": {byConnect(inside, connect.WithGRPC()), connects,
			httptx.ErrNoVotes, "give its client those of the same package"},
		"httptx to grpctx": {byConnect(inside, connect.WithGRPC()), grpcs,
			httptx.ErrNoVotes, "give its client those of the same package"},
		"httptx to both": {byConnect(inside), layers, httptx.ErrNoVotes,
			"give its client those of the same package"},
		"grpctx to httptx": {byGRPC, listen(t, httptx.Handler(server, handlers(pays))),
			grpctx.ErrNoVotes, "it has httptx.Handler"},
		"connecttx to httptx by gRPC": {byConnect(shared, tx(w), connect.WithGRPC()),
			listen(t, httptx.Handler(server, handlers(pays))), connecttx.ErrNoVotes,
			"it has httptx.Handler"},
		"connecttx to both": {byConnect(shared, tx(w)), layers, nil, ""},
	} {
		t.Run(name, func(t *testing.T) {
			w.CheckTransfer(t, tc.is == nil, func(ctx context.Context) error {
				err := tc.call(ctx, tc.url, one)
				if !errors.Is(err, tc.is) ||
					tc.is != nil && !strings.Contains(err.Error(), tc.says) {
					t.Errorf("the caller gets %v", err)
				}
				return w.Debit(ctx)
			})
		})
	}
}
