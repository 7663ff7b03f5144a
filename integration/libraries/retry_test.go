//go:build integration || soak

package libraries_test

import (
	"context"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grpc-ecosystem/go-grpc-middleware/v2/interceptors/retry"
	"github.com/hashicorp/go-retryablehttp"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/grpctx"
	"github.com/gavel-tx/gavel/client/httptx"
	"github.com/gavel-tx/gavel/integration/libraries"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
)

// fault fails the first attempt of a call, before the service does its work or after it.
type fault struct {
	tries atomic.Int32
	late  bool
}

// unary is outside of the interceptors of a server.
func (f *fault) unary(
	ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
) (any, error) {
	first := f.tries.Add(1) == 1
	if first && !f.late {
		return nil, status.Error(codes.Unavailable, "not now")
	}
	answer, err := handle(ctx, req)
	if first {
		return nil, status.Error(codes.Unavailable, "not now")
	}
	return answer, err
}

// around is outside of httptx.Handler.
func (f *fault) around(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if f.tries.Add(1) > 1 {
			h.ServeHTTP(w, r)
			return
		}
		if f.late {
			h.ServeHTTP(discard{http.Header{}}, r)
		}
		http.Error(w, "not now", http.StatusServiceUnavailable)
	})
}

// discard is an answer that nobody gets.
type discard struct{ header http.Header }

func (d discard) Header() http.Header         { return d.header }
func (d discard) Write(b []byte) (int, error) { return len(b), nil }
func (d discard) WriteHeader(int)             {}

// retrying repeats requests by a transport.
func retrying(by http.RoundTripper) *retryablehttp.Client {
	c := retryablehttp.NewClient()
	c.Logger = nil
	c.RetryWaitMin, c.RetryWaitMax = time.Millisecond, time.Millisecond
	c.HTTPClient = &http.Client{Transport: by}
	return c
}

// again repeats calls of gRPC.
func again() grpc.UnaryClientInterceptor {
	return retry.UnaryClientInterceptor(retry.WithMax(3),
		retry.WithBackoff(retry.BackoffLinear(time.Millisecond)))
}

func openRetry(t *testing.T, w *banktest.World) libraries.Move {
	return debits(w, callGRPC(t, serveGRPC(t, w, bankB(t), (&fault{}).unary),
		grpctx.UnaryClient(), again()))
}

func openRetryHTTP(t *testing.T, w *banktest.World) libraries.Move {
	plain := &http.Transport{}
	t.Cleanup(plain.CloseIdleConnections)
	web := &http.Client{
		Transport: httptx.Transport(&retryablehttp.RoundTripper{Client: retrying(plain)}),
	}
	service := httptx.Handler(client.New(w.Coord), bankB(t))
	return debits(w, callHTTP(web, listen(t, (&fault{}).around(service))))
}

// bank is one whose answer may be lost. It then writes rows of which each attempt has its own: a
// second attempt would wait for a row that the first has changed.
func (f *fault) bank(t testing.TB) *bank {
	b := bankB(t)
	if f.late {
		b.sql = `INSERT INTO notes SELECT 'paid' WHERE $1 > 0`
	}
	return b
}

// TestRetries: a package that repeats calls belongs inside of gavel's. There it helps if the first
// attempt did no work. Outside, the first failure has made the transaction roll back. What an
// attempt did whose answer was lost is never done twice.
func TestRetries(t *testing.T) {
	w := banktest.New(t)
	plain := &http.Transport{}
	t.Cleanup(plain.CloseIdleConnections)
	again := again()
	tx := grpctx.UnaryClient()
	type start = func(*testing.T, *fault) libraries.Move
	byGRPC := func(chain ...grpc.UnaryClientInterceptor) start {
		return func(t *testing.T, f *fault) libraries.Move {
			return callGRPC(t, serveGRPC(t, w, f.bank(t), f.unary), chain...)
		}
	}
	byHTTP := func(web *http.Client) start {
		return func(t *testing.T, f *fault) libraries.Move {
			service := httptx.Handler(client.New(w.Coord), f.bank(t))
			return callHTTP(web, listen(t, f.around(service)))
		}
	}
	for name, tc := range map[string]struct {
		start  start
		inside bool
	}{
		"go-grpc-middleware, inside":  {byGRPC(tx, again), true},
		"go-grpc-middleware, outside": {byGRPC(again, tx), false},
		"go-retryablehttp, inside": {byHTTP(&http.Client{Transport: httptx.Transport(
			&retryablehttp.RoundTripper{Client: retrying(plain)})}), true},
		"go-retryablehttp, outside": {byHTTP(retrying(httptx.Transport(plain)).StandardClient()),
			false},
	} {
		for when, late := range map[string]bool{"before the work": false, "after it": true} {
			t.Run(name+", "+when, func(t *testing.T) {
				f := &fault{late: late}
				call := tc.start(t, f)
				w.CheckTransfer(t, tc.inside && !late, func(ctx context.Context) error {
					if err := call(ctx, 30); err != nil || f.tries.Load() != 2 {
						t.Errorf("after %d tries: %v", f.tries.Load(), err)
					}
					return w.Debit(ctx)
				})
				const notes = `SELECT count(*) FROM notes`
				if n := banktest.Scan[int](t, banktest.B, notes); n != 0 {
					t.Errorf("%d notes are left", n)
				}
			})
		}
	}
}
