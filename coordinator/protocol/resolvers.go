package protocol

import (
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// resolver is an operator whose order is on its way to the disk.
type resolver struct {
	id    txn.ID
	reply Reply
	// later are the orders about the same transaction that have arrived since, oldest first.
	later []Resolve
}

// resolverOf returns the resolver of a transaction, or nil. There is at most one.
func (m *Machine) resolverOf(id txn.ID) *resolver {
	if i := slices.IndexFunc(m.resolvers, func(r resolver) bool { return r.id == id }); i >= 0 {
		return &m.resolvers[i]
	}
	return nil
}

// postpone keeps e until the order of first is durable. A refusal would say that nothing was
// changed, and e may be a repetition of that very order. A dry run orders nothing, so it is
// refused, and shows the operator what a slow disk is holding up.
func (m *Machine) postpone(e Resolve, first *resolver) error {
	if e.Request.DryRun {
		return txn.Refusef(txn.ReasonETag, "transaction_id", "cannot resolve %s now: another "+
			"order about it is being written to the log; run the dry run again", first.id)
	}
	if err := m.refuseWaiter(first.id, len(first.later)); err != nil {
		return err
	}
	first.later = append(first.later, e)
	return nil
}

// answerResolver replies to the oldest resolver, whose order is durable, and takes up the orders
// that have waited for it.
func (m *Machine) answerResolver() {
	first := m.resolvers[0]
	m.resolvers = m.resolvers[1:]
	m.reply(first.reply)
	for _, e := range first.later {
		e.step(m)
	}
}

// leaveResolver forgets the caller of e. An order that was handed to the log stays, and a postponed
// one is dropped.
func (m *Machine) leaveResolver(e Resolve) {
	r := m.resolverOf(e.Request.ID)
	if r == nil {
		return
	}
	if r.reply.Req == e.Req {
		r.reply.Req = 0
	}
	r.later = slices.DeleteFunc(r.later, func(l Resolve) bool { return l.Req == e.Req })
}
