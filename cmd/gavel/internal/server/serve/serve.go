// Package serve is what the long-running commands share: a gRPC address and an HTTP address, both
// under one rule about plaintext, health for machines and people, and an orderly end.
//
//	f := serve.Config{GRPC: addr, HTTP: addr, …}
//	l, err := f.Listen()                 // addresses are taken, nothing is answered yet
//	… open what stands behind them …
//	s := l.Serve(register, handler)      // answers
//	s.SetReady(true)                     // and says so to load balancers
//	s.Stop(ctx)                          // not ready, finish calls, close
//
// Addresses are taken before a log is opened, so that a second process started by mistake fails
// before it has touched anything.
package serve

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/internal/node"
	"github.com/gavel-tx/gavel/proto/wire/transport"
)

// Config has the addresses, TLS files and limits of a server.
type Config struct {
	// GRPC and HTTP are addresses as for net.Listen.
	GRPC, HTTP string
	// Clients is a second gRPC address, whose calls [IsFromClientAddr] recognises. Defaults to
	// none.
	Clients string
	TLS     transport.TLS
	// Insecure allows plaintext beyond loopback.
	Insecure bool
	// Service is the gRPC service whose health is shown beside that of the process.
	Service string
	// MaxMessage bounds one request, in bytes. Defaults to that of transport.Limits.
	MaxMessage int
	// ArriveWithin bounds how long a handshake, and then a request, may take to arrive. Defaults to
	// 10 s.
	ArriveWithin time.Duration
	// ReadWithin bounds how long a client may read nothing of an answer. Defaults to 30 s.
	ReadWithin time.Duration
	// MaxCalls bounds the calls and HTTP requests in progress, of which one client can have half:
	// see [CallLimiter]. Defaults to settings.DefaultMaxCalls.
	MaxCalls int
	// Unary and Stream, if not nil, are interceptors around all gRPC calls.
	Unary  grpc.UnaryServerInterceptor
	Stream grpc.StreamServerInterceptor
	// Admit, if not nil, decides which HTTP requests reach their handler. Clients without a
	// certificate then reach both addresses, also where the TLS files have an authority. Defaults
	// to all that have a certificate, if there is an authority, and to all if there is none.
	Admit func(next http.Handler) http.Handler
	// SignIn, if not nil, gets the HTTP requests that lack a required certificate, and can pass
	// each to next or refuse. It is not used with Admit. Defaults to refusing all.
	SignIn func(next, refuse http.Handler) http.Handler
	// Files is how many files the process may need for its resources: connections to databases
	// above all. They are set aside before clients get any.
	Files int
	// OpenFiles is how many files the process may have open. Defaults to what its limit says.
	OpenFiles int
	Logger    *slog.Logger
}

// Validate refuses what is no address and, with an error that wraps transport.ErrPlaintext, to be
// readable by the network unless Insecure is set. The HTTP address shows and later controls as
// much as the other. It leaves the addresses as net.Listen takes them, without spaces around them.
func (f *Config) Validate() error {
	for _, option := range []struct {
		flag string
		addr *string
	}{{"--grpc", &f.GRPC}, {"--http", &f.HTTP}, {"--client-grpc", &f.Clients}} {
		if option.addr == &f.Clients && f.Clients == "" {
			continue
		}
		addr, err := transport.ListenAddress(*option.addr)
		if err != nil {
			return exit.Usagef("", "%s: %v", option.flag, err)
		}
		if f.TLS.IsZero() {
			if err := transport.CheckPlaintext(addr, f.Insecure); err != nil {
				return err
			}
		}
		*option.addr = addr
	}
	return nil
}

// Listener holds both addresses.
type Listener struct {
	cfg        Config
	grpc, http net.Listener
	// clients is nil without Config.Clients.
	clients  net.Listener
	options  []grpc.ServerOption
	pending  *pendingRequests
	backlogs *backlogLimiter
	calls    *CallLimiter
	peers    *node.Peers
	tls      *tls.Config
	// isEmbedded is set by Embed.
	isEmbedded bool
}

// Listen takes both addresses.
func (f Config) Listen() (*Listener, error) {
	if err := f.Validate(); err != nil {
		return nil, err
	}
	f.TLS.Optional = f.Admit != nil
	creds, err := transport.Server(f.TLS, f.GRPC, f.Insecure)
	if err != nil {
		return nil, tlsConfigError(err)
	}
	f.ArriveWithin = cmp.Or(f.ArriveWithin, defaultReceiveTimeout)
	f.ReadWithin = cmp.Or(f.ReadWithin, defaultSendTimeout)
	l := &Listener{cfg: f, peers: node.NewPeers(), pending: newPendingRequests(f.ArriveWithin),
		backlogs: newBacklogLimiter(f.ReadWithin, f.Logger),
		calls:    NewCallLimiter(f.MaxCalls, f.Logger)}
	if !f.TLS.IsZero() {
		if l.tls, err = transport.OptionalServerConfig(f.TLS); err != nil {
			return nil, tlsConfigError(err)
		}
	}
	limits := transport.Limits{MaxMessage: f.MaxMessage, HandshakeTimeout: f.ArriveWithin}
	tracked := &prefaceCredentials{creds, l.pending, l.backlogs, f.Logger}
	l.options = append(transport.ServerOptions(limits, tracked, f.LogPanic),
		grpc.StatsHandler(backlogStatsHandler{}), grpc.ForceServerCodecV2(newCodec()))
	l.options = append(append(l.options, grpc.ChainStreamInterceptor(l.calls.limitStream)),
		append(l.pending.serverOptions(), grpc.ChainStreamInterceptor(l.peers.Intercept))...)
	if f.Unary != nil {
		l.options = append(l.options, grpc.ChainUnaryInterceptor(f.Unary))
	}
	if f.Stream != nil {
		l.options = append(l.options, grpc.ChainStreamInterceptor(f.Stream))
	}
	if err := l.bindAddresses(); err != nil {
		return nil, err
	}
	return l, nil
}

// bindAddresses takes the addresses, and divides the files among their connections.
func (l *Listener) bindAddresses() error {
	grpc, http, err := l.cfg.newConnLimiters()
	if err != nil {
		return err
	}
	if l.grpc, err = net.Listen("tcp", l.cfg.GRPC); err != nil {
		return listenError("--grpc", err)
	}
	if l.http, err = net.Listen("tcp", l.cfg.HTTP); err != nil {
		return errors.Join(listenError("--http", err), l.grpc.Close())
	}
	if l.cfg.Clients != "" {
		if l.clients, err = net.Listen("tcp", l.cfg.Clients); err != nil {
			return errors.Join(listenError("--client-grpc", err), l.grpc.Close(), l.http.Close())
		}
		l.clients = &limitedListener{clientListener{l.clients}, grpc, l.cfg.Logger}
	}
	l.grpc = &limitedListener{l.grpc, grpc, l.cfg.Logger}
	l.http = &limitedListener{l.http, http, l.cfg.Logger}
	return nil
}

func tlsConfigError(err error) error {
	return &exit.Error{Code: exit.Usage, What: err.Error(), Err: err,
		Do: "Correct --tls-cert, --tls-key and --tls-ca."}
}

// listenError is the error of an address that cannot be bound now. That may pass: the process that
// holds it ends, or the machine gets it a little later. So it has the code of a failed start, after
// which a service is started again, and not that of a danger to data.
func listenError(flag string, err error) error {
	e := &exit.Error{Code: exit.Failure, What: flag + ": " + err.Error(), Err: err,
		Data: "Nothing was started.", Do: "Use an address of this machine."}
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		e.Do = "Stop the process that holds the address, or choose another."
	case errors.Is(err, fs.ErrPermission):
		e.Code, e.Do = exit.Usage, "Choose a port above 1023."
	}
	return e
}

// LogPanic writes down that a call failed inside.
func (f Config) LogPanic(p transport.Panic) {
	f.Logger.Error("a call caused a panic", "panic", fmt.Sprint(p.Value), "stack", string(p.Stack))
}

// Embed prepares l for a server inside an application. The server accepts from the listeners that
// wrap returns, and leaves garbage collection to the application.
func (l *Listener) Embed(wrap func(grpc, http net.Listener) (net.Listener, net.Listener)) {
	l.grpc, l.http = wrap(l.grpc, l.http)
	l.isEmbedded = true
}

// Close gives the addresses back, unserved.
func (l *Listener) Close() error {
	err := errors.Join(l.grpc.Close(), l.http.Close())
	if l.clients != nil {
		err = errors.Join(err, l.clients.Close())
	}
	return err
}

// Addrs are the addresses as they were taken, with the port that a 0 became.
func (l *Listener) Addrs() (grpc, http string) {
	return l.grpc.Addr().String(), l.http.Addr().String()
}

// ClientAddr is the address of Config.Clients as it was taken, or "".
func (l *Listener) ClientAddr() string {
	if l.clients == nil {
		return ""
	}
	return l.clients.Addr().String()
}

// CallLimiter limits the calls at all addresses.
func (l *Listener) CallLimiter() *CallLimiter { return l.calls }

// Peers has the standbys that watch this process.
func (l *Listener) Peers() *node.Peers { return l.peers }

// SecurityMode says how the connections are secured, for operators.
func (l *Listener) SecurityMode() string {
	switch {
	case l.tls == nil:
		return "plaintext"
	case l.cfg.TLS.CA == "":
		return "TLS"
	}
	return "mutual TLS"
}

// Server answers on both addresses.
type Server struct {
	cfg     Config
	pending *pendingRequests
	grpc    *grpc.Server
	http    *http.Server
	health  *health.Server
	failed  chan error
	// stopping is closed when the end begins.
	stopping chan struct{}
	wg       sync.WaitGroup
}

// The time limits of a Config by default.
const (
	defaultReceiveTimeout = 10 * time.Second
	defaultSendTimeout    = 30 * time.Second
)

// Limits of the HTTP address.
const (
	idleTimeout = time.Minute
	maxHeader   = 16 << 10
)

// Serve starts to answer. The process counts as alive at once, and as ready only after SetReady.
func (l *Listener) Serve(register func(grpc.ServiceRegistrar), handler http.Handler) *Server {
	s := &Server{cfg: l.cfg, pending: l.pending, grpc: grpc.NewServer(l.options...),
		failed: make(chan error, 3), stopping: make(chan struct{})}
	register(guardedRegistrar{s.grpc, l.calls})
	s.health = transport.RegisterHealth(s.grpc, l.cfg.Service)
	switch {
	case l.cfg.Admit != nil:
		handler = l.cfg.Admit(handler)
	case l.cfg.TLS.CA != "":
		handler = l.cfg.requireClientCert(handler)
	}
	s.http = &http.Server{Handler: l.backlogs.wrapHandler(l.calls.limitHTTP(handler)),
		TLSConfig: l.tls, ReadHeaderTimeout: l.cfg.ArriveWithin / 2,
		ReadTimeout: l.cfg.ArriveWithin, IdleTimeout: idleTimeout, MaxHeaderBytes: maxHeader,
		ErrorLog: log.New(httpErrorLog{l.cfg.Logger}, "", 0)}
	s.pending.trackHTTP(s.http)
	if !l.isEmbedded {
		s.wg.Go(func() { (&memoryReleaser{}).run(s.stopping) })
	}
	s.wg.Go(func() { s.reportFailure(s.grpc.Serve(l.grpc)) })
	if l.clients != nil {
		s.wg.Go(func() { s.reportFailure(s.grpc.Serve(l.clients)) })
	}
	s.wg.Go(func() {
		if l.tls != nil {
			s.reportFailure(s.http.ServeTLS(l.http, "", ""))
			return
		}
		s.reportFailure(s.http.Serve(l.http))
	})
	return s
}

// httpErrorLog logs what an HTTP server has to say: of clients that were refused by TLS, for one.
// Its lines have one message, so many can be summed up.
type httpErrorLog struct{ log *slog.Logger }

// Write implements io.Writer.
func (c httpErrorLog) Write(p []byte) (int, error) {
	c.log.Warn("the HTTP server refused a client", "err", strings.TrimSpace(string(p)))
	return len(p), nil
}

func (s *Server) reportFailure(err error) {
	if errors.Is(err, http.ErrServerClosed) || errors.Is(err, grpc.ErrServerStopped) {
		err = nil
	}
	if err != nil {
		s.failed <- err
	}
}

// Failed delivers the error of a server that ended by itself.
func (s *Server) Failed() <-chan error { return s.failed }

// SetReady sets the status of the service in gRPC's health service.
func (s *Server) SetReady(ready bool) {
	status := grpc_health_v1.HealthCheckResponse_NOT_SERVING
	if ready {
		status = grpc_health_v1.HealthCheckResponse_SERVING
	}
	s.health.SetServingStatus(s.cfg.Service, status)
}

// CloseIdleHTTP closes the HTTP/1 connections that have no request in progress.
func (s *Server) CloseIdleHTTP() {
	s.http.SetKeepAlivesEnabled(false)
	s.http.SetKeepAlivesEnabled(true)
}

// Stop ends both servers: politely until ctx ends, then at once. Only calls are waited for, and not
// what has not arrived yet. It returns when no gRPC call runs; an HTTP call that was cut off may
// run on, and nobody hears its answer.
func (s *Server) Stop(ctx context.Context) {
	s.health.Shutdown()
	close(s.stopping)
	s.pending.abortAll()
	s.wg.Go(func() {
		if s.http.Shutdown(ctx) != nil {
			// A connection that is still busy when the time is over is cut.
			_ = s.http.Close()
		}
	})
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.grpc.GracefulStop()
	}()
	select {
	case <-done:
	case <-ctx.Done():
		s.grpc.Stop()
		<-done
	}
	s.wg.Wait()
}
