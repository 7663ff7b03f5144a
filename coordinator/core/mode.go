package core

import (
	"errors"
	"slices"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// ErrBusy is returned by Remove while a call to the resource is under way. Try again.
var ErrBusy = errors.New("core: a call to the resource is under way")

// Mode is what a resource may do.
func (c *Core) Mode(name string) txn.ResourceMode {
	if l := c.byName[name]; l != nil {
		return l.mode
	}
	return txn.ResourceNormal
}

// SetMode lets a resource do more or less from now on.
func (c *Core) SetMode(name string, mode txn.ResourceMode) error {
	l := c.byName[name]
	if l == nil {
		return unknownResource(name)
	}
	if l.mode == mode {
		return nil
	}
	l.keeper.soon = l.keeper.soon || l.mode == txn.ResourcePaused
	l.mode = mode
	c.agenda.wake(l)
	// Plans that would wait for it are not chosen.
	c.m.Step(protocol.Reached{Name: name, Up: mode != txn.ResourcePaused && !l.down()})
	c.release(l.keeper)
	return nil
}

func unknownResource(name string) error {
	return txn.Refusef(txn.ReasonNoResource, "resource", "no resource %.80q is configured", name).
		At(name)
}

// closedTo refuses a Begin while an operator lets the resource take no new branches.
func (l *lane) closedTo() error {
	return txn.Refusef(txn.ReasonNotReady, "resources",
		"resource %s takes no new branches, because an operator has made it %s; gavel resource "+
			"resume %s ends that", l.name, l.mode, l.name).At(l.name)
}

// Add makes a resource known to a core that runs. Branches that an earlier epoch has left there are
// finished.
func (c *Core) Add(r Resource) error {
	if c.byName[r.Name] != nil {
		return txn.Refusef(txn.ReasonInvalid, "name", "resource %s is configured already", r.Name).
			At(r.Name)
	}
	l := newLane(c, r)
	c.lanes, c.keepers = append(c.lanes, l), append(c.keepers, l.keeper)
	c.byName[r.Name] = l
	c.configured()
	unsent := c.unsent
	c.unsent = nil
	for _, m := range unsent {
		if c.m.Waits(m.Name) {
			c.send(m)
		}
	}
	return nil
}

// Remove forgets a resource that has no branch. Its error is ErrBusy while a call is under way.
func (c *Core) Remove(name string) error {
	l := c.byName[name]
	if l == nil {
		return unknownResource(name)
	}
	refuse := func(n int, what string) error {
		return txn.Refusef(txn.ReasonNotReady, "name", "resource %s has %d %s; drain it, and "+
			"remove it when they have ended", name, n, what).At(name)
	}
	if n := c.m.Branches(c.m.RM(name)); n > 0 {
		return refuse(n, "branches of transactions that have not ended")
	}
	if n := l.keeper.status.InDoubt; n > 0 {
		return refuse(n, "prepared branches")
	}
	if l.calls > 0 || l.keeper.busy || l.keeper.removing || l.hasRounds() {
		return ErrBusy
	}
	at := slices.Index(c.lanes, l)
	c.agenda.drop(l)
	c.lanes = slices.Delete(c.lanes, at, at+1)
	c.keepers = slices.Delete(c.keepers, at, at+1)
	delete(c.byName, name)
	c.configured()
	return nil
}

// configured tells the machine which resources can be reached.
func (c *Core) configured() {
	names := make([]string, len(c.lanes))
	for i, l := range c.lanes {
		names[i] = l.name
	}
	c.m.Configured(names)
}

// maxUnsent bounds the messages that wait for a resource to be added. A restart sends the others.
const maxUnsent = 100_000

// keepUnsent keeps a message that a resource will need when it is added.
func (c *Core) keepUnsent(m protocol.Message) {
	if m.Act.Lasting() && len(c.unsent) < maxUnsent {
		c.unsent = append(c.unsent, m)
	}
}
