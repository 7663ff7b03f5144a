package protocol

import (
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// pendingOrder is an operator's order that is not durable yet, with the callers that wait for it.
type pendingOrder struct {
	request txn.ResolveRequest
	reply   Reply
	// postponed are the orders about the same transaction that have arrived since, oldest first.
	postponed []Resolve
}

// pendingOrders is sorted by log position.
type pendingOrders []pendingOrder

// find returns the pending order of a transaction, or nil. There is at most one.
func (all pendingOrders) find(id txn.ID) *pendingOrder {
	i := slices.IndexFunc(all, func(r pendingOrder) bool { return r.request.ID == id })
	if i < 0 {
		return nil
	}
	return &all[i]
}

// postponeResolve queues e until the first order is durable. A rejection would claim that nothing
// changed, but e may be a retry of that order. A dry run orders nothing, so it is rejected, which
// shows the operator that an order is waiting for the disk.
func (m *Machine) postponeResolve(e Resolve, first *pendingOrder) error {
	if e.Request.DryRun {
		return txn.Refusef(txn.ReasonETag, "transaction_id", "cannot resolve %s now: another "+
			"order about it is being written to the log; run the dry run again", e.Request.ID)
	}
	if err := m.cfg.checkWaiterLimit(e.Request.ID, 1+len(first.postponed)); err != nil {
		return err
	}
	first.postponed = append(first.postponed, e)
	return nil
}

// replyToOldestOrder replies to the caller of the oldest order, which is durable, and processes the
// orders that have waited for it.
func (m *Machine) replyToOldestOrder() {
	first := m.pendingOrders[0]
	m.pendingOrders = m.pendingOrders[1:]
	m.reply(first.reply)
	for _, e := range first.postponed {
		if first.isRepeatedBy(e.Request) {
			m.reply(Reply{Req: e.Req, Resolution: asOrdered(*first.reply.Resolution)})
		} else {
			e.step(m)
		}
	}
}

// isRepeatedBy reports whether a request has the same order and ETag as r.
func (r *pendingOrder) isRepeatedBy(retry txn.ResolveRequest) bool {
	return retry.ETag == r.request.ETag && retry.Commit == r.request.Commit &&
		retry.Branch == r.request.Branch
}

// asOrdered returns a copy of r with all actions marked as already ordered.
func asOrdered(r txn.Resolution) *txn.Resolution {
	r.Actions = slices.Clone(r.Actions)
	for i := range r.Actions {
		r.Actions[i].Ordered = true
	}
	return &r
}

// dropCaller cancels e. An order that was already appended stays; a postponed order is dropped.
func (all pendingOrders) dropCaller(e Resolve) {
	r := all.find(e.Request.ID)
	if r == nil {
		return
	}
	if r.reply.Req == e.Req {
		r.reply.Req = 0
	}
	r.postponed = slices.DeleteFunc(r.postponed, func(l Resolve) bool { return l.Req == e.Req })
}
