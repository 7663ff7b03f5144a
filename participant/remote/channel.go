package remote

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
)

// channel is a gRPC connection that can be replaced. gRPC itself keeps a dead connection until its
// keepalive fails, and waits for its backoff before it reconnects.
type channel struct {
	dial    func() (*grpc.ClientConn, error)
	current atomic.Pointer[grpc.ClientConn]

	mu sync.Mutex
	// retired is the previous connection, or nil. It may only be slow, so its calls may finish.
	retired  *grpc.ClientConn
	isClosed bool
}

// withQuickReconnect shortens gRPC's backoff. Calls fail during the backoff, so it prolongs the
// outage of a participant that is back. Only coordinators dial, so the attempts are few.
func withQuickReconnect() grpc.DialOption {
	return grpc.WithConnectParams(grpc.ConnectParams{MinConnectTimeout: 5 * time.Second,
		Backoff: backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2,
			MaxDelay: 250 * time.Millisecond}})
}

// Invoke implements grpc.ClientConnInterface.
func (c *channel) Invoke(
	ctx context.Context, method string, request, response any, opts ...grpc.CallOption,
) error {
	return c.current.Load().Invoke(ctx, method, request, response, opts...)
}

// NewStream implements grpc.ClientConnInterface.
func (c *channel) NewStream(
	ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	return c.current.Load().NewStream(ctx, desc, method, opts...)
}

// replace takes ownership of fresh, and uses it unless old was already replaced.
func (c *channel) replace(old, fresh *grpc.ClientConn) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isClosed || !c.current.CompareAndSwap(old, fresh) {
		return fresh.Close()
	}
	return c.retireLocked(old)
}

func (c *channel) retireLocked(conn *grpc.ClientConn) (err error) {
	if c.retired != nil {
		err = c.retired.Close()
	}
	c.retired = conn
	return err
}

func (c *channel) close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isClosed = true
	return errors.Join(c.retireLocked(nil), c.current.Load().Close())
}

// responseTimeout is how long a connection may take for a call that needs no database.
const responseTimeout = 500 * time.Millisecond

// isResponsive reports whether the peer responds on conn. A refusal is a response too.
func isResponsive(ctx context.Context, conn *grpc.ClientConn) bool {
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	_, err := grpc_health_v1.NewHealthClient(conn).Check(ctx, &grpc_health_v1.HealthCheckRequest{})
	return status.Code(err) != codes.DeadlineExceeded && status.Code(err) != codes.Unavailable
}
