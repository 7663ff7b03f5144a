package coordinator

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/internal/coordinator/core"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// resourceRegistry holds the resources with their workers. Operators may change them while the
// coordinator runs.
type resourceRegistry struct {
	mu    sync.RWMutex
	list  []Resource
	pools map[string]*workerPool
}

func (s *resourceRegistry) poolOf(resource string) *workerPool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.pools[resource]
}

func (s *resourceRegistry) resources() []Resource {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.Clone(s.list)
}

// managerOf returns nil for an unknown resource.
func (s *resourceRegistry) managerOf(name string) participant.Resource {
	for _, r := range s.resources() {
		if r.Name == name {
			return r.Manager
		}
	}
	return nil
}

func (s *resourceRegistry) add(r Resource, w *workerPool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pools == nil {
		s.pools = map[string]*workerPool{}
	}
	s.list, s.pools[r.Name] = append(s.list, r), w
}

// remove stops the workers of a resource. No call may be in progress.
func (s *resourceRegistry) remove(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pools[name].stop()
	delete(s.pools, name)
	s.list = slices.DeleteFunc(s.list, func(r Resource) bool { return r.Name == name })
}

func (r Resource) forCore() core.Resource {
	_, confirms := r.Manager.(participant.Confirmer)
	_, listsLogs := r.Manager.(participant.LogLister)
	_, pings := r.Manager.(participant.Pinger)
	return core.Resource{Name: r.Name, Kind: r.Kind, AcceptIdentity: r.AcceptIdentity,
		AcceptForeign: r.AcceptForeign, Confirms: confirms, ListsLogs: listsLogs, Pings: pings}
}

// AddResource makes a resource available to transactions. Branches left there by an earlier epoch
// are finished. The change lasts until Close, so add the resource to the [Config] too. After an
// error other than [txn.ReasonNotRecorded], the coordinator does not use r.Manager.
func (c *Coordinator) AddResource(ctx context.Context, r Resource) error {
	one := Config{Dir: c.cfg.Dir, Tenure: c.cfg.Tenure, Resources: []Resource{r}}
	if err := one.Validate(); err != nil {
		return err
	}
	added := txn.AuditEntry{Action: txn.AuditAddResource, Resource: r.Name, After: r.Kind}
	return c.runAudited(ctx, func(k *core.Core) (txn.AuditEntry, error) {
		err := k.Add(r.forCore())
		if err == nil {
			c.startWorkers(r)
		}
		return added, err
	})
}

// SetResourceMode sets a resource's mode, for example to pause it. The change lasts until Close.
func (c *Coordinator) SetResourceMode(
	ctx context.Context, name string, mode txn.ResourceMode,
) error {
	return c.runAudited(ctx, func(k *core.Core) (e txn.AuditEntry, err error) {
		before := k.Mode(name)
		if err = k.SetMode(name, mode); before != mode {
			e = txn.AuditEntry{Action: txn.AuditSetMode, Resource: name, Before: before.String(),
				After: mode.String()}
		}
		return e, err
	})
}

// AcknowledgeLoss clears the alarms about commits that a resource lost in a failover, and returns
// when the change is durable. The operator in ctx ([txn.WithOperator]) must give a reason. If no
// alarm is open, AcknowledgeLoss does nothing.
func (c *Coordinator) AcknowledgeLoss(ctx context.Context, name string) error {
	if by, _ := txn.OperatorOf(ctx); by.Reason == "" {
		return txn.Refusef(txn.ReasonInvalid, "reason",
			"must say what was done about the data (got nothing)")
	}
	return c.runAudited(ctx, func(k *core.Core) (e txn.AuditEntry, err error) {
		closed, err := k.AcknowledgeLoss(name)
		if closed != "" {
			e = txn.AuditEntry{Action: txn.AuditAcknowledgeLoss, Resource: name, Before: closed}
		}
		return e, err
	})
}

// RemoveResource removes a resource until the next Open that configures it. The call is rejected
// while the resource has an unfinished branch or unsent messages. Pending notifications are sent
// first. If that fails or the outbox cannot be read, only a paused resource is removed. After a
// result of nil or [txn.ReasonNotRecorded], the coordinator no longer uses its Manager.
func (c *Coordinator) RemoveResource(ctx context.Context, name string) error {
	if err := c.checkRemovable(ctx, name); err != nil {
		return err
	}
	tick := time.NewTicker(drainPollInterval)
	defer tick.Stop()
	for {
		removed := txn.AuditEntry{Action: txn.AuditRemoveResource, Resource: name}
		err := c.runAudited(ctx, func(k *core.Core) (txn.AuditEntry, error) {
			err := k.Remove(name)
			if err == nil {
				c.registry.remove(name)
			}
			return removed, err
		})
		if !errors.Is(err, core.ErrBusy) {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return txn.Refusef(txn.ReasonNotReady, "name", "a call to resource %s is under way",
				name).At(name)
		}
	}
}

// outboxCheckTimeout is shorter than an operator's default timeout, so a database that hangs causes
// a refusal.
const outboxCheckTimeout = 2 * time.Second

// checkRemovable reads the outbox after the last branch has ended, because the messages of a branch
// are invisible until it commits. A refusal about the outbox is final: a client that retried it
// could reach its timeout during the next read, and would report no answer.
func (c *Coordinator) checkRemovable(ctx context.Context, name string) error {
	var mode txn.ResourceMode
	refusal, err := queryCore(ctx, c, func(k *core.Core) error {
		mode = k.Mode(name)
		return k.CheckNoBranches(name)
	})
	if err = cmp.Or(err, refusal); err != nil {
		return err
	}
	inspector, ok := c.registry.managerOf(name).(participant.OutboxInspector)
	if !ok {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, outboxCheckTimeout)
	defer cancel()
	switch topics, err := inspector.Backlog(ctx); {
	case errors.Is(err, errors.ErrUnsupported):
	case len(topics) > 0:
		var waiting, dead int
		for _, t := range topics {
			waiting, dead = waiting+t.Waiting, dead+t.Dead
		}
		return txn.Refusef(txn.ReasonInvalid, "name", "resource %s: the outbox has unsent "+
			"messages (%d waiting, %d dead); wait until they are sent, and retry or drop dead "+
			"messages; to discard them all, run DELETE FROM gavel.message",
			name, waiting, dead).At(name)
	case err != nil && mode != txn.ResourcePaused:
		return txn.Refusef(txn.ReasonInvalid, "name", "resource %s may have unsent messages; to "+
			"remove it anyway, pause it first: %v", name, err).At(name)
	}
	// A sidecar needs no flush, because it keeps sending without a coordinator.
	if f, ok := inspector.(interface{ FlushNotifications(context.Context) error }); ok {
		if err := f.FlushNotifications(ctx); err != nil && mode != txn.ResourcePaused {
			return txn.Refusef(txn.ReasonInvalid, "name", "resource %s may have unsent "+
				"notifications; to remove it anyway, pause it first: %v", name, err).At(name)
		}
	}
	return nil
}
