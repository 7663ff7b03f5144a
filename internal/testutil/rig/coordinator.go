package rig

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/goccy/go-yaml"

	"github.com/gavel-tx/gavel/client/remote"
	"github.com/gavel-tx/gavel/txn"
)

func (r *Rig) startSidecars(ctx context.Context) error {
	for _, d := range r.Databases {
		if !d.config.Sidecar {
			continue
		}
		p, err := r.NewServer(d.Name, "participant", "--name", d.Name, "--log-format", "json",
			"--data", filepath.Join(r.Dir, "sidecar-"+d.Name))
		if err != nil {
			return err
		}
		url, err := r.Route(p, d.ResourceURL())
		if err != nil {
			return err
		}
		d.Sidecar, p.Args = p, append(p.Args, "--"+d.kind(), url)
		if d.config.Execute {
			p.Args = append(p.Args, "--sql", d.FlagURL(AppRole))
		}
		if err := p.Restart(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (r *Rig) startCoordinators(ctx context.Context) (err error) {
	if r.config.Coordinators == 0 {
		return nil
	}
	for range r.config.Coordinators {
		if _, err := r.StartCoordinator(ctx); err != nil {
			return err
		}
		if _, err := r.AwaitOwner(ctx); err != nil {
			return err
		}
	}
	if r.Conn, err = r.Dial(); err != nil {
		return err
	}
	return AwaitResources(ctx, r.Conn, r.Names()...)
}

// StartCoordinator is [Rig.NewCoordinator] with a start. It returns when the process listens.
func (r *Rig) StartCoordinator(ctx context.Context, flags ...string) (*Process, error) {
	p, err := r.NewCoordinator(flags...)
	if err != nil {
		return nil, err
	}
	return p, p.Restart(ctx)
}

// NewCoordinator appends a process to Coordinators, and does not start it. The flags follow
// Config.Flags.
func (r *Rig) NewCoordinator(flags ...string) (*Process, error) {
	name := fmt.Sprint("coordinator-", len(r.Coordinators))
	file := filepath.Join(r.Dir, name+".yaml")
	p, err := r.NewServer(name,
		slices.Concat([]string{"coordinator", "--config", file}, r.config.Flags, flags)...)
	if err != nil {
		return nil, err
	}
	settings, err := r.deriveSettings(p)
	if err != nil {
		return nil, err
	}
	text, err := yaml.Marshal(settings)
	if err != nil {
		return nil, err
	}
	r.Coordinators, p.SettingsFile = append(r.Coordinators, p), file
	return p, os.WriteFile(file, text, 0o600)
}

// deriveSettings returns init's settings with the addresses that one coordinator uses.
func (r *Rig) deriveSettings(p *Process) (settings map[string]any, err error) {
	text, err := os.ReadFile(r.SettingsFile)
	if err = errors.Join(err, yaml.Unmarshal(text, &settings)); err != nil {
		return nil, err
	}
	route := func(from Part, url string) string {
		routed, routeErr := r.Route(from, url)
		err = errors.Join(err, routeErr)
		return routed
	}
	resources := map[string]string{}
	for _, d := range r.Databases {
		url, execute := d.ResourceURL(), d.Name+"="+d.FlagURL(AppRole)
		if d.Sidecar != nil {
			url, execute = "grpc://"+d.Sidecar.GRPC, d.Name
		}
		if resources[d.Name] = route(p, url); d.config.Execute {
			p.Args = append(p.Args, "--execute", execute)
		}
	}
	settings["resource"], settings["data"] = resources, route(p, r.Log)
	settings["grpc"], settings["http"], settings["log-format"] = p.GRPC, p.HTTP, "json"
	if r.config.Links && r.config.Log != LogInDirectory {
		// Only the other coordinators dial this address.
		var first Part
		if len(r.Coordinators) > 0 {
			first = r.Coordinators[0]
		}
		settings["advertise"] = route(first, p.GRPC)
	}
	if settings["witness"] != nil {
		dir := filepath.Join(r.Dir, p.Name+"-witness")
		settings["witness"], err = dir, errors.Join(err, os.Mkdir(dir, 0o700))
	}
	return settings, err
}

// GRPC returns the gRPC addresses of all coordinators, separated by commas.
func (r *Rig) GRPC() string { return r.joinAddresses(func(p *Process) string { return p.GRPC }) }

// URL returns the HTTP URLs of all coordinators, separated by commas.
func (r *Rig) URL() string { return r.joinAddresses((*Process).URL) }

func (r *Rig) joinAddresses(addressOf func(*Process) string) string {
	var all []string
	for _, p := range r.Coordinators {
		all = append(all, addressOf(p))
	}
	return strings.Join(all, ",")
}

// Dial connects to all coordinators without TLS, until [Rig.Close].
func (r *Rig) Dial(options ...remote.Option) (*remote.Client, error) {
	if len(r.Coordinators) == 0 {
		return nil, errors.New("the installation has no coordinator")
	}
	conn, err := remote.Dial(r.GRPC(), append(options, remote.WithInsecure())...)
	if err == nil {
		r.addCloser(conn.Close)
	}
	return conn, err
}

// AwaitOwner returns the coordinator that owns the log.
func (r *Rig) AwaitOwner(ctx context.Context) (owner *Process, err error) {
	err = retry(ctx, "an owner", func(ctx context.Context) error {
		for _, owner = range r.Coordinators {
			if owner.Probe(ctx, "/ownerz") {
				return nil
			}
		}
		return errors.New("no coordinator owns the log")
	})
	return owner, err
}

// Coordinator is an embedded coordinator, or a connection to coordinators.
type Coordinator interface {
	Begin(context.Context, txn.BeginRequest) (txn.Begun, error)
	Rollback(ctx context.Context, id txn.ID, reason string) (txn.Result, error)
	Outcome(context.Context, txn.ID) (txn.Result, error)
}

// AwaitResources waits until a coordinator accepts transactions at each of the resources.
func AwaitResources(ctx context.Context, c Coordinator, names ...string) error {
	for _, name := range names {
		err := retry(ctx, "the resource "+name, func(ctx context.Context) error {
			begun, err := c.Begin(ctx, txn.BeginRequest{Resources: []string{name}})
			if err == nil {
				_, err = c.Rollback(ctx, begun.ID, "readiness check")
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}
