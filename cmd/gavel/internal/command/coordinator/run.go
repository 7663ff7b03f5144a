package coordinator

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/checkup"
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
	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/base/serverlog"
	"github.com/gavel-tx/gavel/internal/coordinator/server"
	"github.com/gavel-tx/gavel/internal/coordinator/server/access"
	"github.com/gavel-tx/gavel/internal/coordinator/server/web"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/internal/node"
	"github.com/gavel-tx/gavel/internal/relay"
	"github.com/gavel-tx/gavel/internal/session"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/proto/wire/transport"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// process is a coordinator with everything around it.
type process struct {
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
	// replica is nil unless the process is an application.
	replica *node.Replica
	// tracer is nil if no spans are exported.
	tracer *oteltrace.Tracer
	// initialAccessFile is what the file of --access had when it was first read.
	initialAccessFile []byte
	// issuers are those of the access file that is in force.
	issuers  atomic.Pointer[issuer.Set]
	srv      *serve.Server
	listener *serve.Listener
	// store has the log if it is shared.
	store *logstore.Shared
	// databaseFlags are for the commands that a verdict suggests.
	databaseFlags []string
	origin        origin
	// draining says that the end has begun; only the main goroutine writes it, before the end of
	// the readiness watch.
	draining chan struct{}
}

// origin describes where the settings came from.
type origin struct {
	// file is the settings file, or empty.
	file string
	// hasResourceFlag is set if --resource may override the URLs in that file.
	hasResourceFlag bool
	// hasGRPCFlag is set if --grpc overrides the address in that file.
	hasGRPCFlag bool
}

// run serves until ctx ends, or the log fails.
func run(ctx context.Context, io ui.IO, set settings.Coordinator, from origin) (err error) {
	log, err := set.NewLogger(io)
	if err != nil {
		return err
	}
	log, endLog := serverlog.Sum(log)
	defer endLog()
	p := &process{io: io, settings: set, origin: from, log: log, metrics: metrics.New(),
		draining: make(chan struct{}), databaseFlags: databaseFlags(set, from.file)}
	defer p.startTracing(ctx)()
	face := serve.Config{GRPC: set.GRPC, HTTP: set.HTTP, TLS: set.TLS(), Insecure: set.Insecure,
		Service: server.Service, MaxMessage: maxMessageSize(set), MaxCalls: set.MaxCalls,
		Logger: log,
		Files:  resource.FilesNeeded(len(set.Resource), len(set.Execute)*session.DefaultSessions)}
	if err := p.installAccessGuard(&face); err != nil {
		return err
	}
	defer p.watchAccessFile(ctx)()
	if p.listener, err = face.Listen(); err != nil {
		return err
	}
	p.bindSuggestions()
	if p.relays, err = relay.Open(dsn.Source{Getenv: io.Getenv}, set.Publish, log); err != nil {
		return errors.Join(err, p.listener.Close())
	}
	defer func() { err = errors.Join(err, p.relays.Close()) }()
	if p.resources, err = openResources(ctx, io, set, log, p.relays.Start); err != nil {
		return errors.Join(err, p.listener.Close())
	}
	defer func() {
		err = errors.Join(err, p.frontend.added.close(), resource.CloseAll(p.resources))
	}()
	p.frontend.added.initial = p.resources
	p.frontend.added.open = func(ctx context.Context, name string) (resource.Opened, error) {
		url, err := loadResourceURL(from.file, name)
		if err != nil {
			return resource.Opened{}, err
		}
		one := set
		one.Resource = map[string]string{name: url}
		opened, err := openResources(ctx, io, one, log, p.relays.Start)
		if err == nil && logstore.IsShared(set.Data) {
			err = checkShareable(opened)
		}
		if err != nil {
			return resource.Opened{}, errors.Join(err, resource.CloseAll(opened))
		}
		return opened[0], nil
	}
	p.cfg = coordinatorConfig(set, p.resources, log)
	p.cfg.Observer, p.cfg.Version = p.metrics, build.Read().Version
	if p.tracer != nil {
		p.cfg.Tracer = p.tracer
	}
	if logstore.IsShared(set.Data) {
		return p.runWithSharedLog(ctx, face)
	}
	c, err := coordinator.Open(ctx, p.cfg)
	if err != nil {
		return p.handleOpenFailure(ctx, face, exit.WrapLogError(set.Data, err))
	}
	for _, f := range checkup.CheckCopyOnWrite(set.Data) {
		log.Warn(f.What, "fix", f.Fix)
	}
	p.activate(c)
	p.startServers(face)
	p.printBanner(fmt.Sprintf("id %s  epoch %d", c.LogID(), c.Epoch()))
	p.notifyServing(c)
	return p.shutdown(p.waitForStop(ctx, c))
}

// activate lets the API call a coordinator.
func (p *process) activate(c *coordinator.Coordinator) {
	p.frontend.active.Store(&node.Owner{Coordinator: c})
	p.metrics.Watch(c)
}

func (p *process) startServers(face serve.Config) {
	gauges := checkup.Gauges{TLS: p.settings.TLS()}
	if p.store == nil {
		gauges.Log = p.settings.Data
	}
	registry := serve.NewRegistry(build.Read().Version, p.metrics, gauges, p.listener.CallLimiter(),
		p.relays.Attempts)
	interceptor := p.chainWithRecovery(transport.Recovery(face.LogPanic))
	p.frontend.logChecks = p.logChecks
	p.metrics.AddFacts(p.addHealthFacts)
	p.groups = groups.New(&p.frontend, p.resources, p.settings.MaxTimeout)
	p.api = server.New(&p.frontend, server.Options{MaxTimeout: p.settings.MaxTimeout,
		Interceptor: p.listener.CallLimiter().WrapUnary(interceptor),
		SQL:         sqlRunners(p.settings, p.resources), Groups: p.groups})
	options := web.Options{TLS: !p.settings.TLS().IsZero(), Interceptor: interceptor,
		MaxMessage: maxMessageSize(p.settings)}
	jsonHandler := p.frontend.disconnectAtStandby(web.Handler(p.api, options))
	p.console = p.newConsole(registry)
	handler := serve.NewHandler(registry, p.readinessChecks,
		serve.Route{Path: console.Path, Handler: web.Pages(files.GuardConsole(p.guard, p.console),
			options)},
		serve.Route{Path: console.Root, Handler: console.RootHandler()},
		serve.Route{Path: web.Path, Handler: jsonHandler},
		serve.Route{Path: web.AdminPath, Handler: jsonHandler},
		serve.Route{Path: web.LockPath, Handler: jsonHandler},
		serve.Route{Path: "GET " + serve.StatusPath,
			Handler: serve.StatusHandler(p.metrics.Health)},
		serve.Route{Path: "GET /ownerz", Handler: serve.ChecksHandler(p.ownerChecks)})
	p.srv = p.listener.Serve(p.api.Register, p.announceOverHTTP(handler))
}

// stopServers waits for calls in flight until ctx ends.
func (p *process) stopServers(ctx context.Context) {
	p.api.Drain()
	p.srv.Stop(ctx)
	p.groups.Close()
	p.console.Close()
}

// notifyServing tells a service manager that transactions are served: from here on the coordinator
// answers, and finishes what the last epoch left. A database that is down does not keep a service
// from having started.
func (p *process) notifyServing(c *coordinator.Coordinator) {
	addr, _ := p.listener.Addrs()
	serve.Notify(p.io.Getenv, p.log, serve.ServiceReady,
		fmt.Sprintf("serving transactions at %s, epoch %d", addr, c.Epoch()))
}

// printBanner tells where everything is. The addresses are the last lines, printed once they
// answer.
func (p *process) printBanner(log string) {
	grpcAddr, httpAddr := p.listener.Addrs()
	scheme := "http"
	if !p.settings.TLS().IsZero() {
		scheme = "https"
	}
	out := p.io.Out
	fmt.Fprintf(out, "gavel %s coordinator\n", build.Read().Version)
	fmt.Fprintf(out, "  log       %s  %s\n", p.settings.Data, log)
	for _, o := range p.resources {
		fmt.Fprintf(out, "  resource  %s  %s\n", o.Name, o.Target)
		if o.SQL != nil {
			fmt.Fprintf(out, "  SQL       %s  %s\n", o.Name, o.SQL)
		}
	}
	fmt.Fprintf(out, "  gRPC      %s  (%s)\n", grpcAddr, p.listener.SecurityMode())
	fmt.Fprintf(out, "  HTTP      %s://%s  (console and JSON; /metrics /livez /readyz?verbose)\n",
		scheme, httpAddr)
}

// waitForStop waits for what ends the coordinator, and returns the error of a server that failed.
func (p *process) waitForStop(ctx context.Context, c *coordinator.Coordinator) (err error) {
	watch, stop := context.WithCancel(ctx)
	watched := make(chan struct{})
	go func() {
		defer close(watched)
		p.watchReady(watch)
	}()
	select {
	case <-ctx.Done():
	case <-c.Failed():
	case err = <-p.srv.Failed():
	}
	stop()
	<-watched
	p.srv.SetReady(false)
	return err
}

// shutdown ends the process in order, unless a server failed or the log.
func (p *process) shutdown(err error) error {
	serve.Notify(p.io.Getenv, p.log, serve.ServiceStopping, "finishing running transactions")
	close(p.draining)
	c := p.frontend.active.Load()
	if c != nil && c.Err() == nil && err == nil {
		p.drain(c)
	}
	return errors.Join(err, p.closeAll(c))
}

// stopGrace is what calls in flight get to end after the drain.
const stopGrace = 2 * time.Second

// closeAll closes servers and log. A failed log is the exit code, whatever else happens on the way
// out. A standby has no coordinator.
func (p *process) closeAll(c *node.Owner) error {
	ctx, cancel := context.WithTimeout(context.Background(), stopGrace)
	defer cancel()
	if c != nil && c.Err() != nil {
		// Callers hear it from the coordinator, all at once; nothing is worth waiting for.
		cancel()
	}
	p.stopServers(ctx)
	if c != nil {
		if err := c.Release(); err != nil && c.Err() != nil {
			return explainFailure(p.settings.Data, err)
		} else if err != nil {
			return exit.WrapLogError(p.settings.Data, err)
		}
	}
	p.log.Info("stopped")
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
		Do: "Check the disk of " + dir + ", then start the coordinator again; it finishes the " +
			"prepared branches."}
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
