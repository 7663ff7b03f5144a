package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"

	"github.com/gavel-tx/gavel/internal/base/dbserver"
)

// link relays the TCP connections from one part of a deployment to one address of another part.
type link struct {
	from, to     *part
	addr, target string
	trap         atomic.Pointer[trap]
	goroutines   sync.WaitGroup

	mu sync.Mutex
	// listener is nil while the link refuses connections.
	listener *net.TCPListener
	sockets  map[*net.TCPConn]struct{}
	isCut    bool
	// err has the failures of the link's goroutines.
	err error
}

// trap holds back the first data that contains a text. Several links can share a trap.
type trap struct {
	text       string
	isResponse bool
	// caughtAt is the link that holds the data.
	caughtAt atomic.Pointer[link]
	released <-chan struct{}
	release  context.CancelFunc
}

// setTrap replaces the trap of each link. The end of ctx also releases the data.
func setTrap(ctx context.Context, links []*link, text string, isResponse bool) *trap {
	ctx, release := context.WithCancel(ctx)
	t := &trap{text: text, isResponse: isResponse, released: ctx.Done(), release: release}
	for _, l := range links {
		l.trap.Store(t)
	}
	return t
}

// reserveAddr returns an address that stays free for about a minute without a listener.
func reserveAddr() (string, error) {
	port, err := dbserver.FreePort()
	return formatAddr(port), err
}

func formatAddr(port int) string { return fmt.Sprint("127.0.0.1:", port) }

func openLink(from, to *part, target string) (*link, error) {
	addr, err := reserveAddr()
	if err != nil {
		return nil, err
	}
	l := &link{from: from, to: to, addr: addr, target: target,
		sockets: map[*net.TCPConn]struct{}{}}
	return l, l.listen()
}

func (l *link) listen() error {
	// Keepalive probes would be signs of life on a link that is cut. Multipath sockets accept no
	// packet filter.
	config := net.ListenConfig{KeepAlive: -1}
	config.SetMultipathTCP(false)
	listener, err := config.Listen(context.Background(), "tcp", l.addr)
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.listener = listener.(*net.TCPListener)
	l.goroutines.Go(func() { l.accept(listener) })
	return nil
}

func (l *link) accept(listener net.Listener) {
	conn, err := listener.Accept()
	for ; err == nil; conn, err = listener.Accept() {
		client := conn.(*net.TCPConn)
		l.goroutines.Go(func() { l.serve(client) })
	}
	if !errors.Is(err, net.ErrClosed) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.err = errors.Join(l.err, err)
	}
}

// serve passes a failure of either side on by closing the other side.
func (l *link) serve(client *net.TCPConn) {
	defer l.remove(client)
	conn, err := (&net.Dialer{KeepAlive: -1}).Dial("tcp", l.target)
	if err != nil {
		return
	}
	server := conn.(*net.TCPConn)
	defer l.remove(server)
	if l.add(client) && l.add(server) {
		l.goroutines.Go(func() { l.forward(client, server, false); l.remove(server) })
		l.forward(server, client, true)
	}
}

// add reports whether the link still accepts connections.
func (l *link) add(socket *net.TCPConn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sockets[socket] = struct{}{}
	if l.isCut {
		l.err = errors.Join(l.err, dropPackets(socket, true))
	}
	return l.listener != nil
}

func (l *link) remove(socket *net.TCPConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.sockets, socket)
	_ = socket.Close()
}

// forward relies on loopback to deliver a short write in one piece. A trap therefore holds a whole
// batch of statements, as if the sender had failed just before the write.
func (l *link) forward(from, to net.Conn, isResponse bool) {
	buffer := make([]byte, 32<<10)
	for {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		if t := l.trap.Load(); t != nil && t.isResponse == isResponse &&
			bytes.Contains(buffer[:n], []byte(t.text)) && t.caughtAt.CompareAndSwap(nil, l) {
			<-t.released
		}
		if _, err := to.Write(buffer[:n]); err != nil {
			return
		}
	}
}

// setCut sets whether all packets are lost, including attempts to connect.
func (l *link) setCut(isCut bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isCut = isCut
	err := dropPackets(l.listener, isCut)
	for socket := range l.sockets {
		err = errors.Join(err, dropPackets(socket, isCut))
	}
	return err
}

// refuse rejects new connections until the next listen, like the port of a dead process.
func (l *link) refuse() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.listener != nil {
		_ = l.listener.Close()
		l.listener = nil
	}
}

// disconnect closes all connections. Data in a trap is lost.
func (l *link) disconnect() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for socket := range l.sockets {
		_ = socket.Close()
	}
	clear(l.sockets)
}

// close waits for the link's goroutines. All traps must be released.
func (l *link) close(context.Context) error {
	l.refuse()
	l.disconnect()
	l.goroutines.Wait()
	return l.err
}
