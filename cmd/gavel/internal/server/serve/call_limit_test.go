package serve_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/serve"
	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/txn"
)

// client calls a server from an address of its own.
type client struct {
	conn *grpc.ClientConn
	web  *http.Client
	http string
}

func newClient(t *testing.T, l *serve.Listener, host string) *client {
	t.Helper()
	dial := func(_ context.Context, _, addr string) (net.Conn, error) {
		return dialFrom(host, addr)
	}
	grpcAddr, httpAddr := l.Addrs()
	conn, err := grpc.NewClient("passthrough:///"+grpcAddr,
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			return dial(ctx, "tcp", addr)
		}))
	if err != nil {
		t.Fatal(err)
	}
	web := &http.Client{Transport: &http.Transport{DialContext: dial}}
	t.Cleanup(func() {
		_ = conn.Close()
		web.CloseIdleConnections()
	})
	return &client{conn, web, "http://" + httpAddr}
}

// hold makes a call that stays in progress until ctx ends, and returns its refusal, if any.
func (c *client) hold(ctx context.Context) error {
	s, err := c.conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true},
		"/test.Waiting/Wait")
	if err != nil {
		return err
	}
	return s.RecvMsg(&emptypb.Empty{})
}

func (c *client) call(ctx context.Context) error {
	return c.conn.Invoke(ctx, "/test.Waiting/Now", &emptypb.Empty{}, &emptypb.Empty{})
}

func (c *client) get(t *testing.T) (int, string) {
	t.Helper()
	resp, err := c.web.Get(c.http)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(body)
}

// waiting is a service with a method that answers once and then waits for its client, and one that
// does not wait.
func waiting(r grpc.ServiceRegistrar) {
	wait := func(_ any, s grpc.ServerStream) error {
		if err := s.SendMsg(&emptypb.Empty{}); err != nil {
			return err
		}
		<-s.Context().Done()
		return s.Context().Err()
	}
	now := func(_ any, _ context.Context, decode func(any) error,
		_ grpc.UnaryServerInterceptor) (any, error) {
		return &emptypb.Empty{}, decode(&emptypb.Empty{})
	}
	r.RegisterService(&grpc.ServiceDesc{ServiceName: "test.Waiting", HandlerType: (*any)(nil),
		Methods: []grpc.MethodDesc{{MethodName: "Now", Handler: now}},
		Streams: []grpc.StreamDesc{{StreamName: "Wait", Handler: wait, ServerStreams: true}},
	}, struct{}{})
}

// TestClientLeavesRoomForOthers: alone, a client can have half of all calls. Two that make as many
// as they can have a third each. Each refusal has the code and the reason of an overloaded server,
// at both addresses, and the next client is served.
func TestClientLeavesRoomForOthers(t *testing.T) {
	const most = 90
	f := face()
	f.MaxCalls = most
	l, err := f.Listen()
	if err != nil {
		t.Fatal(err)
	}
	l.TrustClaimedHosts()
	s := l.Serve(waiting, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "served")
	}))
	defer s.Stop(t.Context())
	hog, second, third := newClient(t, l, "127.0.0.2"), newClient(t, l, "127.0.0.3"),
		newClient(t, l, "127.0.0.4")
	ctx, release := context.WithCancel(t.Context())
	defer release()

	held := func(c *client) (n int) {
		for ; n <= most; n++ {
			if err := c.hold(ctx); err != nil {
				checkOverloaded(t, err)
				break
			}
		}
		return n
	}
	if n := held(hog); n != most/2 {
		t.Errorf("a client alone has %d calls of %d", n, most)
	}
	checkOverloaded(t, hog.call(t.Context()))
	code, body := hog.get(t)
	if code != http.StatusTooManyRequests || !strings.Contains(body, "OVERLOADED") ||
		!strings.Contains(body, "127.0.0.2 has 45 calls") {
		t.Errorf("over HTTP: %d %s", code, body)
	}
	if n := held(second); n != most/4+1 {
		t.Errorf("the second client has %d calls of the %d that are left", n, most/2)
	}
	if err := third.call(t.Context()); err != nil {
		t.Errorf("the third client: %v", err)
	}
	if code, body := third.get(t); code != http.StatusOK {
		t.Errorf("the third client over HTTP: %d %s", code, body)
	}
	release()
	for hog.call(t.Context()) != nil {
		continue // until the server has seen the end of its calls
	}
}

func checkOverloaded(t *testing.T, err error) {
	t.Helper()
	if status.Code(err) != codes.ResourceExhausted ||
		txn.ReasonOf(wire.TransactionError(err)) != txn.ReasonOverloaded {
		t.Errorf("a call beyond the limit: %v", err)
	}
}
