package protocol

import (
	"fmt"

	"github.com/gavel-tx/gavel/txn"
)

// backlogState is how a branch counts against the MaxPending limit of its resource. Backlog
// capacity is reserved before any write that could commit the transaction.
type backlogState uint8

const (
	backlogNone backlogState = iota
	// backlogReserved: the commit was requested, and is not decided yet.
	backlogReserved
	// backlogPending: the resource must finish the branch, or report how the branch ended.
	backlogPending
)

func (all resources) setBacklog(b *branch, to backlogState) {
	if b.backlog == to {
		return
	}
	r := all[b.rm-1]
	counts := [...]*int{backlogNone: new(int), backlogReserved: &r.reserved,
		backlogPending: &r.pending}
	*counts[b.backlog]--
	*counts[to]++
	b.backlog = to
}

// reserveBacklogOrAbort reserves backlog capacity at Commit, or aborts t if a backlog is full. Only
// the delegate plan reserves earlier. The check at Begin is not enough, because a hundred thousand
// transactions may be running when a resource stops answering.
func (m *Machine) reserveBacklogOrAbort(t *transaction) {
	if t.state != txn.StatePreparing {
		return
	}
	if r := m.findFullResource(t.branches); r != nil {
		m.abortForResource(t, r, txn.CauseOverloaded, "%s", r.describeFullBacklog(m.cfg.MaxPending))
		return
	}
	m.resources.reserveBacklog(t)
}

func (m *Machine) findFullResource(branches []branch) *resource {
	for _, b := range branches {
		r := m.resources[b.rm-1]
		if b.backlog == backlogNone && b.state != txn.BranchReadOnly &&
			r.isBacklogFull(m.cfg.MaxPending) {
			return r
		}
	}
	return nil
}

func (r *resource) describeFullBacklog(limit int) string {
	return fmt.Sprintf("%d branches wait for %q to finish them, or may come to it, and %d is "+
		"the limit", r.pending+r.reserved, r.Name, limit)
}

func (r *resource) isBacklogFull(limit int) bool { return r.pending+r.reserved >= limit }

func (all resources) reserveBacklog(t *transaction) {
	for i := range t.branches {
		if b := &t.branches[i]; b.backlog == backlogNone {
			all.setBacklog(b, backlogReserved)
		}
	}
}

// releaseBacklog releases the reservations that t will not use.
func (all resources) releaseBacklog(t *transaction) {
	for i := range t.branches {
		if b := &t.branches[i]; b.backlog == backlogReserved {
			all.setBacklog(b, backlogNone)
		}
	}
}
