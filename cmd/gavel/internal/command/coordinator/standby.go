package coordinator

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/witnesses"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/serve"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/term/exit"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/internal/node"
	"github.com/gavel-tx/gavel/txlog/etcdlog"
)

// logConnectTimeout bounds how long a start waits for the log's server. Later a standby waits for
// as long as it takes.
const logConnectTimeout = 10 * time.Second

// runWithSharedLog serves with a shared log: as a standby, as its owner, and as a standby again.
func (p *process) runWithSharedLog(ctx context.Context, face serve.Config) error {
	if err := checkShareable(p.resources); err != nil {
		return errors.Join(err, p.listener.Close())
	}
	tip, err := p.connectToLog(ctx)
	if err != nil {
		return errors.Join(exit.WrapLogError(p.settings.Data, err), p.listener.Close())
	}
	defer p.frontend.witnesses.Close()
	defer p.store.Close()
	p.startServers(face)
	p.printBanner(fmt.Sprintf("id %s  epoch %d  (shared)", tip.Log, tip.Epoch))
	p.notifyStandby()
	p.warnOfUnknownQuota(ctx)
	if p.settings.AcceptNoWitness {
		p.log.Warn("the log goes on without a witness if it has none; a log that is set back may " +
			"go unnoticed")
	}
	if err = p.competeForLog(ctx); err == nil && p.frontend.active.Load() == nil {
		if err := p.announceStop(ctx); err != nil {
			p.log.Info("cannot notify the owner, which may report this standby as lost", "err", err)
		}
	}
	return p.shutdown(err)
}

// warnOfUnknownQuota reports that the guard at 80 % of etcd's quota is off.
func (p *process) warnOfUnknownQuota(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if _, quota, err := p.store.KV.Space(ctx); err == nil && quota == 0 {
		p.log.Warn("etcd does not report its quota; transactions go on until it is full")
	}
}

// notifyStandby tells a service manager that this process has started, although another one may own
// the log for weeks.
func (p *process) notifyStandby() {
	serve.Notify(p.io.Getenv, p.log, serve.ServiceReady, "standby: another coordinator may own "+
		"the log")
}

// checkShareable returns an error if another coordinator could not reach a resource.
func checkShareable(opened []resource.Opened) error {
	for _, o := range opened {
		if o.Kind == resource.KindKV {
			return exit.Usagef("Run `gavel participant --kv DIR` next to the store, and name its "+
				"grpc:// address here.",
				"resource %s: a kv:DIR is on this machine alone, and another coordinator could "+
					"not finish its branches", o.Name)
		}
	}
	return nil
}

// connectToLog finds out whether the server has the log, and is fit for it.
func (p *process) connectToLog(ctx context.Context) (_ etcdlog.Tip, err error) {
	ctx, cancel := context.WithTimeout(ctx, logConnectTimeout)
	defer cancel()
	p.frontend.witnesses, p.store, err = witnesses.Connect(ctx,
		witnesses.Config{Dir: p.settings.Witness,
			IsOptional: p.settings.AcceptNoWitness, Resources: p.resources, Logger: p.log},
		p.settings.Data, logstore.Options{Getenv: p.io.Getenv})
	if err != nil {
		return etcdlog.Tip{}, err
	}
	p.cfg.Witness = p.frontend.witnesses
	tip, err := p.store.Check(ctx)
	if err == nil {
		p.store.Address, err = advertisedAddress(p.settings.Advertise, p.listener)
	}
	if err != nil {
		return tip, errors.Join(err, p.store.Close(), p.frontend.witnesses.Close())
	}
	return tip, nil
}

// competeForLog runs the loop of a standby until ctx ends, or the log or a server fails.
func (p *process) competeForLog(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	failed := make(chan error, 1)
	go func() {
		defer close(failed)
		select {
		case err := <-p.srv.Failed():
			failed <- err
			cancel()
		case <-ctx.Done():
		}
	}()
	loop := node.Loop{Store: p.store.Store, Config: p.cfg, Logger: p.log}
	err := loop.Run(ctx, p)
	if err != nil && p.frontend.active.Load() == nil {
		err = exit.WrapLogError(p.settings.Data, err)
	}
	cancel()
	return errors.Join(<-failed, err)
}

// Serve implements node.Process.
func (p *process) Serve(ctx context.Context, c *coordinator.Coordinator) error {
	p.listener.Peers().StartTenure(p.store.Address)
	p.activate(c)
	p.notifyServing(c)
	return p.waitForStop(ctx, c)
}

// StepDown implements node.Process. Callers that wait ask the new owner.
func (p *process) StepDown(c *coordinator.Coordinator) {
	p.metrics.Watch(nil)
	p.frontend.active.Store(nil)
	p.frontend.ownerAddr.Store(nil)
	p.api.EndSessions()
	_ = c.Close() // the log has said all that there is: it has another owner
	// Behind a load balancer, each pooled connection would cost its client one refused attempt.
	p.srv.CloseIdleHTTP()
	p.restoreResources()
	_ = p.frontend.added.close() // what operators have added ends with the coordinator
	p.notifyStandby()
}

// standbyChecks are the lines of /readyz at a standby. It is ready if it could take over.
func (p *process) standbyChecks(ctx context.Context) []serve.Check {
	check := serve.Check{Name: "standby", Required: true}
	tip, err := p.store.Tip(ctx)
	if err != nil {
		check.Detail = err.Error()
		return []serve.Check{check}
	}
	p.frontend.ownerAddr.Store(&tip.Address)
	check.OK, check.Detail = true, "waits for the log, whose owner is "+p.frontend.describeOwner()
	return []serve.Check{check, {Name: "log", OK: true, Required: true,
		Detail: fmt.Sprintf("epoch %d, LSN %d", tip.Epoch, tip.LSN)}}
}

// restoreResources undoes what operators have added, removed and paused: the next coordinator of
// this process has the resources of the settings.
func (p *process) restoreResources() {
	p.frontend.added.mu.Lock()
	defer p.frontend.added.mu.Unlock()
	for name := range p.frontend.added.opened {
		p.frontend.witnesses.Remove(name)
	}
	for _, o := range p.resources {
		p.frontend.witnesses.Add(o.Name, o.Manager)
		o.StartRelay()
	}
}
