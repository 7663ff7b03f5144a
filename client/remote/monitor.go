package remote

import (
	"context"
	"time"

	"google.golang.org/grpc"

	gavelv1 "github.com/gavel-tx/gavel/proto/gavel/v1"
	"github.com/gavel-tx/gavel/proto/wire/transport"
)

// overdueAfter is how long a call waits before the client checks its connection.
const overdueAfter = 500 * time.Millisecond

// monitoredConn registers unary calls with a monitor. The dispatcher registers a session's calls.
type monitoredConn struct {
	*grpc.ClientConn
	monitor *transport.Monitor
}

// Invoke implements grpc.ClientConnInterface.
func (c monitoredConn) Invoke(
	ctx context.Context, method string, request, response any, opts ...grpc.CallOption,
) error {
	after := overdueAfter
	if method == gavelv1.TransactionService_KeepAlive_FullMethodName {
		after += keepAliveWait
	}
	defer c.monitor.Watch(after)()
	return c.ClientConn.Invoke(ctx, method, request, response, opts...)
}

// Close stops the monitor and closes the connection.
func (c monitoredConn) Close() error {
	c.monitor.Close()
	return c.ClientConn.Close()
}
