package replica

import (
	"context"
	"fmt"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"github.com/gavel-tx/gavel/internal/coordinator/rpctable"
	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txn"
)

// maxResponseSize matches the limit that remote.Dial sets, in bytes.
const maxResponseSize = 16 << 20

// router carries the calls of this replica to the owner of the log, as a remote.Route. It only
// chooses where a call is made: the log decides which coordinator may answer. Calls may be
// concurrent with each other and with one change of the destination.
type router struct {
	creds   credentials.TransportCredentials
	current atomic.Pointer[destination]
}

// destination has local, conn or err, and never changes. With both conn and err, calls are held
// back: they get err, and are retried.
type destination struct {
	// local is the API of this replica's coordinator. A gRPC server cannot change its services, but
	// each takeover creates a new coordinator.
	local rpctable.Table
	// conn leads to the owner at address.
	conn    *grpc.ClientConn
	address string
	// err is the status of all calls.
	err error
	// replaced is closed when the router has another destination.
	replaced chan struct{}
}

func newRouter(creds credentials.TransportCredentials) *router {
	r := &router{creds: creds}
	r.current.Store(&destination{err: noOwnerError(), replaced: make(chan struct{})})
	return r
}

func noOwnerError() error {
	return wire.Status(txn.Refusef(txn.ReasonStandby, "", "no replica is known to own the log"))
}

// replace sets the destination and closes the old connection, so pending calls are retried even if
// the old owner hangs.
func (r *router) replace(d destination) {
	d.replaced = make(chan struct{})
	old := r.current.Swap(&d)
	if old.conn != nil && old.conn != d.conn {
		_ = old.conn.Close() // It fails only if it was closed before.
	}
	close(old.replaced)
}

// errClaiming holds calls back while this replica takes the log from an owner that works.
var errClaiming = wire.Status(txn.Refusef(txn.ReasonStandby, "",
	"this replica is taking the log from an owner that lacks one of its resources"))

// connectTo returns the connection to the owner, or nil. The address is empty while a gavel command
// holds the log. Calls to a new address are held back until startForwarding.
func (r *router) connectTo(address string) *grpc.ClientConn {
	if address == "" {
		r.replace(destination{err: noOwnerError()})
		return nil
	}
	if old := r.current.Load(); old.address == address {
		// The same owner is seen again, or a new process has its address.
		old.conn.ResetConnectBackoff()
		r.replace(*old)
		return old.conn
	}
	conn, err := grpc.NewClient(transport.Endpoint(address), append(transport.DialOptions(r.creds),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxResponseSize)))...)
	if err != nil {
		r.replace(destination{err: status.Error(codes.Unavailable,
			describeUnreachable(address, err.Error()))})
		return nil
	}
	r.replace(destination{conn: conn, address: address, err: heldError(address, "no answer yet")})
	return conn
}

func heldError(address, reason string) error {
	return wire.Status(txn.Refusef(txn.ReasonStandby, "", "%s",
		describeUnreachable(address, reason)))
}

// startForwarding lets calls use the connection of connectTo.
func (r *router) startForwarding() { r.explainHold(nil) }

// explainHold replaces the error of calls that are held back. It has no effect on forwarded calls.
func (r *router) explainHold(err error) {
	if d := r.current.Load(); d.err != nil {
		r.replace(destination{conn: d.conn, address: d.address, err: err})
	}
}

// Invoke implements remote.Route.
func (r *router) Invoke(
	ctx context.Context, method string, request, reply any, opts ...grpc.CallOption,
) error {
	switch d := r.current.Load(); {
	case d.local != nil:
		return callInProcess(ctx, d.local, method, request, reply)
	case d.err == nil:
		return d.explainError(d.conn.Invoke(ctx, method, request, reply, opts...))
	default:
		return d.err
	}
}

// NewStream implements remote.Route.
func (r *router) NewStream(
	ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	switch d := r.current.Load(); {
	case d.local != nil:
		// The client retries the stream's calls as unary calls.
		return nil, wire.Status(txn.Refusef(txn.ReasonStandby, "", "the log has a new owner"))
	case d.err == nil:
		stream, err := d.conn.NewStream(ctx, desc, method, opts...)
		return stream, d.explainError(err)
	default:
		return nil, d.err
	}
}

// IsInProcess implements remote.Route.
func (r *router) IsInProcess() bool { return r.current.Load().local != nil }

// Changed implements remote.Route.
func (r *router) Changed() <-chan struct{} { return r.current.Load().replaced }

// serveStream answers a call of another process. A call is never forwarded twice.
func (r *router) serveStream(_ any, stream grpc.ServerStream) error {
	switch d := r.current.Load(); {
	case d.local != nil:
		return servePeerCall(d.local, stream)
	case d.conn != nil:
		return wire.Status(txn.Refusef(txn.ReasonStandby, "", "this replica does not own the log; "+
			"the owner is %s", d.address))
	default:
		return d.err
	}
}

// explainError says what to change if there is no connection. The effect of the call stays unknown.
func (d *destination) explainError(err error) error {
	if status.Code(err) != codes.Unavailable || wire.ReasonOf(err) != "" ||
		d.conn.GetState() != connectivity.TransientFailure {
		return err
	}
	return status.Error(codes.Unavailable,
		describeUnreachable(d.address, transport.Reason(status.Convert(err).Message())))
}

func describeUnreachable(address, reason string) string {
	return fmt.Sprintf("the owner of the log has advertised %s: %s; open this port between the "+
		"replicas, or set Advertise to an address that the others can reach", address, reason)
}
