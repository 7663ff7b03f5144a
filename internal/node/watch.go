package node

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"

	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/proto/wire/transport"
)

// Header is the header with which a standby gives its address, when it watches the health of the
// owner of its log.
const Header = "gavel-standby"

// AwaitProcessExit returns true once the process at an address has ended: it was reached, and later
// a connection is refused. One that was never reached proves nothing, nor does one that is silent.
// It returns false when ctx ends.
//
// The first connection after the end may still be accepted, and break: the kernel closes the
// sockets of a killed process one after the other. So each attempt counts, whatever gRPC makes of
// it: its state stays the same from the first failure on.
//
// Meanwhile the process there can show this one, by its own address, as a standby.
func AwaitProcessExit(
	ctx context.Context, addr string, creds credentials.TransportCredentials, ownAddr string,
) bool {
	return awaitExit(ctx, addr, creds, func(ctx context.Context, conn *grpc.ClientConn) {
		announceStandby(ctx, conn, ownAddr)
	})
}

// awaitExit implements [AwaitProcessExit]. It calls announce repeatedly, at most once a second.
func awaitExit(
	ctx context.Context, addr string, creds credentials.TransportCredentials,
	announce func(context.Context, *grpc.ClientConn),
) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var reached, ended atomic.Bool
	dial := func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
		switch {
		case err == nil:
			reached.Store(true)
		case reached.Load() && isRefused(err):
			ended.Store(true)
			cancel()
		}
		return conn, err
	}
	reconnect := grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: 5 * time.Millisecond,
		Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second}, MinConnectTimeout: 5 * time.Second}
	conn, err := grpc.NewClient(transport.Endpoint(addr), append(transport.DialOptions(creds),
		grpc.WithContextDialer(dial), grpc.WithIdleTimeout(0),
		grpc.WithConnectParams(reconnect))...)
	if err != nil {
		return false
	}
	defer conn.Close()
	var announcer sync.WaitGroup
	defer announcer.Wait()
	defer cancel()
	announcer.Go(func() {
		for ctx.Err() == nil {
			// The owner closes old connections. A pause after that could miss its orderly stop.
			next := time.Now().Add(time.Second)
			announce(ctx, conn)
			pause.For(ctx, time.Until(next))
		}
	})
	for {
		state := conn.GetState()
		if state == connectivity.Idle {
			conn.Connect()
		}
		if !conn.WaitForStateChange(ctx, state) {
			return ended.Load()
		}
	}
}

// announceStandby keeps a call to the owner open that gives the address of this standby, until the
// owner stops or cannot be reached. A replica that owns the log counts the call as a vote.
// It returns the owner's last response, or nil.
func announceStandby(
	ctx context.Context, conn *grpc.ClientConn, ownAddr string,
) (last *grpc_health_v1.HealthCheckResponse) {
	ctx, cancel := context.WithCancel(metadata.AppendToOutgoingContext(ctx, Header, ownAddr))
	defer cancel()
	call, err := grpc_health_v1.NewHealthClient(conn).Watch(ctx,
		&grpc_health_v1.HealthCheckRequest{}, grpc.WaitForReady(true))
	for err == nil {
		var health *grpc_health_v1.HealthCheckResponse
		if health, err = call.Recv(); err == nil {
			last = health
		}
		if health.GetStatus() != grpc_health_v1.HealthCheckResponse_SERVING {
			break
		}
	}
	return last
}

// isRefused reports whether a connection was refused. Windows has a separate number for that.
func isRefused(err error) bool {
	const wsaeconnrefused = syscall.Errno(10061)
	return errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, wsaeconnrefused)
}
