package coordinator

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/packaging/build"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/console"
)

// newConsole makes the console, which shows this coordinator to browsers.
func (p *process) newConsole(metrics prometheus.Gatherer) *console.Console {
	return console.New(console.Config{API: p.api, Metrics: metrics, Checks: p.readinessChecks,
		Prepared: p.frontend.Prepared, Site: p.describeSite, Version: build.Read().Version,
		Outboxes: &outboxes{process: p}, Locks: &p.frontend, CompleteCommand: p.completeCommand,
		TLS: !p.settings.TLS().IsZero(), Proves: p.verifyToken, Health: p.metrics.Health,
		KnownDatabases: p.listKnownDatabases()})
}

// describeSite describes the coordinators of the log, as far as this one knows them.
func (p *process) describeSite(ctx context.Context) console.Site {
	s := console.Site{Place: p.settings.Data, Shared: p.store != nil}
	s.GRPC, s.HTTP = p.listener.Addrs()
	listStandbys := p.listener.Peers().ListStandbys
	if p.replica != nil {
		s.GRPC, listStandbys = p.store.Address, p.replica.Standbys
	}
	if c := p.frontend.active.Load(); c != nil {
		s.Owns, s.Log, s.Epoch = true, c.LogID().String(), uint64(c.Epoch())
		s.Standbys = listStandbys()
		s.LostStandbys = p.findLostStandbys()
		return s
	}
	if why := p.frontend.openErr; why != nil {
		s.Unopened = &console.Unopened{Why: why.What, Data: why.Data, Do: why.Do}
	}
	if p.store == nil {
		return s
	}
	tip, err := p.store.Tip(ctx)
	if err != nil {
		s.Problem = err.Error()
		return s
	}
	s.Log, s.Epoch, s.Owner = tip.Log.String(), uint64(tip.Epoch), tip.Address
	return s
}
