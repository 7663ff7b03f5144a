//go:build integration || soak

package libraries_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"sync"
	"testing"

	"connectrpc.com/connect"
	"github.com/gin-gonic/gin"
	"github.com/go-chi/chi/v5"
	"github.com/labstack/echo/v5"
	"golang.org/x/mod/modfile"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	testpb "google.golang.org/grpc/interop/grpc_testing"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/client/connecttx"
	"github.com/gavel-tx/gavel/client/grpctx"
	"github.com/gavel-tx/gavel/client/httptx"
	"github.com/gavel-tx/gavel/client/pgxtx"
	"github.com/gavel-tx/gavel/integration/libraries"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
)

// services are frameworks of services. Each row has a service that credits bob, and a caller that
// debits alice.
func services() []libraries.Row {
	web := func(serve func(*client.Client, http.Handler) http.Handler) opens {
		return func(t *testing.T, w *banktest.World) libraries.Move {
			transport := &http.Transport{}
			t.Cleanup(transport.CloseIdleConnections)
			return debits(w, callHTTP(&http.Client{Transport: httptx.Transport(transport)},
				listen(t, serve(client.New(w.Coord), bankB(t)))))
		}
	}
	const (
		on    = "a service with PostgreSQL"
		where = "a function of [a dozen lines](../guides/services.md#echo-and-gin)"
	)
	return []libraries.Row{
		{Name: "grpc-go", Module: "google.golang.org/grpc", On: on, Open: openGRPC,
			Write: "grpctx.UnaryServer(c), grpctx.StreamServer(c)"},
		{Name: "connect-go", Module: "connectrpc.com/connect", On: on, Open: openConnect,
			Write: "connecttx.Interceptor(c)"},
		{Name: "net/http", Version: goVersion, On: on, Open: web(httptx.Handler),
			Write: "httptx.Handler(c, mux)"},
		{Name: "chi", Module: "github.com/go-chi/chi/v5", On: on, Open: web(serveChi),
			Write: "r.Use(httptx.Middleware(c))"},
		{Name: "echo", Module: "github.com/labstack/echo/v5", On: on, Open: web(serveEcho),
			Write: "e.Use(echoTx(c))", About: where},
		{Name: "gin", Module: "github.com/gin-gonic/gin", On: on, Open: web(serveGin),
			Write: "g.Use(ginTx(c))", About: where},
		{Name: "retry of go-grpc-middleware",
			Module: "github.com/grpc-ecosystem/go-grpc-middleware/v2", On: "grpc-go",
			About: "after `grpctx.UnaryClient()` in the list", Open: openRetry},
		{Name: "go-retryablehttp", Module: "github.com/hashicorp/go-retryablehttp", On: "net/http",
			Write: "httptx.Transport(&retryablehttp.RoundTripper{Client: r})",
			Open:  openRetryHTTP},
	}
}

// opens is the Open of a row.
type opens = func(*testing.T, *banktest.World) libraries.Move

func serveChi(c *client.Client, h http.Handler) http.Handler {
	r := chi.NewRouter()
	r.Use(httptx.Middleware(c))
	r.Mount("/", h)
	return r
}

func serveEcho(c *client.Client, h http.Handler) http.Handler {
	e := echo.New()
	e.Use(echoTx(c))
	e.Any("/*", echo.WrapHandler(h))
	return e
}

func serveGin(c *client.Client, h http.Handler) http.Handler {
	g := newGin()
	g.Use(ginTx(c))
	g.Any("/*path", gin.WrapH(h))
	return g
}

// goVersion is that of the module, whichever version runs the tests.
func goVersion() string {
	text, err := os.ReadFile("go.mod")
	if err != nil {
		return ""
	}
	file, err := modfile.Parse("go.mod", text, nil)
	if err != nil {
		return ""
	}
	return file.Go.Version
}

// debits takes from alice what call gives to bob.
func debits(w *banktest.World, call libraries.Move) libraries.Move {
	return func(ctx context.Context, amount int) error {
		if _, err := w.A.Exec(ctx, banktest.Debit, amount); err != nil {
			return err
		}
		return call(ctx, amount)
	}
}

// bank credits bob. It is a service of every kind.
type bank struct {
	testpb.UnimplementedTestServiceServer
	db *pgxtx.DB
	// sql is what it does with an amount.
	sql string
}

func bankB(t testing.TB) *bank {
	return &bank{db: pgxtx.New("bank_b", banktest.Pool(t, banktest.B)), sql: banktest.Credit}
}

// UnaryCall is for gRPC and Connect.
func (b *bank) UnaryCall(
	ctx context.Context, r *testpb.SimpleRequest,
) (*testpb.SimpleResponse, error) {
	_, err := b.db.Exec(ctx, b.sql, r.ResponseSize)
	return &testpb.SimpleResponse{}, err
}

// ServeHTTP is for the others.
func (b *bank) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	amount, err := strconv.Atoi(r.FormValue("amount"))
	if err == nil {
		_, err = b.db.Exec(r.Context(), b.sql, amount)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}

func callHTTP(web *http.Client, at string) libraries.Move {
	return func(ctx context.Context, amount int) error {
		form := url.Values{"amount": {strconv.Itoa(amount)}}
		code, err := post(ctx, web, at+"?"+form.Encode())
		if err == nil && code != http.StatusOK {
			err = fmt.Errorf("the bank answered %d", code)
		}
		return err
	}
}

func openGRPC(t *testing.T, w *banktest.World) libraries.Move {
	return debits(w, callGRPC(t, serveGRPC(t, w, bankB(t)), grpctx.UnaryClient()))
}

// serveGRPC starts a service, with interceptors outside of that of grpctx, and returns its address.
func serveGRPC(
	t testing.TB, w *banktest.World, b *bank, outside ...grpc.UnaryServerInterceptor,
) string {
	srv := grpc.NewServer(grpc.ChainUnaryInterceptor(
		append(outside, grpctx.UnaryServer(client.New(w.Coord)))...))
	testpb.RegisterTestServiceServer(srv, b)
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
	return lis.Addr().String()
}

func callGRPC(t testing.TB, at string, chain ...grpc.UnaryClientInterceptor) libraries.Move {
	conn, err := grpc.NewClient(at, grpc.WithChainUnaryInterceptor(chain...),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	banktest.CloseOnCleanup(t, conn)
	return func(ctx context.Context, amount int) error {
		_, err := testpb.NewTestServiceClient(conn).UnaryCall(ctx,
			&testpb.SimpleRequest{ResponseSize: int32(amount)})
		return err
	}
}

func openConnect(t *testing.T, w *banktest.World) libraries.Move {
	tx := connect.WithInterceptors(connecttx.Interceptor(client.New(w.Coord)))
	const procedure = testpb.TestService_UnaryCall_FullMethodName
	at := listen(t, connect.NewUnaryHandlerSimple(procedure, bankB(t).UnaryCall, tx))
	transport := &http.Transport{}
	t.Cleanup(transport.CloseIdleConnections)
	c := connect.NewClient[testpb.SimpleRequest, testpb.SimpleResponse](
		&http.Client{Transport: transport}, at+procedure, tx)
	return debits(w, func(ctx context.Context, amount int) error {
		_, err := c.CallUnary(ctx,
			connect.NewRequest(&testpb.SimpleRequest{ResponseSize: int32(amount)}))
		return err
	})
}
