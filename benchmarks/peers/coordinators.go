package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/gavel-tx/gavel/internal/lab/child"
	"github.com/gavel-tx/gavel/internal/lab/etcdhost"
)

// startCoordinators runs `gavel init`, and starts an owner and a standby with its settings.
func (d *deployment) startCoordinators(ctx context.Context) error {
	log, err := d.startLogStore(ctx)
	if err != nil {
		return err
	}
	settings, err := d.runInit(ctx, log)
	if err == nil && d.hasSidecar {
		settings, err = d.startSidecar(ctx, settings)
	}
	if err != nil {
		return err
	}
	for _, name := range []string{"first", "second"} {
		if err := d.startCoordinator(ctx, name, settings); err != nil {
			return err
		}
	}
	return nil
}

// startLogStore returns the URL for `gavel init`.
func (d *deployment) startLogStore(ctx context.Context) (url string, err error) {
	if !d.hasEtcd {
		if d.logServer, err = d.startServer(ctx); err != nil {
			return "", err
		}
		return d.logServer.TCPDSN("gavel"), nil
	}
	d.etcd, err = etcdhost.Start(ctx, etcdhost.Config{Program: d.rig.etcd, Members: 3})
	if err != nil {
		return "", err
	}
	d.onClose(d.etcd.Stop)
	for _, m := range d.etcd.Members {
		d.parts[m.Address] = &part{pid: m.PID, kill: m.Kill, restart: m.Launch}
	}
	return d.etcd.URL("bank"), nil
}

func (d *deployment) findEtcdLeader(ctx context.Context) (*part, error) {
	conn, err := clientv3.New(clientv3.Config{Endpoints: d.etcd.Addresses()})
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	for _, addr := range d.etcd.Addresses() {
		status, err := conn.Status(ctx, addr)
		if err != nil {
			return nil, err
		}
		if status.Leader == status.Header.MemberId {
			return d.parts[addr], nil
		}
	}
	return nil, errors.New("etcd has no leader")
}

// runInit returns the text of the settings file.
func (d *deployment) runInit(ctx context.Context, log string) (string, error) {
	file := filepath.Join(d.dir, "init", "coordinator.yaml")
	var p child.Process
	if !d.hasEtcd {
		// The URL has a password.
		p.Env, log = []string{"LOG_ADMIN=" + log}, "env:LOG_ADMIN"
	}
	p.Args = append(p.Args, "--data", log)
	for _, b := range d.banks {
		p.AddResource("--resource", b.name, b.server.TCPDSN(b.name))
	}
	if err := d.rig.applyInit(ctx, file, &p); err != nil {
		return "", err
	}
	settings, err := os.ReadFile(file)
	return string(settings), err
}

// applyInit runs `gavel init` with the flags and variables of p, and writes the settings to file.
func (r *rig) applyInit(ctx context.Context, file string, p *child.Process) error {
	cmd := exec.CommandContext(ctx, r.Gavel, "init", "--apply", "--config", file,
		"--application", child.ApplicationRole, "--grpc", formatAddr(0), "--http", formatAddr(0))
	cmd.Args = append(cmd.Args, p.Args...)
	// The user's variables may name a real installation, which init must not change.
	cmd.Env = p.Env
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("gavel init: %w\n%s", err, out)
	}
	return nil
}

// addProcess returns a gavel process that has its addresses, and is not started yet.
func (d *deployment) addProcess(name string) (*child.Process, error) {
	grpc, grpcErr := reserveAddr()
	http, httpErr := reserveAddr()
	p := &child.Process{Binary: d.rig.Gavel, GRPC: grpc, HTTP: http,
		Journal: filepath.Join(d.journals, name+".journal")}
	d.parts[grpc] = &part{pid: p.PID, kill: p.Kill, restart: p.Start}
	d.parts[http] = d.parts[grpc]
	return p, errors.Join(grpcErr, httpErr)
}

func (d *deployment) launch(ctx context.Context, p *child.Process, args ...string) error {
	p.Args = args
	d.onClose(func(context.Context) error { p.Kill(); return nil })
	return p.Launch(ctx)
}

var (
	addrPattern     = regexp.MustCompile(`127\.0\.0\.1:[1-9]\d*`)
	bankBURLPattern = regexp.MustCompile(`postgres(ql)?://\S+/bank_b\?[^\s"']+`)
)

// reroute replaces each address in a text by the address that a process must dial.
func (d *deployment) reroute(ctx context.Context, p *child.Process, text string) (string, error) {
	var errs []error
	text = addrPattern.ReplaceAllStringFunc(text, func(target string) string {
		addr, err := d.routeFrom(d.parts[p.GRPC])(ctx, target)
		errs = append(errs, err)
		return addr
	})
	return text, errors.Join(errs...)
}

// startSidecar returns settings that have the sidecar in place of bank_b.
func (d *deployment) startSidecar(ctx context.Context, settings string) (_ string, err error) {
	if d.sidecar, err = d.addProcess("sidecar"); err != nil {
		return "", err
	}
	url := bankBURLPattern.FindString(settings)
	routed, err := d.reroute(ctx, d.sidecar, url)
	if err != nil {
		return "", err
	}
	err = d.launch(ctx, d.sidecar, "participant", "--name", d.banks[bankB].name,
		"--postgres", routed, "--data", filepath.Join(d.dir, "sidecar"))
	return strings.Replace(settings, url, "grpc://"+d.sidecar.GRPC, 1), err
}

func (d *deployment) startCoordinator(ctx context.Context, name, settings string) error {
	p, err := d.addProcess(name)
	if err != nil {
		return err
	}
	d.coordinators = append(d.coordinators, p)
	if settings, err = d.reroute(ctx, p, settings); err != nil {
		return err
	}
	file := filepath.Join(d.dir, name+".yaml")
	if err := os.WriteFile(file, []byte(settings), 0o600); err != nil {
		return err
	}
	// Only the other coordinator dials this address. The first coordinator becomes the owner.
	var other *part
	if p != d.coordinators[0] {
		other = d.parts[d.coordinators[0].GRPC]
	}
	advertised, err := d.routeFrom(other)(ctx, p.GRPC)
	if err != nil {
		return err
	}
	err = d.launch(ctx, p, "coordinator", "--config", file, "--advertise", advertised)
	if err == nil {
		_, err = d.coordinators.AwaitOwner(ctx)
	}
	return err
}
