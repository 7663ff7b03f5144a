package main

import (
	"context"
	"strings"

	"github.com/gavel-tx/gavel/internal/testutil/rig"
)

// installation is a pair of databases with its coordinator.
type installation struct {
	rig         *rig.Rig
	coordinator *rig.Process
	// serverPIDs are the processes of the database servers, if their CPU time is reported.
	serverPIDs []int
	// sums follow from the transfers that the workers have reported.
	sums sums
}

func newInstallation(r *rig.Rig) *installation {
	i := &installation{rig: r}
	for _, d := range r.Databases {
		i.serverPIDs = append(i.serverPIDs, d.Server().PID())
	}
	return i
}

// restartCoordinator starts a coordinator that reaches the databases through a route.
func (i *installation) restartCoordinator(ctx context.Context, via route) (err error) {
	if i.coordinator != nil {
		i.coordinator.Kill()
	}
	args := []string{"coordinator", "--data", i.rig.Log}
	for _, d := range i.rig.Databases {
		addr, err := via(ctx, d.Addr())
		if err != nil {
			return err
		}
		reroute := strings.NewReplacer(d.Addr(), addr).Replace
		args = append(args, "--resource", d.Name+"="+reroute(d.ResourceURL()),
			"--execute", d.Name+"="+reroute(d.FlagURL(rig.AppRole)))
	}
	if i.coordinator, err = i.rig.NewServer("coordinator", args...); err != nil {
		return err
	}
	if err := i.coordinator.Restart(ctx); err != nil {
		return err
	}
	return i.coordinator.AwaitReady(ctx)
}

// findInstallation returns the installation that a worker is connected to.
func (c *comparison) findInstallation(w *worker) *installation {
	if w.hasDelegate() {
		return c.withDelegate
	}
	return &c.installation
}

func (c *comparison) restartCoordinators(ctx context.Context, via route) error {
	if err := c.restartCoordinator(ctx, via); err != nil || c.withDelegate == nil {
		return err
	}
	return c.withDelegate.restartCoordinator(ctx, via)
}
