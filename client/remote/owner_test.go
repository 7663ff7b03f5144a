package remote

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/gavel-tx/gavel/internal/coordinator/server"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/internal/wire"
	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txn"
)

// sharedLog is a log that several coordinators can own, one at a time.
type sharedLog struct {
	mu    sync.Mutex
	owner *node
	last  txn.Seq
	// outcomes has all transactions. One that is undecided has the outcome Unknown.
	outcomes map[txn.ID]txn.Outcome
	// decided counts the decisions to commit.
	decided int
}

// take makes n the owner, which rolls back what is undecided.
func (l *sharedLog) take(n *node) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.owner = n
	for id, o := range l.outcomes {
		if o == txn.OutcomeUnknown {
			l.outcomes[id] = txn.OutcomeRolledBack
		}
	}
}

// undecided reports whether a transaction runs.
func (l *sharedLog) undecided() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, o := range l.outcomes {
		if o == txn.OutcomeUnknown {
			return true
		}
	}
	return false
}

// node is a coordinator process. It works on the log if it owns it, and is a standby otherwise.
type node struct {
	log      *sharedLog
	lis      *bufconn.Listener
	grpc     *grpc.Server
	api      *server.Server
	health   *health.Server
	done     chan error
	draining bool // guarded by the lock of log
	// silent makes calls wait without an answer. It is closed to end that.
	silent chan struct{}
}

// errStandby is the answer of a standby.
var errStandby = status.Error(codes.Unavailable, "this coordinator is a standby")

// ask runs f if n owns the log, after the time that a forced record takes.
func (n *node) ask(f func() (txn.Outcome, error)) (txn.Outcome, error) {
	time.Sleep(time.Millisecond)
	n.log.mu.Lock()
	silent := n.silent
	n.log.mu.Unlock()
	if silent != nil {
		<-silent
	}
	n.log.mu.Lock()
	defer n.log.mu.Unlock()
	if n.log.owner != n {
		return 0, errStandby
	}
	return f()
}

// Begin implements server.Coordinator.
func (n *node) Begin(context.Context, txn.BeginRequest) (begun txn.Begun, err error) {
	_, err = n.ask(func() (txn.Outcome, error) {
		if n.draining {
			return 0, txn.Refusef(txn.ReasonShutdown, "", "shutting down")
		}
		n.log.last++
		begun.ID = txn.NewID(testID().Log(), n.log.last)
		n.log.outcomes[begun.ID] = txn.OutcomeUnknown
		return 0, nil
	})
	return begun, err
}

// Commit implements server.Coordinator.
func (n *node) Commit(_ context.Context, r txn.CommitRequest) (txn.Result, error) {
	o, err := n.ask(func() (txn.Outcome, error) {
		if n.log.outcomes[r.ID] == txn.OutcomeUnknown {
			n.log.outcomes[r.ID] = txn.OutcomeCommitted
			n.log.decided++
		}
		return n.log.outcomes[r.ID], nil
	})
	return txn.Result{ID: r.ID, Outcome: o}, err
}

// Rollback implements server.Coordinator.
func (n *node) Rollback(ctx context.Context, id txn.ID, _ string) (txn.Result, error) {
	return n.Outcome(ctx, id)
}

// Outcome implements server.Coordinator.
func (n *node) Outcome(_ context.Context, id txn.ID) (txn.Result, error) {
	o, err := n.ask(func() (txn.Outcome, error) { return n.log.outcomes[id], nil })
	return txn.Result{ID: id, Outcome: o}, err
}

// List implements server.Coordinator.
func (n *node) List(context.Context, txn.ListRequest) ([]txn.Result, error) {
	_, err := n.ask(func() (txn.Outcome, error) { return 0, nil })
	return nil, err
}

// nodes are coordinators of one log, by their addresses.
type nodes struct {
	t   *testing.T
	log *sharedLog
	mu  sync.Mutex
	at  map[string]*node
}

func newNodes(t *testing.T) *nodes {
	return &nodes{t: t, log: &sharedLog{outcomes: map[txn.ID]txn.Outcome{}}, at: map[string]*node{}}
}

func (c *nodes) dial(ctx context.Context, addr string) (net.Conn, error) {
	c.mu.Lock()
	n := c.at[addr]
	c.mu.Unlock()
	if n == nil {
		return nil, errors.New("connection refused")
	}
	return n.lis.DialContext(ctx)
}

// start starts a standby at addr.
func (c *nodes) start(addr string) *node {
	n := &node{log: c.log, lis: bufconn.Listen(1 << 20), done: make(chan error, 1)}
	n.grpc = grpc.NewServer(
		transport.ServerOptions(transport.Limits{}, insecure.NewCredentials(), nil)...)
	n.api = server.New(n, server.Options{})
	gavelv1.RegisterTransactionServiceServer(n.grpc, executing{n.api, n})
	n.health = transport.RegisterHealth(n.grpc, server.Service)
	go func() { n.done <- n.grpc.Serve(n.lis) }()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.at[addr] = n
	return n
}

// own makes the coordinator at addr the owner of the log.
func (c *nodes) own(addr string) {
	n := c.at[addr]
	c.log.take(n)
	n.ready(true)
}

func (n *node) ready(ready bool) {
	s := grpc_health_v1.HealthCheckResponse_NOT_SERVING
	if ready {
		s = grpc_health_v1.HealthCheckResponse_SERVING
	}
	n.health.SetServingStatus(server.Service, s)
}

// kill ends the process at addr without a word.
func (c *nodes) kill(addr string) {
	c.mu.Lock()
	n := c.at[addr]
	delete(c.at, addr)
	c.mu.Unlock()
	n.grpc.Stop()
	if err := <-n.done; err != nil {
		c.t.Error(err)
	}
}

func (c *nodes) close() {
	for addr, n := range c.at {
		if n.silent != nil {
			close(n.silent)
		}
		c.kill(addr)
	}
}

func (c *nodes) client(list string, opts ...Option) *Client {
	c.t.Helper()
	client, err := Dial(list, append(opts, WithInsecure(),
		WithDialOptions(grpc.WithContextDialer(c.dial)))...)
	if err != nil {
		c.t.Fatal(err)
	}
	return client
}

// transfer begins a transaction, takes a while for its statements, and commits it.
func transfer(ctx context.Context, c *Client, statements time.Duration) (txn.Result, error) {
	b, err := c.Begin(ctx, txn.BeginRequest{})
	if err != nil {
		return txn.Result{}, err
	}
	time.Sleep(statements)
	return c.Commit(ctx, txn.CommitRequest{ID: b.ID})
}

// TestCallsFollowTheOwner: the log changes hands while 8 callers commit, in each way in which that
// can happen. Every commit returns the outcome in the log. If the owner hands the log over in
// order, all transactions commit.
func TestCallsFollowTheOwner(t *testing.T) {
	const a, b = "g1:7440", "g2:7440"
	for name, c := range map[string]struct {
		hand func(*nodes)
		all  bool
	}{
		"killed": {hand: func(c *nodes) {
			c.kill(a)
			time.Sleep(300 * time.Millisecond)
			c.own(b)
		}},
		"deposed, and lives on as a standby": {hand: func(c *nodes) {
			c.own(b)
			time.Sleep(10 * time.Millisecond)
			c.at[a].ready(false)
		}},
		"silent, but seems to serve": {hand: func(c *nodes) {
			c.log.mu.Lock()
			c.at[a].silent = make(chan struct{})
			c.log.mu.Unlock()
			time.Sleep(2 * time.Second)
			c.own(b)
		}},
		"in order": {all: true, hand: func(c *nodes) {
			n := c.at[a]
			n.ready(false)
			c.log.mu.Lock()
			n.draining = true
			c.log.mu.Unlock()
			for drain := 0; drain < 1000 && c.log.undecided(); drain++ {
				time.Sleep(time.Millisecond)
			}
			n.api.Drain()
			n.grpc.GracefulStop()
			c.kill(a)
			time.Sleep(20 * time.Millisecond)
			c.own(b)
		}},
	} {
		for _, list := range []string{a + "," + b, b + "," + a, a + ",dead:1," + b} {
			for way, opts := range map[string][]Option{"session": nil,
				"alone": {WithSingleCalls()}} {
				t.Run(fmt.Sprint(name, "/", list, "/", way), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						follow(t, list, opts, c.hand, c.all)
					})
				})
			}
		}
	}
}

func follow(t *testing.T, list string, opts []Option, hand func(*nodes), all bool) {
	c := newNodes(t)
	defer c.close()
	c.start("g1:7440")
	c.start("g2:7440")
	c.own("g1:7440")
	client := c.client(list, opts...)
	defer client.Close()
	var join sync.WaitGroup
	var mu sync.Mutex
	committed, moved := 0, make(chan struct{})
	for i := range 8 {
		join.Go(func() {
			for after := 0; after < 10; {
				r, err := transfer(t.Context(), client, time.Duration(i)*time.Millisecond)
				c.log.mu.Lock()
				truth := c.log.outcomes[r.ID]
				c.log.mu.Unlock()
				if err != nil || r.Outcome != truth || all && r.Outcome != txn.OutcomeCommitted {
					t.Errorf("%+v, %v, and the log has %s", r, err, truth)
					return
				}
				mu.Lock()
				if r.Outcome == txn.OutcomeCommitted {
					committed++
				}
				mu.Unlock()
				select {
				case <-moved:
					after++
				default:
				}
			}
		})
	}
	time.Sleep(50 * time.Millisecond)
	hand(c)
	close(moved)
	join.Wait()
	if committed != c.log.decided || committed < 80 {
		t.Errorf("%d commits were returned, and the log has %d", committed, c.log.decided)
	}
}

// TestStandbysAreNamed: without an owner, the error of a call names each address and its state. A
// standby is about to take over, so even a quick refusal waits for it, and no pause outlasts that.
func TestStandbysAreNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newNodes(t)
		defer c.close()
		c.start("g2:7440")
		client := c.client("g1,g2", WithQuickRefusal(),
			WithPauses(Pauses{First: time.Hour, Most: time.Hour}))
		defer client.Close()
		_, err := client.Begin(t.Context(), txn.BeginRequest{})
		lost, ok := errors.AsType[*ConnectError](err)
		if !ok || lost.Addr != "g1:7440,g2:7440" ||
			lost.Reason != "g1:7440: connection refused; g2:7440: standby, or not ready" {
			t.Fatal(err)
		}
		begun := make(chan error, 1)
		go func() {
			_, err := client.Begin(t.Context(), txn.BeginRequest{})
			begun <- err
		}()
		time.Sleep(5 * time.Second)
		c.own("g2:7440")
		if err := <-begun; err != nil {
			t.Error(err)
		}
	})
}

// TestNoServerAtAnyAddress: a quick refusal does not wait for addresses that all refuse.
func TestNoServerAtAnyAddress(t *testing.T) {
	client, err := Dial(testmain.RefusingAddr(t)+","+testmain.RefusingAddr(t), WithQuickRefusal(),
		WithPatience(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	_, err = client.Begin(t.Context(), txn.BeginRequest{})
	lost, ok := errors.AsType[*ConnectError](err)
	if !ok || strings.Count(lost.Reason, "connection refused") != 2 {
		t.Error(err)
	}
}

// TestNameOfSeveralCoordinators: a name that gRPC resolves may gain and lose addresses. Calls go to
// the owner among them. One that is alone is called whatever its health, as a proxy may have none.
func TestNameOfSeveralCoordinators(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newNodes(t)
		defer c.close()
		c.start("10.0.0.1:7440")
		c.start("10.0.0.2:7440")
		c.own("10.0.0.1:7440")
		c.at["10.0.0.1:7440"].ready(false)
		names := manual.NewBuilderWithScheme("registry")
		resolve := func(addrs ...string) {
			var s resolver.State
			for _, a := range addrs {
				s.Addresses = append(s.Addresses, resolver.Address{Addr: a})
			}
			names.UpdateState(s)
		}
		resolve("10.0.0.1:7440")
		client := c.client("registry:///gavel", WithDialOptions(grpc.WithResolvers(names)))
		defer client.Close()
		begin := func() {
			t.Helper()
			if _, err := transfer(t.Context(), client, 0); err != nil {
				t.Error(err)
			}
		}
		begin()
		resolve("10.0.0.1:7440", "10.0.0.2:7440")
		synctest.Wait()
		c.own("10.0.0.2:7440")
		begin()
		c.kill("10.0.0.1:7440")
		begin()
		resolve("10.0.0.2:7440")
		begin()
	})
}

// executing answers ExecuteTransaction without any SQL.
type executing struct {
	*server.Server
	node *node
}

// ExecuteTransaction implements the service.
func (e executing) ExecuteTransaction(
	context.Context, *gavelv1.ExecuteTransactionRequest,
) (*gavelv1.ExecuteTransactionResponse, error) {
	_, err := e.node.ask(func() (txn.Outcome, error) { return txn.OutcomeCommitted, nil })
	return &gavelv1.ExecuteTransactionResponse{Transaction: wire.EncodeResult(committed())}, err
}

// TestExecuteFollowsTheOwner: with an idempotency key, a whole transaction in one call is repeated
// at the next owner. Without one its outcome is unknown, because the last owner has received it.
func TestExecuteFollowsTheOwner(t *testing.T) {
	for key, want := range map[string]string{"order-1": "committed", "": "unknown"} {
		synctest.Test(t, func(t *testing.T) {
			c := newNodes(t)
			defer c.close()
			c.start("g1:7440").silent = make(chan struct{})
			c.start("g2:7440")
			c.own("g1:7440")
			client := c.client("g1,g2")
			defer client.Close()
			executed := make(chan error, 1)
			go func() {
				_, err := client.Execute(t.Context(), &gavelv1.ExecuteTransactionRequest{
					IdempotencyKey: key})
				executed <- err
			}()
			time.Sleep(time.Second)
			c.own("g2:7440")
			if err := <-executed; told(err) != want {
				t.Errorf("with the key %q: %v", key, err)
			}
		})
	}
}

// deafHealth never says how the server is.
type deafHealth struct {
	grpc_health_v1.UnimplementedHealthServer
}

// Watch implements the service.
func (deafHealth) Watch(
	_ *grpc_health_v1.HealthCheckRequest, s grpc_health_v1.Health_WatchServer,
) error {
	<-s.Context().Done()
	return s.Context().Err()
}

// TestProxyThatHoldsStreamsBack: the health of a single address does not matter.
func TestProxyThatHoldsStreamsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, lis, done := grpc.NewServer(), bufconn.Listen(1<<20), make(chan error, 1)
		gavelv1.RegisterTransactionServiceServer(g,
			&scripted{lines: []line{{result: txn.Result{ID: testID()}}}})
		grpc_health_v1.RegisterHealthServer(g, deafHealth{})
		go func() { done <- g.Serve(lis) }()
		names := manual.NewBuilderWithScheme("registry")
		names.InitialState(resolver.State{Addresses: []resolver.Address{{Addr: "proxy"}}})
		client, err := Dial("registry:///gavel", WithInsecure(), WithSingleCalls(), WithDialOptions(
			grpc.WithResolvers(names), grpc.WithContextDialer(
				func(ctx context.Context, _ string) (net.Conn, error) {
					return lis.DialContext(ctx)
				})))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := client.Begin(t.Context(), txn.BeginRequest{}); err != nil {
			t.Error(err)
		}
		if err := client.Close(); err != nil {
			t.Error(err)
		}
		g.Stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}
