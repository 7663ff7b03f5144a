package core

import (
	"errors"
	"slices"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// ErrBusy is returned by Remove while a call to the resource is in progress. Retry later.
var ErrBusy = errors.New("core: a call to the resource is under way")

// Mode returns the mode of a resource, or txn.ResourceNormal for an unknown name.
func (c *Core) Mode(name string) txn.ResourceMode {
	if rq := c.byName[name]; rq != nil {
		return rq.mode
	}
	return txn.ResourceNormal
}

// SetMode sets the mode of a resource in memory. It fails if the resource is not configured.
func (c *Core) SetMode(name string, mode txn.ResourceMode) error {
	rq := c.byName[name]
	if rq == nil {
		return unknownResourceError(name)
	}
	if rq.mode == mode {
		return nil
	}
	rq.monitor.pollNow = rq.monitor.pollNow || rq.mode == txn.ResourcePaused
	rq.mode = mode
	c.scheduler.wake(rq)
	// Avoid plans that would wait for a paused resource.
	c.machine.Step(protocol.Reached{Name: name, Up: mode != txn.ResourcePaused && !rq.isDown()})
	c.retryBegins(rq.monitor)
	return nil
}

func unknownResourceError(name string) error {
	return txn.Refusef(txn.ReasonNoResource, "resource", "no resource %.80q is configured", name).
		At(name)
}

// modeError returns the refusal of a Begin at a resource whose mode allows no new branches.
func (rq *resourceQueue) modeError() error {
	return txn.Refusef(txn.ReasonNotReady, "resources",
		"resource %s takes no new branches, because an operator has made it %s; gavel resource "+
			"resume %s ends that", rq.name, rq.mode, rq.name).At(rq.name)
}

// Add adds a resource to a running core, which then finishes the branches that earlier epochs left
// there. Add fails if the name is already configured.
func (c *Core) Add(r Resource) error {
	if c.byName[r.Name] != nil {
		return txn.Refusef(txn.ReasonInvalid, "name", "resource %s is configured already", r.Name).
			At(r.Name)
	}
	rq := newResourceQueue(c, r)
	c.queues, c.monitors = append(c.queues, rq), append(c.monitors, rq.monitor)
	c.byName[r.Name] = rq
	c.updateConfigured()
	unsent := c.unsent
	c.unsent = nil
	for _, m := range unsent {
		if c.machine.Waits(m.Name) {
			c.sendMessage(m)
		}
	}
	return nil
}

// CheckNoBranches returns a refusal if the resource is unknown or has unfinished branches.
func (c *Core) CheckNoBranches(name string) error {
	rq := c.byName[name]
	if rq == nil {
		return unknownResourceError(name)
	}
	refuse := func(n int, what string) error {
		return txn.Refusef(txn.ReasonNotReady, "name", "resource %s has %d %s; drain it, and "+
			"remove it when they have ended", name, n, what).At(name)
	}
	if n := c.machine.Branches(c.machine.RM(name)); n > 0 {
		return refuse(n, "branches of transactions that have not ended")
	}
	if n := rq.monitor.status.InDoubt; n > 0 {
		return refuse(n, "prepared branches")
	}
	return nil
}

// Remove removes a resource that has no branches. It returns ErrBusy while a call is in progress.
func (c *Core) Remove(name string) error {
	if err := c.CheckNoBranches(name); err != nil {
		return err
	}
	rq := c.byName[name]
	if rq.runningCalls > 0 || rq.monitor.isPolling || rq.monitor.removingMarkers ||
		rq.hasRounds() || rq.isFindingMarkers || rq.monitor.contact.runningPings > 0 {
		return ErrBusy
	}
	at := slices.Index(c.queues, rq)
	c.scheduler.remove(rq)
	c.queues = slices.Delete(c.queues, at, at+1)
	c.monitors = slices.Delete(c.monitors, at, at+1)
	delete(c.byName, name)
	c.updateConfigured()
	return nil
}

func (c *Core) updateConfigured() {
	names := make([]string, len(c.queues))
	for i, rq := range c.queues {
		names[i] = rq.name
	}
	c.machine.Configured(names)
}

// maxUnsent bounds the messages that wait for a resource to be added. Messages beyond the limit are
// dropped, and are sent after the next restart.
const maxUnsent = 100_000

// keepUnsent stores a message until its resource is added.
func (c *Core) keepUnsent(m protocol.Message) {
	if m.Act.Lasting() && len(c.unsent) < maxUnsent {
		c.unsent = append(c.unsent, m)
	}
}
