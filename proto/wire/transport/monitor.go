package transport

import (
	"context"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

const (
	// checkInterval is the time between checks, and the limit of step 1.
	checkInterval = 500 * time.Millisecond
	// checkTimeout limits each of steps 2 and 3.
	checkTimeout = time.Second
	// recheckPause is the pause between the requests of step 3.
	recheckPause = 100 * time.Millisecond
)

// Monitor replaces a client's connections if they no longer lead to the owner of the log. A load
// balancer leaves old connections at the former owner, and a firewall drops them without notice.
// While a call is overdue, the Monitor asks the health service:
//
//  1. Over the client's connection. If that works, the call is merely slow.
//  2. Over a new connection. If no coordinator serves there, a replacement would not help.
//  3. Over the client's connection again, because the coordinator may just have recovered.
//
// If step 3 fails, the Monitor closes the connections. Their calls end as after a reset, with an
// unknown effect. The methods may be called concurrently, and do nothing on a nil Monitor.
type Monitor struct {
	conn    *grpc.ClientConn
	creds   *explaining
	targets []string
	request *grpc_health_v1.HealthCheckRequest
	options []grpc.DialOption

	overdue atomic.Int32
	wake    chan struct{}
	stop    context.CancelFunc
	wg      sync.WaitGroup
}

// NewMonitor monitors conn, which was created with creds from [Client] and with [Follow] for
// targets and service. opts are additional options for the Monitor's own connections. It returns
// nil for a target with a custom resolver, which may not support a second connection.
func NewMonitor(
	conn *grpc.ClientConn, creds credentials.TransportCredentials, targets []string,
	service string, opts ...grpc.DialOption,
) *Monitor {
	e, ok := creds.(*explaining)
	if first := Endpoint(targets[0]); !ok || !fixed(first) && !strings.HasPrefix(first, "dns:") {
		return nil
	}
	ctx, stop := context.WithCancel(context.Background())
	m := &Monitor{conn: conn, creds: e, targets: targets, options: opts, stop: stop,
		request: &grpc_health_v1.HealthCheckRequest{Service: service}, wake: make(chan struct{}, 1)}
	m.wg.Go(func() { m.run(ctx) })
	return m
}

// Close stops the Monitor and waits for it. It does not close the client's connection.
func (m *Monitor) Close() {
	if m != nil {
		m.stop()
		m.wg.Wait()
	}
}

// Watch registers a call that is overdue after a delay. Call done once, when the call has ended.
func (m *Monitor) Watch(delay time.Duration) (done func()) {
	if m == nil {
		return func() {}
	}
	timer := time.AfterFunc(delay, func() {
		m.overdue.Add(1)
		select {
		case m.wake <- struct{}{}:
		default:
		}
	})
	return func() {
		if !timer.Stop() {
			m.overdue.Add(-1)
		}
	}
}

func (m *Monitor) run(ctx context.Context) {
	for wasDown := false; ctx.Err() == nil; {
		if m.overdue.Load() > 0 {
			next := time.Now().Add(checkInterval)
			wasDown = m.check(ctx, wasDown)
			sleep(ctx, time.Until(next))
			continue
		}
		select {
		case <-m.wake:
		case <-ctx.Done():
		}
	}
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

// check runs the steps, and reports whether the owner is unreachable. When the owner is reachable
// again, check ends the backoff of the waiting calls.
func (m *Monitor) check(ctx context.Context, wasDown bool) (isDown bool) {
	reads := m.creds.news.conns.reads.Load()
	if m.isUsable(ctx, checkInterval, reads) {
		if wasDown {
			m.creds.news.heard(true)
		}
		return false
	}
	if !m.canReachOwner(ctx) {
		return true
	}
	suspects := m.creds.news.conns.list()
	m.conn.ResetConnectBackoff()
	for end := time.Now().Add(checkTimeout); !m.isUsable(ctx, checkTimeout, reads); {
		if !time.Now().Before(end) {
			m.replaceConns(ctx, suspects)
			break
		}
		sleep(ctx, recheckPause)
	}
	m.creds.news.heard(true)
	return false
}

// replaceConns closes connections, and also their replacements while those lead to a standby. A
// balancer that uses the coordinators in turn has just given the owner's turn to step 2.
func (m *Monitor) replaceConns(ctx context.Context, conns []*trackedConn) {
	for range MaxCoordinators {
		for _, conn := range conns {
			_ = conn.Close() // Its reader gets the error, and ends all calls.
		}
		if sleep(ctx, recheckPause); !m.isAtStandby(ctx) {
			return
		}
		conns = m.creds.news.conns.list()
	}
}

func (m *Monitor) isAtStandby(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, checkInterval)
	defer cancel()
	r, err := grpc_health_v1.NewHealthClient(m.conn).Check(ctx, m.request)
	return err == nil && r.GetStatus() == grpc_health_v1.HealthCheckResponse_NOT_SERVING
}

// isUsable reports whether a health check finds no evidence against the client's connection.
// reads is the connection's count of reads before step 1.
func (m *Monitor) isUsable(ctx context.Context, timeout time.Duration, reads uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var server peer.Peer
	r, err := grpc_health_v1.NewHealthClient(m.conn).Check(ctx, m.request, grpc.Peer(&server))
	switch status.Code(err) {
	case codes.OK:
		return r.GetStatus() == grpc_health_v1.HealthCheckResponse_SERVING
	case codes.Unavailable:
		return false
	case codes.DeadlineExceeded:
		// On a busy connection, the check can wait for a free stream or for other responses.
		isQueued := server.Addr == nil && m.conn.GetState() == connectivity.Ready
		return isQueued || m.creds.news.conns.reads.Load() != reads
	default: // A proxy may not have the health service.
		return true
	}
}

// canReachOwner reports whether a new connection leads to a coordinator that serves.
func (m *Monitor) canReachOwner(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	creds := *m.creds
	creds.news = newNews()
	endpoint, follow := Follow(m.targets, m.request.GetService())
	conn, err := grpc.NewClient(endpoint, slices.Concat(DialOptions(&creds), follow, m.options)...)
	if err != nil {
		return false
	}
	defer conn.Close()
	r, err := grpc_health_v1.NewHealthClient(conn).Check(ctx, m.request)
	return err == nil && r.GetStatus() == grpc_health_v1.HealthCheckResponse_SERVING
}

// connSet has the open network connections of a client.
type connSet struct {
	// reads counts the reads that have returned data.
	reads atomic.Uint64

	mu   sync.Mutex
	open map[*trackedConn]struct{}
}

func (s *connSet) track(raw net.Conn) net.Conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open == nil {
		s.open = map[*trackedConn]struct{}{}
	}
	conn := &trackedConn{raw, s}
	s.open[conn] = struct{}{}
	return conn
}

func (s *connSet) list() []*trackedConn {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.open))
}

type trackedConn struct {
	net.Conn
	set *connSet
}

// Read implements net.Conn.
func (c *trackedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.set.reads.Add(1)
	}
	if err != nil { // After a failed start, gRPC may close only the underlying connection.
		c.untrack()
	}
	return n, err
}

// Close implements net.Conn.
func (c *trackedConn) Close() error {
	c.untrack()
	return c.Conn.Close()
}

func (c *trackedConn) untrack() {
	c.set.mu.Lock()
	defer c.set.mu.Unlock()
	delete(c.set.open, c)
}
