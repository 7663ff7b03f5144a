package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/metrics"
	"github.com/gavel-tx/gavel/coordinator/server"
	"github.com/gavel-tx/gavel/internal/node"
	"github.com/gavel-tx/gavel/internal/pause"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

const (
	// stopGrace is what the last answers to other replicas get to leave.
	stopGrace = time.Second
	// freeLogInterval is the time between two looks at a log that this replica may not take yet.
	freeLogInterval = 250 * time.Millisecond
)

// member is a replica among the others: a node.Process with its gRPC server. Only the goroutine
// of run uses it.
type member struct {
	cfg    Config
	logger *slog.Logger
	store  etcdlog.Store
	router *router
	server *grpc.Server
	health *health.Server
	// owned is the coordinator of this replica, and api its server. Both are nil at a standby.
	owned *node.Owner
	api   *server.Server
}

func newMember(cfg Config, store etcdlog.Store, r *router) *member {
	m := &member{cfg: cfg, logger: cfg.Coordinator.Logger, store: store, router: r}
	m.server = grpc.NewServer(append(
		transport.ServerOptions(transport.Limits{}, r.creds, m.logPanic),
		grpc.UnknownServiceHandler(r.serveStream), grpc.WaitForHandlers(true))...)
	m.health = transport.RegisterHealth(m.server, server.Service)
	return m
}

func (m *member) logPanic(p transport.Panic) {
	m.logger.Error("a call caused a panic", "panic", fmt.Sprint(p.Value),
		"stack", string(p.Stack))
}

// run takes part until ctx ends, and hands the log over. It returns why it could not go on.
func (m *member) run(ctx context.Context, listener net.Listener) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	served := make(chan error, 1)
	go func() {
		defer cancel()
		served <- m.server.Serve(listener)
	}()
	loop := node.Loop{Store: m.store, Config: m.cfg.Coordinator, Logger: m.logger,
		Pause: m.followOwner}
	err := loop.Run(ctx, m)
	if m.owned != nil {
		m.owned.Drain(m.api, m.cfg.Drain, m.logger)
		err = errors.Join(err, m.closeCoordinator())
	}
	// The others take a closed port for the end of the owner, so it stays open until here.
	m.stopServer()
	if failed := <-served; failed != nil && !errors.Is(failed, grpc.ErrServerStopped) {
		err = errors.Join(err, fmt.Errorf("accept other replicas: %w", failed))
	}
	return err
}

// WatchOwner implements node.Process.
func (m *member) WatchOwner(ctx context.Context, address string) bool {
	m.router.forwardTo(address)
	if address == "" {
		return false
	}
	m.logger.Info("another replica has the log; forwarding to it", "owner", address)
	return node.AwaitProcessExit(ctx, address, m.router.creds, m.store.Address)
}

// followOwner keeps calls going to the owner while this replica does not compete for the log.
func (m *member) followOwner(ctx context.Context, d time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	for again := true; again; again = pause.For(ctx, freeLogInterval) {
		// The next turn of the loop reports errors.
		_, _ = m.store.Await(ctx, func(_ context.Context, address string) bool {
			m.router.forwardTo(address)
			return false
		})
	}
}

// Serve implements node.Process.
func (m *member) Serve(ctx context.Context, c *coordinator.Coordinator) error {
	m.owned = &node.Owner{Coordinator: c}
	m.api = server.New(m.owned, server.Options{MaxTimeout: m.cfg.Coordinator.MaxTimeout,
		Interceptor: transport.Recovery(m.logPanic)})
	local := services{}
	m.api.Register(local)
	m.watchMetrics(c)
	m.router.replace(destination{local: local})
	m.health.SetServingStatus(server.Service, grpc_health_v1.HealthCheckResponse_SERVING)
	select {
	case <-ctx.Done():
	case <-c.Failed():
	}
	return nil
}

// StepDown implements node.Process.
func (m *member) StepDown(*coordinator.Coordinator) {
	_ = m.closeCoordinator() // The log has another owner, and says only that.
}

// closeCoordinator releases the log. Calls that wait for the coordinator are repeated elsewhere.
func (m *member) closeCoordinator() error {
	m.health.SetServingStatus(server.Service, grpc_health_v1.HealthCheckResponse_NOT_SERVING)
	m.router.replace(destination{err: noOwnerError()})
	m.watchMetrics(nil)
	m.api.Drain()
	c := m.owned
	m.owned, m.api = nil, nil
	return c.Release()
}

func (m *member) stopServer() {
	m.health.Shutdown()
	defer time.AfterFunc(stopGrace, m.server.Stop).Stop()
	m.server.GracefulStop()
}

// watchMetrics names the coordinator that a scrape asks, or none.
func (m *member) watchMetrics(source metrics.Source) {
	if o, ok := m.cfg.Coordinator.Observer.(interface{ Watch(metrics.Source) }); ok {
		o.Watch(source)
	}
}
