package coordinator

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/checkup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/place"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/packaging/build"
	files "github.com/gavel-tx/gavel/cmd/gavel/internal/server/access"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/console"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/groups"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/issuer"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/serve"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/metrics"
	"github.com/gavel-tx/gavel/coordinator/oteltrace"
	"github.com/gavel-tx/gavel/coordinator/server"
	"github.com/gavel-tx/gavel/coordinator/server/access"
	"github.com/gavel-tx/gavel/coordinator/server/web"
	"github.com/gavel-tx/gavel/internal/dsn"
	"github.com/gavel-tx/gavel/internal/relay"
	"github.com/gavel-tx/gavel/internal/serverlog"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/session"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// node is a coordinator with everything around it.
type node struct {
	io        ui.IO
	settings  settings.Coordinator
	log       *slog.Logger
	resources []resource.Opened
	relays    *relay.Set
	cfg       coordinator.Config
	metrics   *metrics.Metrics
	frontend  frontend
	api       *server.Server
	groups    *groups.Runner
	console   *console.Console
	guard     *access.Guard
	// tracer is nil if no spans are exported.
	tracer *oteltrace.Tracer
	// initialAccessFile is what the file of --access had when it was first read.
	initialAccessFile []byte
	// issuers are those of the access file that is in force.
	issuers  atomic.Pointer[issuer.Set]
	srv      *serve.Server
	listener *serve.Listener
	// store has the log if it is shared.
	store *place.Store
	// databaseFlags are for the commands that a verdict suggests.
	databaseFlags []string
	// draining says that the end has begun; only the main goroutine writes it, before the end of
	// the readiness watch.
	draining chan struct{}
}

// run serves until ctx ends, or the log fails.
func run(ctx context.Context, io ui.IO, set settings.Coordinator, file string) (err error) {
	log, err := set.NewLogger(io)
	if err != nil {
		return err
	}
	log, endLog := serverlog.Sum(log)
	defer endLog()
	n := &node{io: io, settings: set, log: log, metrics: metrics.New(),
		draining: make(chan struct{}), databaseFlags: databaseFlags(set, file)}
	defer n.startTracing(ctx)()
	face := serve.Config{GRPC: set.GRPC, HTTP: set.HTTP, TLS: set.TLS(), Insecure: set.Insecure,
		Service: server.Service, MaxMessage: maxMessageSize(set), MaxCalls: set.MaxCalls,
		Logger: log,
		Files:  resource.FilesNeeded(len(set.Resource), len(set.Execute)*session.DefaultSessions)}
	if err := n.installAccessGuard(&face); err != nil {
		return err
	}
	defer n.watchAccessFile(ctx)()
	if n.listener, err = face.Listen(); err != nil {
		return err
	}
	src := dsn.Source{Getenv: io.Getenv}
	if n.relays, err = relay.Open(src, set.Publish, log); err != nil {
		return errors.Join(err, n.listener.Close())
	}
	defer func() { err = errors.Join(err, n.relays.Close()) }()
	if n.resources, err = openResources(ctx, io, set, log, n.relays.Start); err != nil {
		return errors.Join(err, n.listener.Close())
	}
	defer func() {
		err = errors.Join(err, n.frontend.added.close(), resource.CloseAll(n.resources))
	}()
	n.frontend.added.open = func(ctx context.Context, name string) (resource.Opened, error) {
		url, err := loadResourceURL(file, name)
		if err != nil {
			return resource.Opened{}, err
		}
		one := set
		one.Resource = map[string]string{name: url}
		opened, err := openResources(ctx, io, one, log, n.relays.Start)
		if err == nil && place.IsShared(set.Data) {
			err = checkShareable(opened)
		}
		if err != nil {
			return resource.Opened{}, errors.Join(err, resource.CloseAll(opened))
		}
		return opened[0], nil
	}
	n.cfg = coordinatorConfig(set, n.resources, log)
	n.cfg.Observer, n.cfg.Version = n.metrics, build.Read().Version
	if n.tracer != nil {
		n.cfg.Tracer = n.tracer
	}
	if place.IsShared(set.Data) {
		return n.runWithSharedLog(ctx, face)
	}
	c, err := coordinator.Open(ctx, n.cfg)
	if err != nil {
		return n.handleOpenFailure(ctx, face, exit.WrapLogError(set.Data, err))
	}
	for _, f := range checkup.CheckCopyOnWrite(set.Data) {
		log.Warn(f.What, "fix", f.Fix)
	}
	n.activate(c)
	n.startServers(face)
	n.printBanner(fmt.Sprintf("id %s  epoch %d", c.LogID(), c.Epoch()))
	n.notifyServing(c)
	return n.shutdown(n.waitForStop(ctx, c))
}

// activate lets the API call a coordinator.
func (n *node) activate(c *coordinator.Coordinator) {
	n.frontend.active.Store(c)
	n.metrics.Watch(c)
}

func (n *node) startServers(face serve.Config) {
	gauges := checkup.Gauges{TLS: n.settings.TLS()}
	if n.store == nil {
		gauges.Log = n.settings.Data
	}
	registry := serve.NewRegistry(build.Read().Version, n.metrics, gauges, n.listener.CallLimiter(),
		n.relays.Attempts)
	interceptor := n.chainWithRecovery(transport.Recovery(face.LogPanic))
	n.frontend.logChecks = n.logChecks
	n.metrics.AddFacts(n.addHealthFacts)
	n.groups = groups.New(&n.frontend, n.resources, n.settings.MaxTimeout)
	n.api = server.New(&n.frontend, server.Options{MaxTimeout: n.settings.MaxTimeout,
		Interceptor: n.listener.CallLimiter().WrapUnary(interceptor),
		SQL:         sqlRunners(n.settings, n.resources), Groups: n.groups})
	options := web.Options{TLS: !n.settings.TLS().IsZero(), Interceptor: interceptor,
		MaxMessage: maxMessageSize(n.settings)}
	jsonHandler := web.Handler(n.api, options)
	n.console = n.newConsole(registry)
	n.srv = n.listener.Serve(n.api.Register, serve.NewHandler(registry, n.readinessChecks,
		serve.Route{Path: console.Path, Handler: web.Pages(files.GuardConsole(n.guard, n.console),
			options)},
		serve.Route{Path: console.Root, Handler: console.RootHandler()},
		serve.Route{Path: web.Path, Handler: jsonHandler},
		serve.Route{Path: web.AdminPath, Handler: jsonHandler},
		serve.Route{Path: web.LockPath, Handler: jsonHandler},
		serve.Route{Path: "GET " + serve.StatusPath,
			Handler: serve.StatusHandler(n.metrics.Health)},
		serve.Route{Path: "GET /ownerz", Handler: serve.ChecksHandler(n.ownerChecks)}))
}

// notifyServing tells a service manager that transactions are served: from here on the coordinator
// answers, and finishes what the last epoch left. A database that is down does not keep a service
// from having started.
func (n *node) notifyServing(c *coordinator.Coordinator) {
	addr, _ := n.listener.Addrs()
	serve.Notify(n.io.Getenv, n.log, serve.ServiceReady,
		fmt.Sprintf("serving transactions at %s, epoch %d", addr, c.Epoch()))
}

// printBanner tells where everything is. The addresses are the last lines, printed once they
// answer.
func (n *node) printBanner(log string) {
	grpcAddr, httpAddr := n.listener.Addrs()
	scheme := "http"
	if !n.settings.TLS().IsZero() {
		scheme = "https"
	}
	out := n.io.Out
	fmt.Fprintf(out, "gavel %s coordinator\n", build.Read().Version)
	fmt.Fprintf(out, "  log       %s  %s\n", n.settings.Data, log)
	for _, o := range n.resources {
		fmt.Fprintf(out, "  resource  %s  %s\n", o.Name, o.Target)
		if o.SQL != nil {
			fmt.Fprintf(out, "  SQL       %s  %s\n", o.Name, o.SQL)
		}
	}
	fmt.Fprintf(out, "  gRPC      %s  (%s)\n", grpcAddr, n.listener.SecurityMode())
	fmt.Fprintf(out, "  HTTP      %s://%s  (console and JSON; /metrics /livez /readyz?verbose)\n",
		scheme, httpAddr)
}

// waitForStop waits for what ends the coordinator, and returns the error of a server that failed.
func (n *node) waitForStop(ctx context.Context, c *coordinator.Coordinator) (err error) {
	watch, stop := context.WithCancel(ctx)
	watched := make(chan struct{})
	go func() {
		defer close(watched)
		n.watchReady(watch)
	}()
	select {
	case <-ctx.Done():
	case <-c.Failed():
	case err = <-n.srv.Failed():
	}
	stop()
	<-watched
	n.srv.SetReady(false)
	return err
}

// shutdown ends the process in order, unless a server failed or the log.
func (n *node) shutdown(err error) error {
	serve.Notify(n.io.Getenv, n.log, serve.ServiceStopping, "finishing running transactions")
	close(n.draining)
	c := n.frontend.active.Load()
	if c != nil && c.Err() == nil && err == nil {
		n.drain(c)
	}
	return errors.Join(err, n.closeAll(c))
}

// stopGrace is what calls in flight get to end after the drain.
const stopGrace = 2 * time.Second

// closeAll closes servers and log. A failed log is the exit code, whatever else happens on the way
// out. A standby has no coordinator.
func (n *node) closeAll(c *coordinator.Coordinator) error {
	ctx, cancel := context.WithTimeout(context.Background(), stopGrace)
	defer cancel()
	if c != nil && c.Err() != nil {
		// Callers hear it from the coordinator, all at once; nothing is worth waiting for.
		cancel()
	}
	n.api.Drain()
	n.srv.Stop(ctx)
	n.groups.Close()
	n.console.Close()
	if c != nil {
		err := c.Close()
		// A standby may take the log while the last calls end here. That is an orderly end, too.
		if failed := c.Err(); failed != nil && !errors.Is(failed, txlog.ErrDeposed) {
			return explainFailure(n.settings.Data, failed)
		}
		if err != nil && !errors.Is(err, txlog.ErrDeposed) {
			return exit.WrapLogError(n.settings.Data, err)
		}
	}
	n.log.Info("stopped")
	return nil
}

// explainFailure returns the exit error of a coordinator that stopped itself. One whose log failed
// must be started again; one that a participant refuses must not, or its epoch would rise with
// every start until participants could not tell it from its successor.
func explainFailure(dir string, failed error) error {
	e := &exit.Error{Code: exit.LogFailed, Err: failed,
		What: "the coordinator stopped: " + failed.Error(),
		Data: "Every acknowledged decision is durable. Outcomes of the last requests are known " +
			"when the log is opened again.",
		Do: "Check the disk of " + dir + ", then start the coordinator again; it finishes what " +
			"is in doubt."}
	switch {
	case errors.Is(failed, etcdlog.ErrSetBack), errors.Is(failed, etcdlog.ErrOtherCluster):
		return exit.WrapLogError(dir, failed)
	case errors.Is(failed, participant.ErrRegression):
		e.Code, e.Do = exit.Refused, "The log in "+dir+" is older than its last use, so it "+
			"was restored from a backup. Find the newest copy of it."
	case errors.Is(failed, participant.ErrFenced):
		e.Code, e.Do = exit.Refused, "Another coordinator has taken over this log, or a copy of "+
			"it. Find it, and do not start this one again."
		e.Data = "The other coordinator knows the outcomes of the last requests."
	}
	return e
}
