package explore

import (
	"fmt"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// resolving are worlds with an operator who forces how branches end.
func resolving() []Scenario {
	return []Scenario{
		{Name: "an operator resolves what does not answer",
			Resources: resources("ab", proves), Transactions: ofClient("a", "b"),
			Bounds: Bounds{Losses: 1, Resolves: 1, Crashes: 1}},
		{Name: "an operator resolves what resources have to decide", Large: true,
			Resources: resources("ab", proves), Transactions: announced("a", "b"),
			Bounds: Bounds{Losses: 1, Resolves: 1, Crashes: 1}},
		{Name: "an order arrives twice", Large: true, Repeated: true,
			Resources: resources("ab", proves), Transactions: ofClient("a", "b"),
			Bounds: Bounds{Losses: 1, Resolves: 1, Crashes: 1, Cancels: 1}},
	}
}

// resolve is an operator who wants the branches that are left of a transaction to end in one way,
// be it right or not. First comes the question what that would do.
func (w *world) resolve(at int, commit bool) {
	e := &w.entries[at]
	w.order(e.client, txn.ResolveRequest{ID: e.id, Commit: commit, DryRun: true})
}

func (w *world) order(client int, r txn.ResolveRequest) {
	req := w.newReq()
	w.ask(client, req, protocol.Resolve{Req: req, Request: r})
}

// resolution is the answer to an operator, who then orders what the dry run has shown.
func (w *world) resolution(r request, shown *txn.Resolution) {
	next := r.event.(protocol.Resolve).Request
	if !next.DryRun {
		w.sights.add("resolved")
		return
	}
	next.DryRun, next.ETag, next.ContradictLog = false, shown.ETag, true
	next.Principal, next.Reason = "ops", "gone"
	w.order(r.client, next)
	if w.sc.Repeated {
		w.order(r.client, next)
	}
}

// Forced is what durable records say about branches that did not simply follow the decision. The
// simulator keeps it too.
type Forced struct {
	// Heuristic says for which branches a HEURISTIC record is durable, by their bits.
	Heuristic uint64
	// OrderedCommit and OrderedBack say for which branches an operator's order is durable.
	OrderedCommit, OrderedBack uint64
}

// Note keeps an order that is durable.
func (f *Forced) Note(r protocol.ResolveRecord) {
	for _, b := range r.Branches {
		switch r.Order {
		case protocol.OrderCommit:
			f.OrderedCommit |= bit(b.Branch)
		case protocol.OrderRollback:
			f.OrderedBack |= bit(b.Branch)
		}
		if b.Against {
			f.Heuristic |= bit(b.Branch)
		}
	}
}

// Hides returns how an order contradicts the log without saying so, at the moment at which it is
// handed over, or "". The durable commit lists some branches, and asking means that resources have
// yet to decide. Then any end contradicts the log, and otherwise a roll-back of a listed branch.
func (f *Forced) Hides(r protocol.ResolveRecord, listed uint64, asking bool) string {
	against := f.Heuristic != 0
	for _, b := range r.Branches {
		against = against || b.Against
		if r.Order == protocol.OrderRollback && listed&bit(b.Branch) != 0 && !b.Against {
			return txn.NameOf(r.ID, b.Branch).String() + " is ordered to roll back against its " +
				"commit, and no record says so"
		}
	}
	if r.Order != protocol.OrderDone && asking && !against {
		return fmt.Sprintf("%d is resolved, whose resources decide, and no record says so",
			r.ID.Seq())
	}
	return ""
}

// checkOrder holds an operator's order against the log.
func (w *world) checkOrder(r protocol.ResolveRecord) {
	if e := w.entry(r.ID); e == nil {
		w.fail(Containment, "an order about %d, which nobody has begun", r.ID.Seq())
	} else if why := e.Hides(r, e.listed, e.asking); why != "" {
		w.fail(NoMaskedHeuristic, "%s", why)
	}
}

// obeys reports whether a message carries out an order that is durable.
func (e *entry) obeys(m protocol.Message) bool {
	return m.Act == protocol.ActCommit && e.OrderedCommit&bit(m.Name.Branch) != 0 ||
		m.Act == protocol.ActRollback && e.OrderedBack&bit(m.Name.Branch) != 0
}

// isOrdered reports whether an operator has ordered how a branch ends.
func (e *entry) isOrdered(no txn.BranchNo) bool {
	return (e.OrderedCommit|e.OrderedBack)&bit(no) != 0
}

// withdraw gives up the other messages about a branch that is told how to end. Those that have left
// may still arrive.
func (w *world) withdraw(m protocol.Message) {
	if !m.Ordered {
		return
	}
	w.strand(func(c call) bool {
		return !c.client && c.epoch == w.epoch && c.msg.Name == m.Name && c.msg.Act != m.Act
	})
}
