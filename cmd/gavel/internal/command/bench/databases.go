package bench

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui"
	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/lab/bench"
	"github.com/gavel-tx/gavel/internal/lab/child"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/internal/postgres/pglogin"
	"github.com/gavel-tx/gavel/internal/postgres/pgsettings"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// databases are what money is moved between.
type databases struct {
	resources []bench.Resource
	// urls are what the coordinator process gets, one for each resource. They may hold secrets.
	urls []string
	// description is printed before the results.
	description string
	// hasMarkers says that the first of them can keep markers.
	hasMarkers bool
	// servers are our own, if they are.
	servers []*pghost.Server
}

// privateDatabases is how many our two servers have together, so a transaction can have that
// many branches.
const privateDatabases = 8

func (o *options) openDatabases(ctx context.Context, io ui.IO, dir string) (*databases, error) {
	if len(o.resources) > 0 {
		dbs, err := o.resolveGivenDatabases(io)
		if err != nil {
			return nil, err
		}
		return dbs, dbs.detectMarkers(ctx)
	}
	return o.startPrivateDatabases(ctx, io, dir)
}

// resolveGivenDatabases looks up the databases of the command line, in the order of their names.
func (o *options) resolveGivenDatabases(io ui.IO) (*databases, error) {
	dbs := &databases{description: strconv.Itoa(len(o.resources)) + " given databases"}
	src := dsn.Source{Getenv: io.Getenv}
	for _, name := range slices.Sorted(maps.Keys(o.resources)) {
		url, err := src.Lookup(o.resources[name])
		if err != nil {
			return nil, err
		}
		target, err := resource.Parse(url)
		if err == nil && target.Kind != resource.KindPostgres {
			err = exit.Usagef("", "resource %s must be a postgres:// URL",
				name)
		}
		if err == nil && target.Credentials() != nil {
			err = exit.Usagef("Use passfile=FILE, or a URL with the password.", "resource %s: "+
				"gavel bench takes no gavel_password_file or gavel_password_command", name)
		}
		if err != nil {
			return nil, err
		}
		dbs.resources = append(dbs.resources, bench.Resource{Name: name, DSN: target.DSN,
			OwnerRole: target.OwnerRole})
		dbs.urls = append(dbs.urls, url)
	}
	return dbs, nil
}

// detectMarkers asks the first of given databases whether decisions can be left to it.
func (d *databases) detectMarkers(ctx context.Context) error {
	cfg, err := pglogin.ParseDSN(d.resources[0].DSN)
	if err != nil {
		return fmt.Errorf("%w: resource %s: %w", bench.ErrConfig, d.resources[0].Name, err)
	}
	pgsettings.Configure(&cfg.ConnConfig.Config)
	conn, err := pgconn.ConnectConfig(ctx, &cfg.ConnConfig.Config)
	if err != nil {
		return fmt.Errorf("%w: resource %s: %w", bench.ErrUnreachable, d.resources[0].Name,
			pglogin.ExplainError(err))
	}
	defer conn.Close(context.WithoutCancel(ctx))
	setup, err := pgbranch.LookMarkers(ctx, conn)
	d.hasMarkers = setup.Usable()
	return err
}

// startPrivateDatabases starts two servers, and sets up their databases with `gavel init`.
func (o *options) startPrivateDatabases(
	ctx context.Context, io ui.IO, dir string,
) (_ *databases, err error) {
	inst, err := pghost.Ensure(ctx, io.Err)
	if errors.Is(err, pghost.ErrNoPostgres) {
		return nil, &exit.Error{Code: exit.Unreachable, Err: err, What: err.Error(),
			Do: "Install PostgreSQL, or name two databases with --resource."}
	}
	if err != nil {
		return nil, err
	}
	version, _, _ := strings.Cut(inst.Version, " ")
	dbs := &databases{description: "two private PostgreSQL " + version + " servers, fsync on"}
	defer func() {
		if err != nil {
			err = errors.Join(err, dbs.stop(context.WithoutCancel(ctx)))
		}
	}()
	settings := bench.ServerSettings(slices.Max(o.clients))
	dbs.servers, err = inst.StartAll(ctx, pghost.Config{Name: "bench_a", Settings: settings},
		pghost.Config{Name: "bench_b", Settings: settings})
	if err != nil {
		return dbs, err
	}
	var names []string
	for i := range privateDatabases {
		names = append(names, fmt.Sprintf("bank_%d", i+1))
	}
	if _, err := child.Init(ctx, o.binary, dir, dbs.servers, names); err != nil {
		return dbs, err
	}
	for i, name := range names {
		srv := dbs.servers[i%len(dbs.servers)]
		if err := srv.Exec(ctx, name, grantsSQL); err != nil {
			return dbs, err
		}
		dbs.addPrivate(name, srv.DSN(name))
	}
	dbs.hasMarkers = true
	return dbs, nil
}

// grantsSQL lets the benchmark create its table, and audit and remove its markers.
const grantsSQL = `GRANT CREATE ON SCHEMA public TO ` + child.ApplicationRole + `;
	GRANT SELECT, DELETE ON gavel.marker TO ` + child.ApplicationRole

// addPrivate adds a database. The application and the coordinators use the roles of `gavel init`.
func (d *databases) addPrivate(name, superuserURL string) {
	urls := child.URLsFor(superuserURL)
	d.resources = append(d.resources, bench.Resource{Name: name, DSN: urls.Application,
		CoordinatorDSN: urls.Coordinator, OwnerRole: child.OwnerRole})
	d.urls = append(d.urls, urls.Resource)
}

// processes are those of the databases, as far as they are ours, and of a coordinator.
func (d *databases) processes(c *child.Process) bench.Processes {
	p := bench.Processes{Coordinator: c.PID()}
	for _, srv := range d.servers {
		p.Databases = append(p.Databases, srv.PID())
	}
	return p
}

func (d *databases) stop(ctx context.Context) error { return pghost.StopAll(ctx, d.servers...) }
