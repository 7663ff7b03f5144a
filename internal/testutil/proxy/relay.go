package proxy

import (
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
)

// Direction is a way through a relay.
type Direction uint8

const (
	// ToTarget is the way of requests.
	ToTarget Direction = iota
	// ToClient is the way of replies.
	ToClient
)

// Relay carries TCP connections from an address of its own to a target. Its methods may be called
// concurrently.
type Relay struct {
	listener net.Listener
	serve    func(*link)
	gates    [2]gate
	// quit ends when the relay is closed; whoever waits for something waits for this too.
	quit context.Context
	stop context.CancelFunc
	wg   sync.WaitGroup

	mu struct {
		sync.Mutex
		target string
		links  map[*link]struct{}
	}
}

// link is one connection of a client with its connection to the target.
type link struct {
	client, server *net.TCPConn
	// isDropped is set by Drop.
	isDropped atomic.Bool
}

// cut ends both connections at once, by a reset: what is still buffered reaches nobody.
func (l *link) cut() {
	for _, c := range []*net.TCPConn{l.client, l.server} {
		_ = c.SetLinger(0)
		_ = c.Close()
	}
}

// Listen makes a relay to a target, on a free port of 127.0.0.1.
func Listen(target string) (*Relay, error) {
	r, err := listen(target)
	if err != nil {
		return nil, err
	}
	r.start(r.copyBoth)
	return r, nil
}

func listen(target string) (*Relay, error) {
	listener, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("proxy: listen: %w", err)
	}
	r := &Relay{listener: listener}
	r.quit, r.stop = context.WithCancel(context.Background())
	r.mu.target, r.mu.links = target, map[*link]struct{}{}
	return r, nil
}

func (r *Relay) start(serve func(*link)) {
	r.serve = serve
	r.wg.Go(r.accept)
}

// Addr is where clients connect, as host:port.
func (r *Relay) Addr() string { return r.listener.Addr().String() }

// SetTarget leads later connections elsewhere, and cuts those that exist, as the change of an
// address does after a failover.
func (r *Relay) SetTarget(target string) {
	r.Redirect(target)
	r.Cut()
}

// Redirect leads later connections elsewhere and keeps the existing ones, as a load balancer does.
func (r *Relay) Redirect(target string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.target = target
}

// Drop discards all further data of the existing connections, as a firewall that has forgotten
// them does. Later connections work. It applies to a relay from [Listen].
func (r *Relay) Drop() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for l := range r.mu.links {
		l.isDropped.Store(true)
	}
}

// Cut ends every connection by a reset. Later ones are taken.
func (r *Relay) Cut() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for l := range r.mu.links {
		l.cut()
	}
}

// Silence stops one direction: what is sent that way, also over later connections, waits until
// Resume. Nobody is told, as in a network that drops packets.
func (r *Relay) Silence(d Direction) { r.gates[d].close() }

// Resume lets a direction go on.
func (r *Relay) Resume(d Direction) { r.gates[d].open() }

// Close ends the listener and all connections.
func (r *Relay) Close() error {
	err := r.listener.Close()
	r.stop()
	r.Cut()
	r.wg.Wait()
	return err
}

func (r *Relay) accept() {
	for {
		client, err := r.listener.Accept()
		if err != nil {
			return
		}
		r.wg.Go(func() { r.connect(client.(*net.TCPConn)) })
	}
}

// connect dials the target. A target that does not answer ends the client's connection, as if the
// client had dialled it.
func (r *Relay) connect(client *net.TCPConn) {
	r.mu.Lock()
	target := r.mu.target
	r.mu.Unlock()
	var d net.Dialer
	server, err := d.DialContext(r.quit, "tcp4", target)
	if err != nil {
		_ = client.Close()
		return
	}
	l := &link{client: client, server: server.(*net.TCPConn)}
	if r.registerLink(l, target) {
		r.serve(l)
	}
	l.cut()
	r.mu.Lock()
	delete(r.mu.links, l)
	r.mu.Unlock()
}

// registerLink makes a link known, so it can be cut. One that was dialled before the target
// changed is no longer wanted; one that comes after Close would never be cut.
func (r *Relay) registerLink(l *link, target string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.quit.Err() != nil || r.mu.target != target {
		return false
	}
	r.mu.links[l] = struct{}{}
	return true
}

// pumpBoth runs the two directions of a link to their ends.
func pumpBoth(l *link, requests, replies func() error) {
	var wg sync.WaitGroup
	run := func(pump func() error, to *net.TCPConn) {
		if pump() != nil {
			// What was under way in the other direction is lost as well.
			l.cut()
			return
		}
		_ = to.CloseWrite()
	}
	wg.Go(func() { run(requests, l.server) })
	wg.Go(func() { run(replies, l.client) })
	wg.Wait()
}

func (r *Relay) copyBoth(l *link) {
	pumpBoth(l,
		func() error { return r.copy(l, l.client, l.server, ToTarget) },
		func() error { return r.copy(l, l.server, l.client, ToClient) })
}

// chunkSize is what a relay takes at once, in bytes.
const chunkSize = 32 << 10

func (r *Relay) copy(l *link, from, to net.Conn, d Direction) error {
	buf := make([]byte, chunkSize)
	for {
		n, err := from.Read(buf)
		if n > 0 && !l.isDropped.Load() {
			if err := r.gates[d].awaitOpen(r.quit); err != nil {
				return err
			}
			if _, err := to.Write(buf[:n]); err != nil {
				return err
			}
		}
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// gate lets by, or makes wait. The zero gate is open.
type gate struct {
	mu   sync.Mutex
	wait chan struct{}
}

func (g *gate) close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.wait == nil {
		g.wait = make(chan struct{})
	}
}

func (g *gate) open() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.wait != nil {
		close(g.wait)
		g.wait = nil
	}
}

// awaitOpen returns once the gate is open, or an error when ctx ends.
func (g *gate) awaitOpen(ctx context.Context) error {
	for {
		g.mu.Lock()
		wait := g.wait
		g.mu.Unlock()
		if wait == nil {
			return nil
		}
		select {
		case <-wait:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
