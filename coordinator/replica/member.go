package replica

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/metrics"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/coordinator/rpctable"
	"github.com/gavel-tx/gavel/internal/coordinator/server"
	"github.com/gavel-tx/gavel/internal/node"
	"github.com/gavel-tx/gavel/proto/wire/transport"
)

const (
	// stopGrace is how long a shutdown waits for in-flight responses.
	stopGrace = time.Second
	// claimTimeout is how long a drained owner keeps its lease for the replica that has claimed the
	// log.
	claimTimeout = 3 * time.Second
	// voteInterval is the time between two counts of the reports that the owner is unreachable. The
	// owner yields after it has lost votesToYield in a row; the first count may have old reports.
	voteInterval = 2 * heartbeatInterval
	votesToYield = 2
)

// member competes for the log. It is a node.Process with its gRPC server. Only the goroutine of run
// uses it.
type member struct {
	*standby
	cfg    Config
	server *grpc.Server
	health *health.Server
	// owned is the coordinator of this replica, and api its server. Both are nil at a standby.
	owned *node.Owner
	api   *server.Server
	// roster lists the replicas that have joined owned.
	roster *roster
	// console may be nil. Its listeners do not change after startConsole.
	console   node.Console
	listeners map[string]*sharedListener
	// lastRoster is roster, for the console's goroutines.
	lastRoster atomic.Pointer[roster]
}

func newMember(cfg Config, s *standby) *member {
	m := &member{standby: s, cfg: cfg}
	m.server = grpc.NewServer(append(
		transport.ServerOptions(transport.Limits{}, s.router.creds, m.logPanic),
		grpc.UnknownServiceHandler(m.serveStream), grpc.WaitForHandlers(true))...)
	m.health = transport.RegisterHealth(m.server, server.Service)
	return m
}

// startConsole must be called before run, which closes the console.
func (m *member) startConsole() (err error) {
	if m.cfg.Console != nil {
		m.listeners = map[string]*sharedListener{}
		m.console, err = m.cfg.Console.Start(node.Replica{Config: m.cfg.Coordinator, Store: m.store,
			LogAddress: m.cfg.Log.DSN, Standbys: m.listStandbys, Share: m.shareListener})
	}
	return err
}

func (m *member) listStandbys() (addresses []string) {
	for _, e := range m.lastRoster.Load().list() {
		addresses = append(addresses, e.Address)
	}
	return addresses
}

// serveStream answers a call of another process, in the call's goroutine.
func (m *member) serveStream(service any, stream grpc.ServerStream) error {
	if name, _ := grpc.MethodFromServerStream(stream); name == identifyMethod {
		return stream.SendMsg(wrapperspb.String(m.self.ID))
	}
	return m.router.serveStream(service, stream)
}

func (m *member) logPanic(p transport.Panic) {
	m.logger.Error("a call caused a panic", "panic", fmt.Sprint(p.Value),
		"stack", string(p.Stack))
}

// run serves as owner or standby until ctx ends, then releases the log. It returns any fatal error.
func (m *member) run(ctx context.Context, listener net.Listener) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	served := make(chan error, 1)
	go func() {
		defer cancel()
		served <- m.server.Serve(listener)
	}()
	loop := node.Loop{Store: m.store, Config: m.cfg.Coordinator, Logger: m.logger,
		Pause: m.followFor, AwaitCandidacy: m.awaitCandidacy, IsNominated: m.isNominated.Load}
	err := loop.Run(ctx, m)
	if m.owned != nil {
		m.owned.Drain(m.api, m.cfg.Drain, m.logger)
		err = errors.Join(err, m.closeCoordinator())
	}
	// Close the port last, because other replicas treat a closed port as a dead owner.
	m.stopServer()
	if m.console != nil {
		m.console.Close()
	}
	if failed := <-served; failed != nil && !errors.Is(failed, grpc.ErrServerStopped) {
		err = errors.Join(err, fmt.Errorf("accept other replicas: %w", failed))
	}
	return err
}

// Serve implements node.Process.
func (m *member) Serve(ctx context.Context, c *coordinator.Coordinator) error {
	m.owned = &node.Owner{Coordinator: c}
	m.api = server.New(m.owned, server.Options{MaxTimeout: m.cfg.Coordinator.MaxTimeout,
		Interceptor: transport.Recovery(m.logPanic)})
	m.roster, m.claims = newRoster(m.router.creds), 0
	m.lastRoster.Store(m.roster)
	m.isNominated.Store(false)
	local := rpctable.Table{joinMethod: {Stream: m.roster.serveJoin},
		drainMethod: {Stream: m.roster.serveDrain}, forwardMethod: {Stream: m.serveForward}}
	reads := statusServer{observer: m.cfg.Coordinator.Observer, api: local}
	local[node.ReadMethod] = rpctable.Method{Stream: reads.serveRead}
	m.api.Register(local)
	m.showOwner(m.owned)
	m.router.replace(destination{local: local})
	m.health.SetServingStatus(server.Service, grpc_health_v1.HealthCheckResponse_SERVING)
	outvoted := make(chan struct{})
	defer startTask(ctx, func(ctx context.Context) { m.countVotes(ctx, outvoted) })()
	select {
	case <-ctx.Done():
		return nil
	case <-c.Failed():
		return nil
	case <-outvoted:
		m.logger.Warn("most replicas cannot reach this owner, so it gives up the log; open this "+
			"port between the replicas, or set Advertise", "address", m.self.Address)
		m.isFollower.Store(true)
		m.isUnreachable.Store(true)
		m.owned.Drain(m.api, m.cfg.Drain, m.logger)
	case <-m.roster.drainRequests:
		m.logger.Info("handing the log to a replica that has more resources")
		m.owned.Drain(m.api, m.cfg.Drain, m.logger)
		close(m.roster.drained)
		m.awaitSuccessor(ctx)
	}
	return node.ErrYielded
}

// countVotes closes outvoted if this owner should give up the log.
func (m *member) countVotes(ctx context.Context, outvoted chan<- struct{}) {
	for lost := 0; pause.For(ctx, voteInterval); {
		// The log's client reports outages.
		reports, err := m.notifier.Notifications(ctx, m.channel)
		if err != nil || !m.roster.isOutvoted(ctx, reports) {
			lost = 0
		} else if lost++; lost == votesToYield {
			close(outvoted)
			return
		}
	}
}

// awaitSuccessor waits until another replica has taken the log, for at most claimTimeout.
func (m *member) awaitSuccessor(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	for pause.For(ctx, fastPoll) {
		if _, epoch, err := m.store.Owner(ctx); err == nil && epoch != m.owned.Epoch() {
			return
		}
	}
}

// StepDown implements node.Process.
func (m *member) StepDown(*coordinator.Coordinator) {
	if err := m.closeCoordinator(); err != nil {
		m.logger.Warn("cannot close the log; its next owner recovers it", "err", err)
	}
}

// closeCoordinator releases the log. Calls that wait for the coordinator are repeated elsewhere.
func (m *member) closeCoordinator() error {
	m.health.SetServingStatus(server.Service, grpc_health_v1.HealthCheckResponse_NOT_SERVING)
	m.router.replace(destination{err: noOwnerError()})
	m.showOwner(nil)
	m.api.Drain()
	c := m.owned
	close(m.roster.ended)
	m.owned, m.api, m.roster = nil, nil, nil
	return c.Release()
}

func (m *member) stopServer() {
	m.health.Shutdown()
	defer time.AfterFunc(stopGrace, m.server.Stop).Stop()
	m.server.GracefulStop()
}

// showOwner sets the source of the gauges and the console; nil clears it.
func (m *member) showOwner(owner *node.Owner) {
	var source metrics.Source
	if owner != nil {
		source = owner.Coordinator
	}
	if m.console != nil {
		m.console.SetOwner(owner)
	}
	if o, ok := m.cfg.Coordinator.Observer.(interface{ Watch(metrics.Source) }); ok {
		o.Watch(source)
	}
}
