package serve

import (
	"cmp"
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/internal/coordinator/server/web"
	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txn"
)

// CallLimiter bounds the calls in progress: those of gRPC, those within a session, and HTTP
// requests. Each of them takes memory. A client may have as many as there is room left for others,
// so no client can take all of it:
//
//	clients that make as many calls as they can    each has    left for others
//	1                                              1/2         1/2
//	2                                              1/3         1/3
//	9                                              1/10        1/10
//
// A client is a name in a certificate, or else an address. A call beyond the limit is refused
// before its request is read.
//
// Probes have their own share: a supervisor can have the address of a client, and must not restart
// a server because that client calls too much. CallLimiter is safe for concurrent use.
type CallLimiter struct {
	limit int
	log   *slog.Logger

	mu sync.Mutex
	// total is the sum of perClient, which has the calls of each client that has any.
	total     int
	perClient map[string]int
	refused   int
	// recentRefusals has those of each client since the beginning of a second; see throttleRefusal.
	recentRefusals map[string]int
	windowStart    time.Time
}

// probeSuffix marks the share of a client's probes.
const probeSuffix = " (probes)"

// NewCallLimiter makes room for a number of calls, which defaults to [settings.DefaultMaxCalls].
func NewCallLimiter(limit int, log *slog.Logger) *CallLimiter {
	return &CallLimiter{limit: cmp.Or(limit, settings.DefaultMaxCalls), log: log,
		perClient:      map[string]int{},
		recentRefusals: map[string]int{}}
}

// acquire takes a slot for a call, or returns a *txn.Refusal. Each slot must be given back by
// release.
func (c *CallLimiter) acquire(client string) error {
	active, ok := c.tryAcquire(client)
	if ok {
		return nil
	}
	c.log.Warn("refused a call: its client has too many in progress", "client", client, "calls",
		active, "max_calls", c.limit, "fix", "look for the reason why the client makes so many at "+
			"a time, or raise --max-calls")
	return txn.Refusef(txn.ReasonOverloaded, "", "%s has %d calls in progress and can have no "+
		"more: the rest of the server's %d (--max-calls) is for others", client, active,
		c.limit)
}

// tryAcquire returns how many calls a client has in progress, and reports whether it may have
// another.
func (c *CallLimiter) tryAcquire(client string) (active int, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if active = c.perClient[client]; active >= c.limit-c.total {
		c.refused++
		return active, false
	}
	c.perClient[client]++
	c.total++
	return active, true
}

func (c *CallLimiter) release(client string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.total--
	if c.perClient[client]--; c.perClient[client] == 0 {
		delete(c.perClient, client)
	}
}

// WrapUnary returns an interceptor for calls that gRPC does not see one by one: those of a session.
func (c *CallLimiter) WrapUnary(next grpc.UnaryServerInterceptor) grpc.UnaryServerInterceptor {
	return func(
		ctx context.Context, request any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
	) (any, error) {
		client := grpcClientName(ctx)
		if err := c.acquire(client); err != nil {
			return nil, wire.Status(err)
		}
		defer c.release(client)
		response, err := next(ctx, request, info, handle)
		if isRefusal(err) {
			c.throttleRefusal(ctx, client)
		}
		return response, err
	}
}

func (c *CallLimiter) limitStream(
	srv any, s grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler,
) error {
	client := grpcClientName(s.Context())
	if strings.HasPrefix(info.FullMethod, "/grpc.health.") {
		client += probeSuffix
	}
	if err := c.acquire(client); err != nil {
		return wire.Status(err)
	}
	defer c.release(client)
	return next(srv, s)
}

func (c *CallLimiter) limitHTTP(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		client := clientName(r.RemoteAddr, r.TLS)
		if IsPublicPath(r.URL.Path) {
			client += probeSuffix
		}
		if err := c.acquire(client); err != nil {
			w.Header().Set("Retry-After", "1")
			web.Refuse(w, r, wire.Status(err))
			return
		}
		defer c.release(client)
		recorder := &statusRecorder{ResponseWriter: w}
		// A short answer leaves when this function returns.
		next.ServeHTTP(recorder, r)
		if recorder.isRefusal() {
			c.throttleRefusal(r.Context(), client)
		}
	})
}

func grpcClientName(ctx context.Context) string {
	p, ok := peer.FromContext(ctx)
	if !ok || p.Addr == nil {
		return "this process"
	}
	if info, ok := p.AuthInfo.(credentials.TLSInfo); ok {
		return clientName(p.Addr.String(), &info.State)
	}
	return clientName(p.Addr.String(), nil)
}

// clientName is the name that a client's certificate proves, in quotes, or the host of its address.
func clientName(addr string, state *tls.ConnectionState) string {
	if name, ok := transport.Proven(state); ok {
		return strconv.Quote(name)
	}
	return hostOf(addr)
}

func hostOf(addr string) string {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		return host
	}
	return addr
}

var (
	activeCallsDesc = prometheus.NewDesc("gavel_calls_in_progress",
		"Calls and HTTP requests that are in progress, of at most --max-calls.", nil, nil)
	refusedCallsDesc = prometheus.NewDesc("gavel_calls_refused_total", "Calls and HTTP requests "+
		"that were refused because their client had too many in progress.", nil, nil)
)

// Describe implements prometheus.Collector.
func (c *CallLimiter) Describe(ch chan<- *prometheus.Desc) {
	ch <- activeCallsDesc
	ch <- refusedCallsDesc
}

// Collect implements prometheus.Collector.
func (c *CallLimiter) Collect(ch chan<- prometheus.Metric) {
	c.mu.Lock()
	all, refused := float64(c.total), float64(c.refused)
	c.mu.Unlock()
	ch <- prometheus.MustNewConstMetric(activeCallsDesc, prometheus.GaugeValue, all)
	ch <- prometheus.MustNewConstMetric(refusedCallsDesc, prometheus.CounterValue, refused)
}
