package coordinator

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/checkup"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/server/serve"
	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/metrics"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/internal/logstore"
	"github.com/gavel-tx/gavel/internal/node"
)

// readyPollInterval is the time between two looks at readiness, for gRPC's health service. Clients
// wait for a coordinator that has taken over, so the first looks follow each other sooner.
const (
	readyPollInterval = 50 * time.Millisecond
	fastPollInterval  = 5 * time.Millisecond
	maxFastPolls      = 400
)

func (p *process) watchReady(ctx context.Context) {
	for polls := 0; ; polls++ {
		ready := serve.ChecksPassed(p.readinessChecks(ctx))
		if ctx.Err() != nil {
			return
		}
		p.srv.SetReady(ready)
		interval := readyPollInterval
		if !ready && polls < maxFastPolls {
			interval = fastPollInterval
		}
		if !pause.For(ctx, interval) {
			return
		}
	}
}

// ownerChecks are the lines of /ownerz: those of /readyz, at the owner of the log alone.
func (p *process) ownerChecks(ctx context.Context) []serve.Check {
	owner := serve.Check{Name: "owner of the log", OK: p.frontend.active.Load() != nil,
		Required: true}
	if !owner.OK && p.frontend.openErr == nil {
		owner.Detail = "this is a standby; the owner is " + p.frontend.describeOwner()
	}
	return append([]serve.Check{owner}, p.readinessChecks(ctx)...)
}

// readinessChecks are the lines of /readyz. A coordinator is ready when it takes new transactions,
// decides them, and has registered every resource, or failed to. A resource that does not answer
// does not make it unready: that would take all others away as well.
func (p *process) readinessChecks(ctx context.Context) []serve.Check {
	if why := p.frontend.openErr; why != nil {
		return []serve.Check{{Name: "log", Required: true, Detail: why.What}}
	}
	accepting := serve.Check{Name: "accepting", OK: true, Required: true}
	select {
	case <-p.draining:
		accepting.OK, accepting.Detail = false, "shutting down"
	default:
	}
	c := p.frontend.active.Load()
	if c == nil {
		return append([]serve.Check{accepting}, p.standbyChecks(ctx)...)
	}
	all := append([]serve.Check{accepting}, p.logChecks(ctx, c)...)
	status, err := c.Resources(ctx)
	if err != nil {
		return append(all, serve.Check{Name: "loop", Required: true, Detail: err.Error()})
	}
	contacted := serve.Check{Name: "resources contacted", OK: true, Required: p.store == nil}
	for _, r := range status {
		if !r.Registered && r.Err == nil {
			contacted.OK = false
		}
		all = append(all, resourceCheck(r))
	}
	return append(all, contacted)
}

// logChecks are about the log and where it is kept.
func (p *process) logChecks(ctx context.Context, c *node.Owner) []serve.Check {
	log := serve.Check{Name: "log", OK: true, Required: true}
	if err := cmp.Or(c.Err(), c.LogMissing()); err != nil {
		log.OK, log.Detail = false, err.Error()
	}
	// Clients of a shared log call only a coordinator that is ready. Running transactions and
	// questions for outcomes need neither room nor every resource.
	isLocalLog := p.store == nil
	room := serve.Check{Name: "disk", OK: c.Room(), Required: isLocalLog}
	if !room.OK {
		room.Detail = p.describeFullLog(c)
	}
	all := []serve.Check{log, room}
	if !isLocalLog {
		server := serve.Check{Name: logstore.ServerName(p.settings.Data), OK: c.Reachable(),
			Required: true}
		if !server.OK {
			server.Detail = "no answer: no transaction can begin, and commits wait"
		}
		all = append(all, server)
	}
	unsynced, err := c.Unsynced(ctx)
	disk := serve.Check{Name: "sync", OK: err == nil && unsynced < metrics.Stalled, Required: true}
	if err != nil {
		disk.Detail = err.Error()
	} else if !disk.OK {
		disk.Detail = fmt.Sprintf("the log's disk has not finished a sync for %s", unsynced)
	}
	return append(all, disk, keysCheck(c.Keys(ctx)))
}

// describeFullLog says why the log takes no new transactions.
func (p *process) describeFullLog(c *node.Owner) string {
	switch {
	case !c.Writable():
		return "etcd has raised the alarm NOSPACE: no transaction can begin or commit; run: " +
			checkup.CompactEtcd + " && " + checkup.DefragEtcd + " && " + checkup.DisarmEtcd
	case p.store != nil:
		return "etcd has used most of its quota: no new transaction can begin; run: " +
			checkup.CompactEtcd + "  # if that is not enough: " + checkup.DefragEtcd
	}
	return "the log's disk is full, or this process has too many open files: " +
		checkup.DiskFullEffect + "; " + fmt.Sprintf(checkup.DiskFullFix, p.settings.Data)
}

// keysCheck is about transactions with an idempotency key alone: all others go on.
func keysCheck(k coordinator.KeyStatus, err error) serve.Check {
	c := serve.Check{Name: "idempotency keys", OK: err == nil && k.Err == nil && !k.High()}
	switch {
	case err != nil:
		c.Detail = err.Error()
	case k.Err != nil:
		c.Detail = k.Err.Error()
	default:
		c.Detail = fmt.Sprintf("%d retained (limit %d)", k.Retained, k.Limit)
		if k.High() {
			c.Detail += "; beyond the limit, transactions with a key are refused until older " +
				"keys expire"
		}
	}
	return c
}

func resourceCheck(r coordinator.ResourceStatus) serve.Check {
	c := serve.Check{Name: "resource " + r.Name, OK: r.Up && r.Registered}
	if r.Err != nil {
		c.Detail = strings.ReplaceAll(r.Err.Error(), "\n", " ")
	} else if c.OK {
		c.Detail = fmt.Sprintf("%s, %d prepared here, %d pending", r.Kind, r.InDoubt, r.Pending)
		if r.Blocked > 0 {
			c.Detail += fmt.Sprintf(", %d blocked: %s", r.Blocked, r.Why)
		}
	}
	return c
}
