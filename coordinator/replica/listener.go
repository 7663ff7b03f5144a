package replica

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/gavel-tx/gavel/internal/base/pause"
)

const (
	// forwardMethod carries one connection. It receives a connHeader, and accepts it with an empty
	// message. Both sides then send bytes, and end with an empty message.
	forwardMethod = "/gavel.replica.Peer/Forward"
	// forwardTimeout is how long the owner may take to accept a connection.
	forwardTimeout = 2 * time.Second
	// standbyConnLifetime limits a connection that could not be forwarded. The client's next
	// connection may reach the owner.
	standbyConnLifetime = 5 * time.Second
	// writeTimeout closes the connection of a client that does not read.
	writeTimeout = 30 * time.Second
)

// connHeader describes a forwarded connection.
type connHeader struct {
	Listener string         `json:"listener"`
	Local    netip.AddrPort `json:"local"`
	Remote   netip.AddrPort `json:"remote"`
}

// sharedListener is an address of the console. Every replica forwards its connections to the owner:
//
//	browser ── TCP ──▶ any replica ── forwardMethod ──▶ the owner: Accept, TLS, access rules
//
// The bytes and the client's address are forwarded unchanged, so the owner authenticates the client
// as a server does. If the owner does not accept a connection, this replica serves it as a standby.
// All connections are closed when the owner changes.
type sharedListener struct {
	net.Listener
	name     string
	router   *router
	logger   *slog.Logger
	accepted chan net.Conn
	// warnedOf is the last destination that has caused a warning.
	warnedOf atomic.Pointer[destination]

	// ctx is cancelled by Close.
	ctx    context.Context
	cancel context.CancelFunc
	tasks  sync.WaitGroup
}

// shareListener implements node.Replica.Share.
func (m *member) shareListener(name string, inner net.Listener) net.Listener {
	l := &sharedListener{Listener: inner, name: name, router: m.router, logger: m.logger,
		accepted: make(chan net.Conn)}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	m.listeners[name] = l
	l.tasks.Go(l.acceptClients)
	return l
}

// Accept implements net.Listener.
func (l *sharedListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.accepted:
		return conn, nil
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener. It also closes the connections.
func (l *sharedListener) Close() error {
	l.cancel()
	defer l.tasks.Wait()
	return l.Listener.Close()
}

func (l *sharedListener) acceptClients() {
	for {
		switch conn, err := l.Listener.Accept(); {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			l.logger.Warn("the console cannot accept a connection", "err", err)
			pause.For(l.ctx, slowPoll)
		default:
			l.tasks.Go(func() { l.routeClient(conn) })
		}
	}
}

// routeClient returns when the connection is closed.
func (l *sharedListener) routeClient(conn net.Conn) {
	d := l.router.current.Load()
	ctx, closeConn := l.closeOnChange(conn, d)
	defer closeConn()
	header := connHeader{Listener: l.name, Local: conn.LocalAddr().(*net.TCPAddr).AddrPort(),
		Remote: conn.RemoteAddr().(*net.TCPAddr).AddrPort()}
	if d.conn != nil {
		err := forwardConn(ctx, d.conn, conn, header)
		if err == nil || ctx.Err() != nil {
			return
		}
		if l.warnedOf.Swap(d) != d {
			l.logger.Warn("cannot forward a connection of the console to the owner of the log",
				"owner", d.address, "err", err)
		}
		defer time.AfterFunc(standbyConnLifetime, closeConn).Stop()
	}
	l.deliver(ctx, &clientConn{Conn: conn, header: header, close: closeConn})
	<-ctx.Done()
}

// closeOnChange closes conn and cancels ctx when d is replaced, when the listener is closed, or
// when closeConn is called. closeConn waits for that, and may be called again.
func (l *sharedListener) closeOnChange(
	conn net.Conn, d *destination,
) (ctx context.Context, closeConn func()) {
	ctx, cancel := context.WithCancel(l.ctx)
	return ctx, startTask(ctx, func(ctx context.Context) {
		defer cancel()
		defer conn.Close()
		select {
		case <-ctx.Done():
		case <-d.replaced:
		}
	})
}

func (l *sharedListener) deliver(ctx context.Context, conn net.Conn) {
	select {
	case l.accepted <- conn:
	case <-ctx.Done():
	}
}

// forwardConn returns an error only if it has not used conn.
func forwardConn(ctx context.Context, owner *grpc.ClientConn, conn net.Conn, h connHeader) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	timeout := time.AfterFunc(forwardTimeout, cancel)
	stream, err := owner.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true},
		forwardMethod)
	if err == nil {
		err = sendJSON(stream, h)
	}
	if err == nil {
		err = stream.RecvMsg(&emptypb.Empty{})
	}
	if !timeout.Stop() {
		return context.DeadlineExceeded
	}
	if err == nil {
		copyBothWays(conn, stream)
	}
	return err
}

// serveForward implements forwardMethod.
func (m *member) serveForward(_ any, stream grpc.ServerStream) error {
	var header connHeader
	if err := receiveJSON(stream, &header); err != nil {
		return err
	}
	l, d := m.listeners[header.Listener], m.router.current.Load()
	switch {
	case d.local == nil:
		return noOwnerError()
	case l == nil:
		return status.Errorf(codes.FailedPrecondition, "the owner does not serve %.100s; give all "+
			"replicas the same Console", header.Listener)
	}
	if err := stream.SendMsg(&emptypb.Empty{}); err != nil {
		return err
	}
	served, forwarded := net.Pipe()
	ctx, closeConn := l.closeOnChange(served, d)
	defer closeConn()
	l.deliver(ctx, &clientConn{Conn: served, header: header, close: closeConn})
	copyBothWays(forwarded, stream)
	return nil
}

// messageStream is either end of a gRPC stream.
type messageStream interface {
	SendMsg(any) error
	RecvMsg(any) error
}

// copyBothWays returns when conn is closed and the other side has finished. The client sees any
// error as a closed connection.
func copyBothWays(conn net.Conn, stream messageStream) {
	var receiving sync.WaitGroup
	defer receiving.Wait()
	receiving.Go(func() {
		defer conn.Close()
		// Receiving continues after a failed write, or flow control could block the other side.
		var data wrapperspb.BytesValue
		for stream.RecvMsg(&data) == nil && len(data.Value) > 0 {
			_ = conn.SetWriteDeadline(time.Now().Add(writeTimeout)) // Write then fails too.
			if _, err := conn.Write(data.Value); err != nil {
				conn.Close()
			}
		}
	})
	buffer := make([]byte, 16<<10)
	for {
		n, err := conn.Read(buffer)
		if n > 0 && stream.SendMsg(wrapperspb.Bytes(buffer[:n])) != nil {
			return
		}
		if err != nil {
			_ = stream.SendMsg(wrapperspb.Bytes(nil)) // A failed stream has ended already.
			return
		}
	}
}

// clientConn has the addresses of the client's original connection. Access rules depend on them.
type clientConn struct {
	net.Conn
	header connHeader
	close  func()
}

func (c *clientConn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.header.Local) }
func (c *clientConn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.header.Remote) }

func (c *clientConn) Close() error {
	c.close()
	return nil
}
