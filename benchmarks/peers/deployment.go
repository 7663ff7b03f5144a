package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/gavel-tx/gavel/internal/lab/child"
	"github.com/gavel-tx/gavel/internal/lab/etcdhost"
	"github.com/gavel-tx/gavel/participant/postgres/pghost"
)

// The indexes of a deployment's databases. Only bankB ever fails. The other two share a server.
const (
	bankA = iota
	bankB
	bankC
)

const (
	pollInterval = 20 * time.Millisecond
	// stepTimeout limits the steps that are not measured, such as the set-up.
	stepTimeout = 3 * time.Minute
)

// part is a process that can fail.
type part struct {
	pid         func() int
	kill        func()
	restart     func(context.Context) error
	hasChildren bool
}

// layout says what a deployment has in addition to its databases.
type layout struct {
	hasCoordinators, hasSidecar, hasEtcd bool
	// hasLinks makes the parts reach each other through links.
	hasLinks bool
}

// deployment has the private servers and processes of one measurement.
type deployment struct {
	layout
	rig           *rig
	dir, journals string

	banks        [3]bank
	logServer    *pghost.Server
	etcd         *etcdhost.Cluster
	sidecar      *child.Process
	coordinators child.Cluster
	// parts has each server under each of its addresses.
	parts  map[string]*part
	links  []*link
	ledger ledger

	cleanups []func(context.Context) error
}

// useTemplate lets later servers copy their files, which needs much less CPU time than initdb.
func (r *rig) useTemplate(ctx context.Context) error {
	srv, err := r.Postgres.Start(ctx, pghost.Config{KeepDir: true})
	if err != nil {
		return err
	}
	former := os.Getenv(pghost.TemplateVariable)
	r.Defer(func(context.Context) error {
		return errors.Join(os.Setenv(pghost.TemplateVariable, former), os.RemoveAll(srv.Dir()))
	})
	return errors.Join(srv.Stop(ctx), os.Setenv(pghost.TemplateVariable, srv.Dir()))
}

// newDeployment starts nothing. The name must be unique, and is used as a relative path.
func (r *rig) newDeployment(name string, l layout) *deployment {
	d := &deployment{layout: l, rig: r, dir: filepath.Join(r.Dir, name), parts: map[string]*part{}}
	d.journals = d.dir
	if r.journals != "" {
		d.journals = filepath.Join(r.journals, name)
	}
	return d
}

// start needs a call of close, also after an error.
func (d *deployment) start(ctx context.Context) error {
	if err := errors.Join(os.MkdirAll(d.dir, 0o700), os.MkdirAll(d.journals, 0o755)); err != nil {
		return err
	}
	if err := d.startBanks(ctx); err != nil || !d.hasCoordinators {
		return err
	}
	return d.startCoordinators(ctx)
}

func (d *deployment) onClose(f func(context.Context) error) { d.cleanups = append(d.cleanups, f) }

func (d *deployment) close(ctx context.Context) (err error) {
	for _, cleanup := range slices.Backward(d.cleanups) {
		err = errors.Join(err, cleanup(context.WithoutCancel(ctx)))
	}
	return err
}

func (d *deployment) startServer(ctx context.Context) (*pghost.Server, error) {
	// init would choose this value, and ask for a restart.
	srv, err := d.rig.Postgres.Start(ctx,
		pghost.Config{Settings: map[string]string{"max_prepared_transactions": "100"}})
	if err != nil {
		return nil, err
	}
	d.onClose(srv.Stop)
	d.parts[formatAddr(srv.Port())] = &part{pid: srv.PID, kill: srv.Kill, restart: srv.Restart,
		hasChildren: true}
	return srv, nil
}

func (d *deployment) startBanks(ctx context.Context) (err error) {
	var servers [2]*pghost.Server
	for i := range servers {
		if servers[i], err = d.startServer(ctx); err != nil {
			return err
		}
		at, err := bank{server: servers[i]}.routeURL(ctx, direct)
		if err != nil {
			return err
		}
		password, _ := at.User.Password()
		// The limit reserves connections for a new coordinator.
		err = servers[i].Exec(ctx, "postgres", fmt.Sprintf(
			"CREATE ROLE %s LOGIN PASSWORD '%s' CONNECTION LIMIT 89", child.ApplicationRole,
			password))
		if err != nil {
			return err
		}
	}
	for i, name := range []string{"bank_a", "bank_b", "bank_c"} {
		d.banks[i] = bank{name: name, server: servers[i%len(servers)]}
		b := &d.banks[i]
		if err := b.server.CreateDatabase(ctx, name); err != nil {
			return err
		}
		if err := b.createAccounts(ctx); err != nil {
			return err
		}
		if err := b.reconnect(ctx); err != nil {
			return err
		}
		d.onClose(func(ctx context.Context) error { return b.admin.Close(ctx) })
	}
	return nil
}

func (d *deployment) partOf(srv *pghost.Server) *part { return d.parts[formatAddr(srv.Port())] }

// routeFrom returns the route on which a part reaches the deployment's servers.
func (d *deployment) routeFrom(from *part) route {
	if !d.hasLinks {
		return direct
	}
	return func(_ context.Context, target string) (string, error) {
		l, err := openLink(from, d.parts[target], target)
		if err != nil {
			return "", err
		}
		d.links = append(d.links, l)
		d.onClose(l.close)
		return l.addr, nil
	}
}

func (d *deployment) selectLinks(matches func(*link) bool) []*link {
	return slices.DeleteFunc(slices.Clone(d.links), func(l *link) bool { return !matches(l) })
}
