package main

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/replica"
	"github.com/gavel-tx/gavel/internal/lab/bench"
	"github.com/gavel-tx/gavel/internal/testutil/apphost"
	"github.com/gavel-tx/gavel/internal/testutil/rig"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/participant/witness"
	"github.com/gavel-tx/gavel/txlog/pglog"
)

// appConfig describes an application that embeds a coordinator.
type appConfig struct {
	Banks     []bench.Resource
	LogKind   rig.LogKind
	Log       string
	IsReplica bool
}

func setUpApp(ctx context.Context, host *apphost.App, cfg appConfig) error {
	for _, b := range cfg.Banks {
		url := b.CoordinatorDSN + "&gavel_owner_role=" + b.OwnerRole
		if err := host.AddDatabase(ctx, b.Name, b.DSN, url); err != nil {
			return err
		}
	}
	decider, err := openDecider(ctx, host, cfg)
	if err != nil {
		return err
	}
	line := bench.SDKLine(client.New(decider), host.DBs, false)
	apphost.Handle(host, "load", func(ctx context.Context, l loadRequest) ([]time.Duration, error) {
		return line.ClosedLoop(ctx, l.Clients, l.Duration)
	})
	return nil
}

func openDecider(ctx context.Context, host *apphost.App, cfg appConfig) (client.Decider, error) {
	place := pglog.Config{DSN: cfg.Log}
	switch {
	case cfg.IsReplica:
		return host.OpenReplica(ctx, replica.Config{Log: place})
	case cfg.LogKind == rig.LogInDirectory:
		return coordinator.Open(ctx, coordinator.Config{Dir: cfg.Log, Resources: host.Resources})
	}
	log, err := pglog.Dial(place)
	if err != nil {
		return nil, err
	}
	witnesses := map[string]participant.Resource{}
	for _, r := range host.Resources {
		witnesses[r.Name] = r.Manager
	}
	return coordinator.Open(ctx, coordinator.Config{Tenure: pglog.Tenure{Store: log.Store()},
		Resources: host.Resources,
		Witness:   witness.NewGroup(witness.Config{Resources: witnesses, LogServer: log.System})})
}

type loadRequest struct {
	Clients  int
	Duration time.Duration
}

// newAppLoad returns a load whose clients are spread over application processes.
func newAppLoad(all ...*apphost.Process) bench.Load {
	return func(ctx context.Context, clients int, d time.Duration) ([]time.Duration, error) {
		latencies := make([][]time.Duration, len(all))
		var group errgroup.Group
		for i, p := range all {
			group.Go(func() (err error) {
				latencies[i], err = apphost.Call[[]time.Duration](ctx, p, "load",
					loadRequest{Clients: (clients + i) / len(all), Duration: d})
				return err
			})
		}
		err := group.Wait()
		return slices.Concat(latencies...), err
	}
}
