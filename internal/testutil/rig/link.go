package rig

import (
	"bytes"
	"context"
	"errors"
	"net"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
)

// Link relays the TCP connections from one part to one address of another part.
type Link struct {
	From, To     Part
	Addr, Target string
	trap         atomic.Pointer[Trap]
	goroutines   sync.WaitGroup

	mu sync.Mutex
	// listener is nil while the link refuses connections.
	listener *net.TCPListener
	sockets  map[*net.TCPConn]struct{}
	isCut    bool
	// err has the failures of the link's goroutines.
	err error
}

// Trap holds back the first data that contains a text. Several links can share a trap.
type Trap struct {
	text       string
	isResponse bool
	// CaughtAt is the link that holds the data.
	CaughtAt atomic.Pointer[Link]
	released <-chan struct{}
	Release  context.CancelFunc
}

// SetTrap replaces the trap of each link. The end of ctx also releases the data.
func SetTrap(ctx context.Context, links []*Link, text string, isResponse bool) *Trap {
	ctx, release := context.WithCancel(ctx)
	t := &Trap{text: text, isResponse: isResponse, released: ctx.Done(), Release: release}
	for _, l := range links {
		l.trap.Store(t)
	}
	return t
}

var loopbackAddr = regexp.MustCompile(`127\.0\.0\.1:[1-9]\d*`)

// Route replaces each loopback address in a text by that of a new link from a part, which may be
// nil. Without Config.Links it returns the text unchanged.
func (r *Rig) Route(from Part, text string) (_ string, err error) {
	if !r.config.Links {
		return text, nil
	}
	text = loopbackAddr.ReplaceAllStringFunc(text, func(target string) string {
		l, openErr := r.OpenLink(from, target)
		if err = errors.Join(err, openErr); openErr != nil {
			return target
		}
		return l.Addr
	})
	return text, err
}

// OpenLink opens a link to a HOST:PORT, until [Rig.Close].
func (r *Rig) OpenLink(from Part, target string) (*Link, error) {
	port, err := r.reservePort()
	if err != nil {
		return nil, err
	}
	l := &Link{From: from, To: r.PartAt(target), Addr: formatAddr(port), Target: target,
		sockets: map[*net.TCPConn]struct{}{}}
	r.OnClose(l.close)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.links = append(r.links, l)
	return l, l.Listen()
}

// SelectLinks returns the links that match.
func (r *Rig) SelectLinks(matches func(*Link) bool) []*Link {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(r.links), func(l *Link) bool { return !matches(l) })
}

// Listen accepts connections again after Refuse.
func (l *Link) Listen() error {
	// Keepalive probes would be signs of life on a link that is cut. Multipath sockets accept no
	// packet filter.
	config := net.ListenConfig{KeepAlive: -1}
	config.SetMultipathTCP(false)
	listener, err := config.Listen(context.Background(), "tcp", l.Addr)
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.listener = listener.(*net.TCPListener)
	l.goroutines.Go(func() { l.accept(listener) })
	return nil
}

func (l *Link) accept(listener net.Listener) {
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
func (l *Link) serve(client *net.TCPConn) {
	defer l.remove(client)
	conn, err := (&net.Dialer{KeepAlive: -1}).Dial("tcp", l.Target)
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
func (l *Link) add(socket *net.TCPConn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sockets[socket] = struct{}{}
	if l.isCut {
		l.err = errors.Join(l.err, dropPackets(socket, true))
	}
	return l.listener != nil
}

func (l *Link) remove(socket *net.TCPConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.sockets, socket)
	_ = socket.Close()
}

// forward relies on loopback to deliver a short write in one piece. A trap therefore holds a whole
// batch of statements, as if the sender had failed just before the write.
func (l *Link) forward(from, to net.Conn, isResponse bool) {
	buffer := make([]byte, 32<<10)
	for {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		if t := l.trap.Load(); t != nil && t.isResponse == isResponse &&
			bytes.Contains(buffer[:n], []byte(t.text)) && t.CaughtAt.CompareAndSwap(nil, l) {
			<-t.released
		}
		if _, err := to.Write(buffer[:n]); err != nil {
			return
		}
	}
}

// SetCut sets whether all packets are lost, including attempts to connect.
func (l *Link) SetCut(isCut bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isCut = isCut
	err := dropPackets(l.listener, isCut)
	for socket := range l.sockets {
		err = errors.Join(err, dropPackets(socket, isCut))
	}
	return err
}

// Refuse rejects new connections until the next Listen, like the port of a dead process.
func (l *Link) Refuse() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.listener != nil {
		_ = l.listener.Close()
		l.listener = nil
	}
}

// Disconnect closes all connections. Data in a trap is lost.
func (l *Link) Disconnect() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for socket := range l.sockets {
		_ = socket.Close()
	}
	clear(l.sockets)
}

// close waits for the link's goroutines. All traps must be released.
func (l *Link) close(context.Context) error {
	l.Refuse()
	l.Disconnect()
	l.goroutines.Wait()
	return l.err
}
