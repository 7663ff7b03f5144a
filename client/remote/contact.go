package remote

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/gavel-tx/gavel/proto/wire/transport"
)

// ConnectError reports that a Client has never had a connection to its coordinator, so nothing was
// sent. It wraps [ErrUnreachable].
type ConnectError struct {
	// Addr is the address that was dialled, and Reason why there was no connection.
	Addr, Reason string
	// Fix says what to change if client and server do not agree about TLS.
	Fix string
	// Err is the gRPC status of the call.
	Err error
}

// Error implements error.
func (e *ConnectError) Error() string {
	text := "no connection to " + e.Addr + ": " + e.Reason
	if e.Fix != "" {
		text += ": " + e.Fix
	}
	return text
}

// Unwrap returns ErrUnreachable and the status.
func (e *ConnectError) Unwrap() []error { return []error{ErrUnreachable, e.Err} }

// contactTracker remembers whether the coordinator was ever reached.
type contactTracker struct {
	target    string
	creds     credentials.TransportCredentials
	connected atomic.Bool
	// failFast ends a call at the first connection failure, unless a standby is about to take over.
	failFast bool
	// warnOnce logs only the first connection failure.
	warnOnce sync.Once
}

// dialOptions returns interceptors that set connected once any call has reached a server.
func (c *contactTracker) dialOptions() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithChainUnaryInterceptor(func(
			ctx context.Context, method string, r, answer any, conn *grpc.ClientConn,
			call grpc.UnaryInvoker, opts ...grpc.CallOption,
		) error {
			if c.connected.Load() {
				return call(ctx, method, r, answer, conn, opts...)
			}
			var server peer.Peer
			err := call(ctx, method, r, answer, conn, slices.Concat(opts,
				[]grpc.CallOption{grpc.Peer(&server)})...)
			if server.Addr != nil {
				c.connected.Store(true)
			}
			return err
		}),
		grpc.WithChainStreamInterceptor(func(
			ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string,
			open grpc.Streamer, opts ...grpc.CallOption,
		) (grpc.ClientStream, error) {
			stream, err := open(ctx, desc, conn, method, opts...)
			if err == nil {
				c.connected.Store(true)
			}
			return stream, err
		}),
	}
}

// failFastOrWarn handles a coordinator that has never been reached. With failFast it returns the
// error. By default it logs a warning and returns nil, because an application may start before its
// coordinator.
func (c *contactTracker) failFastOrWarn(rpcErr error) error {
	e := c.connectError(rpcErr)
	switch {
	case e == nil:
		return nil
	case c.failFast && !transport.Standby(c.creds):
		return e
	}
	c.warnOnce.Do(func() {
		slog.Default().Warn("gavel: cannot connect to the coordinator; trying again",
			"address", e.Addr, "reason", e.Reason, "fix", e.Fix)
	})
	return nil
}

// connectError returns a ConnectError if the coordinator has never been reached, or else nil.
func (c *contactTracker) connectError(rpcErr error) *ConnectError {
	if c.connected.Load() || status.Code(rpcErr) != codes.Unavailable {
		return nil
	}
	e := &ConnectError{Addr: c.target, Err: rpcErr,
		Reason: transport.Reason(status.Convert(rpcErr).Message())}
	// With several addresses, each may end with the same advice.
	advice := transport.Advice(c.creds)
	if advice != "" && strings.Contains(e.Reason, ": "+advice) {
		e.Reason, e.Fix = strings.ReplaceAll(e.Reason, ": "+advice, ""), advice
	}
	return e
}
