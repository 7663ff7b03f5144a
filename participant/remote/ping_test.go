package remote

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/gavel-tx/gavel/txn"
)

// droppingConn discards its writes once the connection with its number is dead.
type droppingConn struct {
	net.Conn

	number int32
	dead   *atomic.Int32
}

func (c droppingConn) Write(p []byte) (int, error) {
	if c.dead.Load() == c.number {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// The server implements no method, like a participant that is older than ConfirmEpoch.
func TestPingReplacesOnlyADeadConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		listener, server := bufconn.Listen(1<<16), grpc.NewServer()
		go func() { _ = server.Serve(listener) }() // Stop ends it.
		defer server.Stop()
		var dials, dead atomic.Int32
		c, err := Dial("passthrough:///sidecar", WithInsecure(), WithDialOptions(
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
				conn, err := listener.DialContext(ctx)
				return droppingConn{conn, dials.Add(1), &dead}, err
			})))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		// This is less than gRPC's keepalive needs.
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		for _, number := range []int32{0, 0, 1, 1, 2} {
			dead.Store(number)
			if err := c.Ping(ctx, txn.Fence{}); err != nil || dials.Load() != number+1 {
				t.Fatalf("%d dead connections: %d dials, %v", number, dials.Load(), err)
			}
			if _, err := c.service.Describe(ctx, nil); status.Code(err) != codes.Unimplemented {
				t.Fatalf("the call after the ping did not reach the server: %v", err)
			}
		}
	})
}
