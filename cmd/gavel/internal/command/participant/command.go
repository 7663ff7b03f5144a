// Package participant is `gavel participant`: the sidecar of a database, or an embedded
// key-value store, as a process that coordinators call.
package participant

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/checkup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/packaging/build"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/serve"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/input"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/base/serverlog"
	"github.com/gavel-tx/gavel/internal/relay"
	"github.com/gavel-tx/gavel/internal/session"
	"github.com/gavel-tx/gavel/internal/wire"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/kv"
	"github.com/gavel-tx/gavel/participant/remote"
)

// options are what a participant can be told.
type options struct {
	name, postgres string
	mysql, kv      string
	// sql is where the statements of clients are run, sessions how many of them at one time.
	sql              string
	sessions         int
	publish          map[string]string
	ownerRole        string
	experimental     bool
	kvMax            ui.Size
	grpc, http, data string
	// clientAddr is the address for clients alone. coordinatorNames and clientNames say who may do
	// what, if they are not empty.
	clientAddr       string
	coordinatorNames []string
	clientNames      []string
	drain            time.Duration
	maxCalls         int
	secure           settings.Secure
	log              settings.Log
}

const long = `Run a sidecar for one database. Coordinators connect to it at grpc://HOST:PORT, and
the sidecar lists and finishes the prepared branches. It records the newest coordinator in
--data, and rejects coordinators that have been replaced.

With --sql, the sidecar also runs statements for gavel exec and for clients without a database
driver. Every client that can reach the sidecar then has the permissions of that URL's role. Use
a separate role, and require TLS client certificates if other machines can reach the address.

With --tls-ca, any process with a valid certificate can act as a coordinator and run SQL.
Restrict this with --coordinator-name and --client-name. The name in a certificate is its first
URI, or else its first DNS name, or else its common name.`

// Command is `gavel participant`.
func Command(io ui.IO) *cobra.Command {
	o := options{log: settings.Log{Format: "auto", Level: "info"},
		maxCalls: settings.DefaultMaxCalls,
		publish:  map[string]string{}}
	cmd := &cobra.Command{
		Use:   "participant --name NAME (--postgres URL | --mysql URL | --kv DIR)",
		Short: "Run a participant: the sidecar of one database",
		Long:  long,
		Example: `  gavel participant --name bank_a --postgres env:COORD_A --data /var/lib/bank-a
  gavel participant --name bank_a --postgres env:COORD_A --sql env:BANK_A --data /var/lib/bank-a
  gavel participant --name stock --mysql env:STOCK --data /var/lib/stock
  gavel participant --name cart --kv /var/lib/cart`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return o.run(cmd.Context(), io) },
	}
	fs := cmd.Flags()
	fs.StringVar(&o.name, "name", "", "`NAME` of the resource in the coordinator's settings")
	fs.StringVar(&o.postgres, "postgres", "", "`URL` of a PostgreSQL database, or env:NAME or "+
		"file:PATH that holds it")
	fs.StringVar(&o.ownerRole, "owner-role", "", "`ROLE` that owns prepared branches in PostgreSQL")
	fs.StringVar(&o.sql, "sql", "", "`URL` of the same database with the role that runs clients' "+
		"SQL, or env:NAME or file:PATH (default: no SQL is run)")
	fs.IntVar(&o.sessions, "sql-sessions", session.DefaultSessions, "maximum number of --sql "+
		"sessions; each uses one connection")
	settings.AddPublish(fs, o.publish)
	fs.StringVar(&o.mysql, "mysql", "", "`URL` of a MariaDB or MySQL database, or env:NAME or "+
		"file:PATH that holds it")
	settings.AddExperimental(fs, &o.experimental)
	input.PathVar(fs, &o.kv, "kv", "", "`DIR` of an embedded key-value store")
	fs.Var(&o.kvMax, "kv-max-size", "maximum `SIZE` of the store's data (default 4GiB)")
	input.PathVar(fs, &o.data, "data", "", "`DIR` for the participant's durable state, such as "+
		"the newest coordinator")
	fs.StringVar(&o.grpc, "grpc", "127.0.0.1:7450", "gRPC `ADDR` for coordinators")
	fs.StringVar(&o.clientAddr, "client-grpc", "", "separate gRPC `ADDR` for clients of --sql or "+
		"--kv, which rejects coordinator calls (default: same as --grpc)")
	fs.StringArrayVar(&o.coordinatorNames, "coordinator-name", nil, "accept only coordinators "+
		"with this `NAME` in their certificate (repeat the flag for more)")
	fs.StringArrayVar(&o.clientNames, "client-name", nil, "restrict --sql and --kv to clients "+
		"with this `NAME` in their certificate, and to --coordinator-name (repeat the flag for "+
		"more)")
	fs.StringVar(&o.http, "http", "127.0.0.1:7451", settings.HTTPUsage)
	input.DurationVar(fs, &o.drain, "drain", 5*time.Second,
		"time limit of an orderly shutdown after SIGTERM")
	settings.AddMaxCalls(fs, &o.maxCalls)
	o.secure.AddFlags(fs)
	o.log.AddFlags(fs)
	return cmd
}

func (o options) validate() error {
	if o.name == "" {
		return exit.Usagef("Give --name NAME, as in the coordinator's --resource NAME=grpc://…",
			"--name must not be empty")
	}
	if err := resource.CheckName(o.name); err != nil {
		return err
	}
	given := 0
	for _, url := range []string{o.postgres, o.mysql, o.kv} {
		if url != "" {
			given++
		}
	}
	if given != 1 {
		return exit.Usagef("Give --postgres env:NAME, --mysql env:NAME or --kv DIR.",
			"exactly one of --postgres, --mysql and --kv must be given")
	}
	if o.kv == "" && o.kvMax != 0 {
		return exit.Usagef("Remove --kv-max-size.",
			"--kv-max-size is only valid with --kv")
	}
	if o.kv == "" && o.data == "" {
		return exit.Usagef("Give --data DIR, on a disk as durable as the database's.",
			"--data must be given for a database: the participant stores there which coordinator "+
				"called last")
	}
	if o.sql != "" && o.postgres == "" {
		return exit.Usagef("", "--sql is only valid with --postgres")
	}
	if len(o.publish) > 0 && o.postgres == "" {
		return exit.Usagef("", "--publish is only valid with --postgres")
	}
	if err := settings.CheckPublish(o.publish); err != nil {
		return err
	}
	if o.sessions < 1 || o.sessions > resource.MaxSessions {
		return exit.Usagef("", "--sql-sessions must be between 1 and %d (got %d)",
			resource.MaxSessions, o.sessions)
	}
	if err := settings.CheckMaxCalls(o.maxCalls); err != nil {
		return err
	}
	return o.validateNames()
}

// run serves until ctx ends.
func (o options) run(ctx context.Context, io ui.IO) (err error) {
	if err := o.validate(); err != nil {
		return err
	}
	log, err := o.log.NewLogger(io)
	if err != nil {
		return err
	}
	log, endLog := serverlog.Sum(log)
	defer endLog()
	face := serve.Config{GRPC: o.grpc, Clients: o.clientAddr, HTTP: o.http, TLS: o.secure.TLS(),
		Insecure: o.secure.Insecure, Service: remote.Service, Logger: log,
		MaxMessage: o.maxMessageSize(), MaxCalls: o.maxCalls,
		Files: resource.FilesNeeded(1, o.sessions)}
	defer o.startTracing(ctx, io, log, &face)()
	listener, err := face.Listen()
	if err != nil {
		return err
	}
	relays, err := relay.Open(dsn.Source{Getenv: io.Getenv}, o.publish, log)
	if err != nil {
		return errors.Join(err, listener.Close())
	}
	defer func() { err = errors.Join(err, relays.Close()) }()
	opened, err := o.openResource(ctx, io, log, relays.Start)
	if err != nil {
		return errors.Join(err, listener.Close())
	}
	defer func() { err = errors.Join(err, opened.Close()) }()
	server, err := o.newServer(opened, log)
	if err != nil {
		return errors.Join(err, listener.Close())
	}
	p := &healthProbe{resource: opened, timeout: probeTimeout, now: io.Now}
	srv := listener.Serve(func(r grpc.ServiceRegistrar) {
		r = authorizingRegistrar{r, o.authorize}
		server.Register(r)
		if store, ok := opened.Manager.(*kv.Store); ok {
			store.Register(r)
		}
	}, serve.NewHandler(serve.NewRegistry(build.Read().Version, checkup.Gauges{TLS: o.secure.TLS()},
		listener.CallLimiter(), relays.Attempts), p.cachedChecks))
	o.printBanner(io, listener, opened)
	addr, _ := listener.Addrs()
	serve.Notify(io.Getenv, log, serve.ServiceReady,
		fmt.Sprintf("serving %s at %s", o.name, addr))
	err = reportHealthUntilStop(ctx, srv, p)
	serve.Notify(io.Getenv, log, serve.ServiceStopping, "finishing running calls")
	if sessions, ok := opened.Manager.(*session.Keeper); ok {
		sessions.Drain() // no coordinator can ask for their votes now
	}
	stop, cancel := context.WithTimeout(context.Background(), o.drain)
	defer cancel()
	srv.Stop(stop)
	return errors.Join(err, server.Close())
}

// maxMessageSize is the larger limit that a service other than ParticipantService needs.
func (o options) maxMessageSize() int {
	switch {
	case o.kv != "":
		return kv.MaxMessage
	case o.sql != "":
		return wire.MaxSQLMessage
	}
	return 0
}

func (o options) openResource(
	ctx context.Context, io ui.IO, log *slog.Logger,
	relay resource.RelayStarter,
) (resource.Opened, error) {
	opts := resource.Options{Logger: log, ExperimentalMySQL: o.experimental, Relay: relay}
	if o.kv != "" {
		return resource.Open(ctx, o.name, resource.Target{Kind: resource.KindKV, Dir: o.kv,
			MaxBytes: int64(o.kvMax)}, opts)
	}
	kind, ref := resource.KindPostgres, o.postgres
	if o.mysql != "" {
		kind, ref = resource.KindMySQL, o.mysql
	}
	src := dsn.Source{Getenv: io.Getenv, Logger: log}
	target, err := resource.ResolveTarget(src, o.name, ref)
	if err != nil {
		return resource.Opened{}, err
	}
	if target.Kind != kind {
		return resource.Opened{}, exit.Usagef("", "--%s must be a %[1]s:// URL (got %s)", kind,
			target)
	}
	if o.ownerRole != "" {
		target.OwnerRole = o.ownerRole
	}
	if o.sql != "" {
		opts.SQL, err = resource.ResolveSQLTarget(src, o.sql)
		if err != nil {
			return resource.Opened{}, err
		}
		opts.Sessions = o.sessions
	}
	return resource.Open(ctx, o.name, target, opts)
}

// newServer returns the gRPC service of the resource, with its durable memory of coordinators.
func (o options) newServer(opened resource.Opened, log *slog.Logger) (*remote.Server, error) {
	cfg := remote.Config{Name: o.name, Resource: opened.Manager, Report: func(err error) {
		log.Warn("cannot write the file of known coordinators; trying again", "err", err)
	}}
	if sessions, ok := opened.Manager.(*session.Keeper); ok {
		cfg.SQL = sessions
	}
	if o.data != "" {
		if err := os.MkdirAll(o.data, 0o700); err != nil {
			return nil, &exit.Error{Code: exit.Refused, What: err.Error(), Err: err,
				Data: "Nothing was started.", Do: "Choose another --data."}
		}
		cfg.FenceFile = filepath.Join(o.data, "fences")
	}
	server, err := remote.NewServer(cfg)
	if err != nil {
		return nil, &exit.Error{Code: exit.Refused, What: err.Error(), Err: err,
			Data: "Nothing was started. Without its file of known coordinators, the participant " +
				"could accept a replaced one.",
			Do: "Restore the file " + cfg.FenceFile + ". If no older coordinator of any log can " +
				"still be running, move it away instead."}
	}
	return server, nil
}

func (o options) printBanner(io ui.IO, listener *serve.Listener, opened resource.Opened) {
	grpcAddr, httpAddr := listener.Addrs()
	fmt.Fprintf(io.Out, "gavel %s participant\n", build.Read().Version)
	fmt.Fprintf(io.Out, "  resource  %s  %s\n", o.name, opened.Target)
	if opened.SQL != nil {
		fmt.Fprintf(io.Out, "  SQL       %s\n", opened.SQL)
	}
	fmt.Fprintf(io.Out, "  gRPC      %s  (%s)\n", grpcAddr, listener.SecurityMode())
	if addr := listener.ClientAddr(); addr != "" {
		fmt.Fprintf(io.Out, "  clients   %s  (%s)\n", addr, listener.SecurityMode())
	}
	fmt.Fprintf(io.Out, "  HTTP      %s  (/metrics /livez /readyz?verbose)\n", httpAddr)
}

// reportHealthUntilStop keeps gRPC's health in step with the resource's, until something ends the
// process.
func reportHealthUntilStop(ctx context.Context, srv *serve.Server, p *healthProbe) error {
	tick := time.NewTicker(unhealthyProbeInterval)
	defer tick.Stop()
	for {
		srv.SetReady(serve.ChecksPassed(p.cachedChecks(ctx)))
		select {
		case <-ctx.Done():
			srv.SetReady(false)
			return nil
		case err := <-srv.Failed():
			return err
		case <-tick.C:
		}
	}
}

const (
	probeTimeout = 2 * time.Second
	// probeInterval bounds how often a resource that was well is asked again, however often a probe
	// comes: the question is a real prepare and rollback, with its fsyncs. One that was not well
	// is asked more often, so that its recovery is seen soon.
	probeInterval          = 10 * time.Second
	unhealthyProbeInterval = time.Second
)

// healthProbe asks the resource how it is, and remembers the answer for a moment. A participant is
// ready when its resource answers and nothing found there would make commits fail.
type healthProbe struct {
	resource resource.Opened
	timeout  time.Duration
	now      func() time.Time

	mu        sync.Mutex
	checkedAt time.Time
	cached    []serve.Check
}

func (p *healthProbe) cachedChecks(ctx context.Context) []serve.Check {
	p.mu.Lock()
	defer p.mu.Unlock()
	interval := probeInterval
	if !serve.ChecksPassed(p.cached) {
		interval = unhealthyProbeInterval
	}
	if p.cached == nil || p.now().Sub(p.checkedAt) >= interval {
		p.cached, p.checkedAt = p.checkResource(ctx), p.now()
	}
	return p.cached
}

func (p *healthProbe) checkResource(ctx context.Context) []serve.Check {
	name := "resource " + p.resource.Name
	describer, ok := p.resource.Manager.(participant.Describer)
	if !ok {
		return []serve.Check{{Name: name, OK: true, Required: true}}
	}
	// A prober that hangs up must not leave its own impatience behind as the answer for others.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), p.timeout)
	defer cancel()
	d, err := describer.Describe(ctx)
	if err != nil {
		return []serve.Check{{Name: name, Required: true, Detail: err.Error()}}
	}
	checks := []serve.Check{{Name: name, OK: true, Required: true,
		Detail: d.Kind + " " + d.Version}}
	for _, c := range d.Findings() {
		if c.Level == participant.LevelOK {
			continue
		}
		detail := c.What
		if c.Fix != "" {
			detail += "; fix: " + c.Fix
		}
		checks = append(checks, serve.Check{Name: c.Level.String(),
			Required: c.Level == participant.LevelFail, Detail: detail})
	}
	return checks
}
