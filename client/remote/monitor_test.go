package remote

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/txn"
)

// balancer leads new connections to its target, and leaves the others where they are.
type balancer struct {
	*nodes
	target atomic.Value
	// dials numbers the connections. Those up to the number dropped lose what the client sends.
	dials, dropped atomic.Int32
	// pausedUntil delays all responses.
	pausedUntil atomic.Value
	// rotation, unless it is 0, leads only one in that many connections to the target, and the
	// others to g1.
	rotation atomic.Int32
}

type balancedConn struct {
	net.Conn
	balancer *balancer
	number   int32
}

func (c balancedConn) Write(p []byte) (int, error) {
	if c.number <= c.balancer.dropped.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func (c balancedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if end, ok := c.balancer.pausedUntil.Load().(time.Time); ok && err == nil {
		time.Sleep(time.Until(end))
	}
	return n, err
}

func (b *balancer) connect(ctx context.Context, _ string) (net.Conn, error) {
	target := b.target.Load().(string)
	if n := b.rotation.Load(); n > 0 && b.dials.Load()%n != 0 {
		target = "g1"
	}
	conn, err := b.dial(ctx, target)
	if err != nil {
		return nil, err
	}
	return balancedConn{conn, b, b.dials.Add(1)}, nil
}

func (b *balancer) drop() { b.dropped.Store(b.dials.Load()) }

// runBalanced runs a test in simulated time, with clients that are connected to the owner g1.
func runBalanced(t *testing.T, test func(*testing.T, *balancer, *Client)) {
	for _, target := range []string{"balancer:7440", "dns:///127.0.0.1:7440"} {
		for _, opts := range [][]Option{nil, {WithSingleCalls()}} {
			synctest.Test(t, func(t *testing.T) {
				b := &balancer{nodes: newNodes(t)}
				defer b.close()
				b.start("g1")
				b.start("g2")
				b.own("g1")
				b.target.Store("g1")
				client, err := Dial(target, append(opts, WithInsecure(),
					WithDialOptions(grpc.WithContextDialer(b.connect)))...)
				if err != nil {
					t.Fatal(err)
				}
				defer client.Close()
				expectTransfer(t, client, time.Minute)
				synctest.Wait()
				test(t, b, client)
			})
		}
	}
}

func expectTransfer(t *testing.T, c *Client, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	if r, err := transfer(ctx, c, 0); err != nil || r.Outcome != txn.OutcomeCommitted {
		t.Errorf("the transfer ended with %s, %v", r.Outcome, err)
	}
}

// TestClientFollowsTheBalancer: a call starts before the balancer has found the new owner.
func TestClientFollowsTheBalancer(t *testing.T) {
	const firstAtNewOwner = 1 << 20 // the number of a connection
	for name, fault := range map[string]func(*balancer){
		"standby": func(b *balancer) { b.at["g1"].ready(false) },
		"killed":  func(b *balancer) { b.kill("g1") },
		"paused":  func(b *balancer) { b.dropped.Store(firstAtNewOwner - 1) },
	} {
		for _, lag := range []time.Duration{0, 2 * time.Second, 9 * time.Second} {
			t.Run(name+"/"+lag.String(), func(t *testing.T) {
				runBalanced(t, func(t *testing.T, b *balancer, c *Client) {
					b.own("g2")
					fault(b)
					var call sync.WaitGroup
					call.Go(func() { expectTransfer(t, c, lag+3*time.Second) })
					time.Sleep(lag)
					b.target.Store("g2")
					b.dials.Store(firstAtNewOwner)
					call.Wait()
				})
			})
		}
	}
}

// TestClientFindsOwnerInRotation: the connection after a successful check always meets a standby.
func TestClientFindsOwnerInRotation(t *testing.T) {
	for _, coordinators := range []int32{2, 3} {
		runBalanced(t, func(t *testing.T, b *balancer, c *Client) {
			b.own("g2")
			b.at["g1"].ready(false)
			b.target.Store("g2")
			b.rotation.Store(coordinators)
			expectTransfer(t, c, 4*time.Second)
		})
	}
}

func TestDroppedConnectionIsReplaced(t *testing.T) {
	runBalanced(t, func(t *testing.T, b *balancer, c *Client) {
		b.drop()
		expectTransfer(t, c, 3*time.Second)
		b.drop()
		_, err := c.Execute(t.Context(), &gavelv1.ExecuteTransactionRequest{})
		if told(err) != "unknown" {
			t.Errorf("a call without an idempotency key ended with %v", err)
		}
	})
}

// TestSlowCoordinatorKeepsItsConnection: Execute without a key would not survive a replacement.
func TestSlowCoordinatorKeepsItsConnection(t *testing.T) {
	for _, pause := range []time.Duration{0, 1200 * time.Millisecond, 6 * time.Second} {
		runBalanced(t, func(t *testing.T, b *balancer, c *Client) {
			silent := make(chan struct{})
			b.log.mu.Lock()
			b.at["g1"].silent = silent
			b.log.mu.Unlock()
			b.pausedUntil.Store(time.Now().Add(pause))
			var call sync.WaitGroup
			call.Go(func() {
				_, err := c.Execute(t.Context(), &gavelv1.ExecuteTransactionRequest{})
				if err != nil {
					t.Errorf("after a pause of %s: %v", pause, err)
				}
			})
			time.Sleep(time.Minute)
			silent <- struct{}{}
			call.Wait()
		})
	}
}
