package explore

import (
	"context"
	"errors"
	"slices"

	"github.com/gavel-tx/gavel/coordinator"
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/coordinator/record"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// lost are worlds whose log is lost at some moment. An operator asks the databases what they can
// prove, makes a new log, and orders what was proposed, as `gavel recover --rebuild` does. The old
// coordinator may go on meanwhile, on files that are gone or on a copy, and so may its clients. If
// it has died, its steps do not come.
//
// Package sim does not have such worlds. What matters here is the moment: some branches of a
// transaction have ended, and a proposal is older than the state in which it is carried out. A
// search through small worlds meets each of these moments, and random worlds would meet few.
//
// A transaction in which an operator has ended a branch against its decision is not judged. Such a
// branch looks like a proof, and operators were notified of it before the loss.
func lost() []Scenario {
	kept := append(resources("a", remembers), resources("b", proves)...)
	return []Scenario{
		{Name: "lost log, votes of the client", Resources: kept, Transactions: ofClient("a", "b"),
			Bounds: Bounds{Losses: 1, LostLogs: 1}},
		{Name: "lost log, a refusal and a rollback", Resources: kept,
			Transactions: ofCoordinator("a", "b"),
			Bounds:       Bounds{Noes: 1, Rollbacks: 1, LostLogs: 1}},
		{Name: "lost log, three branches, answered when decided",
			Resources:    append(kept, resources("c", remembers)...),
			Transactions: decided(ofClient("a", "b", "c")),
			Machine:      protocol.Config{Classic: true},
			Bounds:       Bounds{LostLogs: 1}},
		{Name: "lost log, a crash", Resources: kept,
			Transactions: decided(ofClient("a", "b")), Machine: protocol.Config{Classic: true},
			Bounds: Bounds{Crashes: 1, LostLogs: 1}},
		{Name: "lost log, parallel", Resources: kept, Transactions: announced("a", "b"),
			Bounds: Bounds{LostLogs: 1}},
		{Name: "lost log, delegate",
			Resources:    append(resources("a", proves), resources("b", marks)...),
			Transactions: delegated("a", "b"),
			Bounds:       Bounds{Noes: 1, Losses: 1, LostLogs: 1}},
		{Name: "lost log, a call made twice", Large: true, Resources: kept,
			Transactions: calling(ofClient("a"), "b"),
			Bounds:       Bounds{Retries: 1, LostLogs: 1}},
		{Name: "lost log, late PREPARE, deadline", Large: true, Resources: kept,
			Transactions: ofClient("a", "b"),
			Bounds:       Bounds{Losses: 1, Ticks: 1, LostLogs: 1}},
		{Name: "lost log, an operator has resolved", Resources: kept,
			Transactions: ofClient("a", "b"),
			Bounds:       Bounds{Losses: 1, Resolves: 1, LostLogs: 1}},
	}
}

// remembers is a resource that remembers how its branches ended.
func remembers(r *Resource) { r.Evidence, r.Remembers = true, true }

// heirLog is the log in the place of the lost one.
const heirLog txn.LogID = 0xdef

// heir is the coordinator of the new log. All that it writes is durable at once: other worlds show
// what may go wrong with a log.
type heir struct {
	m *protocol.Machine
	// proposed is what the databases had proven when the operator asked them.
	proposed []proposal
	// messages are on their way to resources.
	messages []protocol.Message
	replies  []protocol.Reply
}

// proposal is how a transaction of the lost log is to be ended.
type proposal struct {
	id     txn.ID
	commit bool
}

// heirChoices are the steps of the operator, and of the new coordinator.
func (w *world) heirChoices(all []choice) []choice {
	all = some(all, w.left.LostLogs > 0 && len(w.entries) > 0, doLose, 0, 0)
	if w.heir != nil {
		for i := range w.heir.proposed {
			all = some(all, true, doOrder, i, 0)
		}
		for i := range w.heir.messages {
			all = some(all, true, doObey, i, 0)
		}
	}
	return all
}

// takeHeir does one of these steps.
func (w *world) takeHeir(at int, k kind) {
	switch k {
	case doLose:
		w.lose()
	case doOrder:
		w.orderProposed(at)
	default:
		w.obeyOrder(at)
	}
}

// lose is the moment at which the log is lost and the databases are asked.
func (w *world) lose() {
	w.trace.say("the log is lost; its coordinator may go on")
	all := make([]coordinator.Resource, len(w.resources))
	for i := range w.resources {
		all[i] = coordinator.Resource{Name: w.resources[i].name, Manager: view{w: w, at: i}}
	}
	found, err := coordinator.FindLost(context.Background(), all, func(int, int) {})
	if err != nil {
		panic(err)
	}
	w.heir = &heir{m: protocol.New(heirState(), w.sc.machine(), start)}
	for _, l := range found.Lost {
		if o := l.Outcome(); o != txn.OutcomeUnknown {
			p := proposal{l.ID, o == txn.OutcomeCommitted}
			w.sights.add("proposed ", o.String())
			w.trace.say("it is proven that %d is %s", l.ID.Seq(), o)
			w.heir.proposed = append(w.heir.proposed, p)
			w.checkProposal(p)
		} else {
			w.sights.add("nothing is proven")
		}
	}
	for i := range w.resources {
		r := &w.resources[i]
		w.tellHeir(protocol.Register{Name: r.name, Kind: "explore", Identity: r.identity,
			Position: r.position(), Evidence: true})
	}
}

// heirState is what [coordinator.Replace] writes.
func heirState() *protocol.State {
	state := protocol.NewState(heirLog)
	if err := state.Apply(protocol.AdoptedRecord{Log: logID, Epoch: 1}); err != nil {
		panic(err)
	}
	return state
}

// tellHeir gives the new coordinator an event. Messages wait until they are carried out.
func (w *world) tellHeir(e protocol.Event) {
	h := w.heir
	h.m.Step(e)
	for {
		r := h.m.Ready()
		if len(r.Appends)+len(r.Messages)+len(r.Replies)+len(r.Notes) == 0 {
			return
		}
		h.messages, h.replies = append(h.messages, r.Messages...), append(h.replies, r.Replies...)
		for _, a := range r.Appends {
			if _, err := record.Decode(record.Encode(nil, a.Record)); err != nil {
				panic(err)
			}
			h.m.Step(protocol.Persisted{Index: a.Index})
		}
	}
}

// orderProposed is the operator's order to end a transaction as proposed. The new coordinator takes
// it only about branches that it has listed.
func (w *world) orderProposed(at int) {
	h := w.heir
	p := h.proposed[at]
	h.proposed = slices.Delete(h.proposed, at, at+1)
	w.trace.say("the new coordinator is ordered to end %d as proposed", p.id.Seq())
	w.listForHeir()
	r := txn.ResolveRequest{ID: p.id, Commit: p.commit, DryRun: true}
	shown := w.askHeir(protocol.Resolve{Req: 1, Request: r})
	if txn.ReasonOf(shown.Err) == txn.ReasonNotResolvable {
		w.sights.add("a proposal has nothing left to end")
		return
	}
	r.DryRun, r.ETag, r.Principal, r.Reason = false, shown.Resolution.ETag, "ops", "proven"
	if given := w.askHeir(protocol.Resolve{Req: 1, Request: r}); given.Err != nil {
		w.fail(Liveness, "what is proven of %d cannot be ordered: %v", p.id.Seq(), given.Err)
	}
}

// askHeir returns the reply to a request.
func (w *world) askHeir(e protocol.Event) protocol.Reply {
	w.tellHeir(e)
	r := w.heir.replies
	if len(r) == 0 {
		return protocol.Reply{Err: errors.New("no reply")}
	}
	w.heir.replies = nil
	return r[len(r)-1]
}

func (w *world) listForHeir() {
	for i := range w.resources {
		r := &w.resources[i]
		w.tellHeir(protocol.Swept{RM: rm(i), Identity: r.identity, Position: r.position(),
			Names: r.listed(false)})
	}
}

// obeyOrder lets a resource end a branch for the new coordinator, and answer. The order has a fence
// above all epochs of the lost log.
func (w *world) obeyOrder(at int) {
	h := w.heir
	m := h.messages[at]
	h.messages = slices.Delete(h.messages, at, at+1)
	r := &w.resources[m.RM-1]
	fence := h.m.State().Adopted()[0].Fence(nil)
	if !r.admit(fence.Epoch, false) {
		w.fail(Liveness, "%s refuses the order about %s", r.name, describeName(m.Name))
		return
	}
	r.right, r.holder = 0, 0
	c := call{msg: m, epoch: fence.Epoch}
	w.act(&c, r, false)
	w.trace.say("the new coordinator: %s", describeCall(w, c))
	if t := w.truth(m.Name); t.rolledBack {
		w.entry(m.ID).sentBack = true
	}
	w.checkAtomicity(m.ID)
	w.tellHeir(protocol.Finished{ID: m.ID, RM: m.RM, Branch: m.Name.Branch, Act: m.Act,
		Standing: c.standing, Reason: c.standing.String()})
}

// checkProposal holds a proposal against what has really happened.
func (w *world) checkProposal(p proposal) {
	e := w.entry(p.id)
	switch {
	case e.disturbed():
	case !p.commit && e.told == txn.OutcomeCommitted:
		w.fail(AcknowledgedDurability, "%d was told committed, and its rollback is proposed as "+
			"proven", p.id.Seq())
	case p.commit && e.told == txn.OutcomeRolledBack:
		w.fail(ClientTruth, "%d was told rolled back, and its commit is proposed as proven",
			p.id.Seq())
	}
}

// disturbed reports whether an operator or a failover has ended a branch against the decision.
func (e *entry) disturbed() bool {
	return e.Heuristic != 0 || slices.ContainsFunc(e.branches, func(t truth) bool {
		return t.touched()
	})
}

// inherit lets the new coordinator go on until nothing is left to do. It must leave unproven
// transactions to the operator, and refuse the clients of the lost log.
func (w *world) inherit() {
	w.trace.say("the new coordinator does the rest")
	h := w.heir
	for len(h.proposed) > 0 && w.broken == nil {
		w.orderProposed(0)
	}
	for round := range protocol.Instant(3) {
		for len(h.messages) > 0 && w.broken == nil {
			w.obeyOrder(0)
		}
		w.tellHeir(protocol.Tick{Now: start + (round+1)*w.sc.machine().Grace})
		w.listForHeir()
	}
	for i := range w.entries {
		e := &w.entries[i]
		w.checkInherited(e)
		for _, event := range []protocol.Event{protocol.Ask{Req: 1, ID: e.id},
			protocol.Commit{Req: 1, Request: txn.CommitRequest{ID: e.id}}} {
			if r := w.askHeir(event); txn.ReasonOf(r.Err) != txn.ReasonForeign {
				w.fail(ClientTruth, "the new coordinator answers about %d: %+v", e.id.Seq(), r)
			}
		}
	}
}

// checkInherited compares the end of a transaction with the answers that its clients got.
func (w *world) checkInherited(e *entry) {
	for i := range e.branches {
		t, n := &e.branches[i], txn.NameOf(e.id, txn.BranchNo(i+1))
		switch {
		case e.disturbed():
		case t.rolledBack && e.told == txn.OutcomeCommitted:
			w.fail(AcknowledgedDurability, "%d was told committed, and %s is rolled back",
				e.id.Seq(), describeName(n))
		case t.committed && e.told == txn.OutcomeRolledBack:
			w.fail(ClientTruth, "%d was told rolled back, and %s is committed", e.id.Seq(),
				describeName(n))
		}
	}
}

// view is a resource as an operator's command sees it.
type view struct {
	participant.Resource
	w  *world
	at int
}

// List returns what is prepared.
func (v view) List(context.Context, txn.Fence) (l participant.Listing, err error) {
	for _, n := range v.w.resources[v.at].prepared() {
		l.Branches = append(l.Branches, participant.Listed{Name: n, Ours: true})
	}
	return l, nil
}

// Prove returns markers, and how branches ended that had been prepared, if the resource remembers
// that.
func (v view) Prove(_ context.Context, ids []txn.ID) (all []participant.Proof, err error) {
	r, spec := &v.w.resources[v.at], v.w.sc.Resources[v.at]
	for _, id := range ids {
		e := v.w.entry(id)
		if k := r.marker(txn.NameOf(id, e.delegate)); k != 0 {
			all = append(all, participant.Proof{ID: id, Committed: k == opMark})
		}
		for i := range e.branches {
			n := txn.NameOf(id, txn.BranchNo(i+1))
			s, _ := r.standing(n)
			ended := s == txn.StandingCommitted || s == txn.StandingRolledBack
			if (spec.Remembers || spec.OnePhase) && ended && r.wasPrepared(n) {
				all = append(all, participant.Proof{ID: id, Branch: n.Branch,
					Committed: s == txn.StandingCommitted})
			}
		}
	}
	return all, nil
}
