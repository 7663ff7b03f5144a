//go:build integration || soak

package httptx_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
)

// gateway calls another service for each request, and hands its answer on with all fields.
func gateway(web *http.Client, url string, options ...connect.Option) http.Handler {
	clients, servers := []connect.ClientOption{}, []connect.HandlerOption{}
	for _, o := range options {
		clients, servers = append(clients, o), append(servers, o)
	}
	next := connect.NewClient[question, answer](web, url+one, clients...)
	return connect.NewUnaryHandler(one,
		func(ctx context.Context, r *connect.Request[question]) (*connect.Response[answer], error) {
			return next.CallUnary(ctx, connect.NewRequest(r.Msg))
		}, servers...)
}

// TestCallWithinCall: the votes of both services come home with the first answer, and none twice.
func TestCallWithinCall(t *testing.T) {
	w := banktest.New(t)
	web, pays := newHTTP2Client(t), creditByConnect(t)
	refuses := func(ctx context.Context) error { return errors.Join(pays(ctx), errShutByConnect) }
	for fine, do := range map[bool]work{true: pays, false: refuses} {
		url := listen(t, gateway(web, listen(t, handlers(do, tx(w))), tx(w)))
		for name, protocol := range map[string]connect.ClientOption{
			"Connect": connect.WithProtoJSON(), "gRPC": connect.WithGRPC(),
		} {
			t.Run(name, func(t *testing.T) {
				w.CheckTransfer(t, fine, func(ctx context.Context) error {
					err := byConnect(web, tx(w), protocol)(ctx, url, one)
					if fine {
						return errors.Join(err, w.Debit(ctx))
					}
					if connect.CodeOf(err) != connect.CodeFailedPrecondition {
						t.Errorf("the caller gets %v", err)
					}
					return w.Debit(ctx)
				})
			})
		}
	}
}

// TestDetachedCall: what it does remains, whatever becomes of the transaction.
func TestDetachedCall(t *testing.T) {
	w := banktest.New(t)
	db := pgxtx.New("bank_b", banktest.AppPool(t, banktest.B), pgxtx.AllowAutocommit())
	url := listen(t, handlers(func(ctx context.Context) error {
		_, err := db.Exec(ctx, banktest.Credit, 30)
		return err
	}, tx(w)))
	call := byConnect(newHTTP2Client(t), tx(w))
	banktest.WantAborted(t, w.Client.InTx(t.Context(), func(ctx context.Context) error {
		return errors.Join(w.Debit(ctx), call(client.Detach(ctx), url, one), errShutByConnect)
	}))
	w.Want(100, 130)
}

// TestCallerWithoutInterceptor: the service cannot know of the transaction, and does nothing.
func TestCallerWithoutInterceptor(t *testing.T) {
	w := banktest.New(t)
	url := listen(t, handlers(creditByConnect(t), tx(w)))
	web := newHTTP2Client(t)
	for _, procedure := range procedures() {
		w.CheckTransfer(t, false, func(ctx context.Context) error {
			err := byConnect(web)(ctx, url, procedure)
			const says = "install grpctx, connecttx or httptx at the service and at its caller"
			if err == nil || !strings.Contains(err.Error(), says) {
				t.Errorf("%s: the caller gets %v", procedure, err)
			}
			return errors.Join(w.Debit(ctx), err)
		})
	}
}
