package explore

import (
	"slices"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// Observer is the work of a transaction that is read committed over databases:
//
//	look at the other resources, ask for a barrier ─▶ look at Target ─▶ vote and commit
//
// The first look is at the moment of the call and the second at that of the reply, which is the
// hardest case. They are apart only while a failover can come in between. The transaction goes on
// only if it has missed a commit: other worlds cover the steps of one that has not.
type Observer struct {
	// Target is one of the transaction's Resources, or the resource of its only call.
	Target string
	// Start says when it begins.
	Start ObserverStart
	// SkipsBarrier says that the called process does not ask for one.
	SkipsBarrier bool
}

// ObserverStart says when an Observer begins its transaction.
type ObserverStart uint8

const (
	// StartsWithCall begins it at any moment, together with the first barrier of the epoch.
	StartsWithCall ObserverStart = iota
	// StartsEarly begins it, and passes another barrier, before the first step of the world.
	StartsEarly
	// StartsAfterCrash is StartsWithCall after the last crash.
	StartsAfterCrash
)

// observer is how far the client of an Observer has come.
type observer struct {
	stage observerStage
	// seen has a bit for each entry that was visible to it before the call.
	seen uint64
}

type observerStage uint8

const (
	observerIdle observerStage = iota
	observerWaiting
	observerPassed
	// observerMissed: its look at the target lacked a commit that it had seen.
	observerMissed
	observerDone
)

// lookup is a question for markers on its way to a resource, or the answer on the way back.
type lookup struct {
	protocol.Lookup

	// isDone: the resource has looked, and IDs are those that it has found.
	isDone bool
}

func (s *Scenario) hasObservers() bool {
	return slices.ContainsFunc(s.Transactions, func(t Transaction) bool {
		return t.Observer.Target != ""
	})
}

func isBarrier(r request) bool {
	_, ok := r.event.(protocol.AwaitCommits)
	return ok
}

// hasFinishedObservers reports whether a world is about barriers, and nothing is left to check.
func (w *world) hasFinishedObservers() bool {
	for i, t := range w.sc.Transactions {
		if t.Observer.Target != "" && w.clients[i].observer.stage != observerDone {
			return false
		}
	}
	return w.sc.hasObservers()
}

// canVote reports whether a client takes the usual steps towards a commit.
func (w *world) canVote(i int) bool {
	return w.sc.Transactions[i].Observer.Target == "" ||
		w.clients[i].observer.stage == observerMissed
}

// barrierCallChoices is the call of an observer, which a deposed owner may receive too.
func (w *world) barrierCallChoices(all []choice, i int) []choice {
	c, spec := &w.clients[i], w.sc.Transactions[i].Observer
	if spec.Target == "" || c.observer.stage != observerIdle || c.begun && c.entry < 0 {
		return all
	}
	isTime := spec.Start != StartsAfterCrash || w.left.Crashes == 0
	return some(all, len(w.entries) > 0 && isTime, doBarrier, i, 0)
}

func (w *world) lookupChoices(all []choice) []choice {
	for i, l := range w.lookups {
		all = some(all, !l.isDone, doFindMarkers, i, 0)
		all = some(all, l.isDone, doDeliverMarkers, i, 0)
		all = some(all, !l.isDone && w.left.Losses > 0, doFailLookup, i, 0)
	}
	return all
}

func (w *world) startEarlyObservers() {
	for i, t := range w.sc.Transactions {
		if t.Observer.Start == StartsEarly {
			w.callBarrier(i)
			w.flow()
			w.clients[i].observer = observer{}
		}
	}
}

// restartForObservers lets a new epoch become ready for a Begin in one step. Other worlds cover the
// steps in between, which would multiply the states.
func (w *world) restartForObservers() {
	if !w.sc.hasObservers() {
		return
	}
	for i := range w.resources {
		w.register(i)
	}
	for len(w.inflight) > 0 {
		w.persist()
	}
}

// callBarrier lets an observer look at its other resources and ask for a barrier. If it has to wait
// for its Begin, that is a later step.
func (w *world) callBarrier(i int) {
	c, spec := &w.clients[i], w.sc.Transactions[i]
	if !c.begun {
		w.begin(i)
	}
	if c.entry < 0 {
		return
	}
	id := w.entryOf(i).id
	if len(spec.Calls) > 0 && !c.ran(0) {
		w.step(protocol.AwaitCommits{Request: txn.Barrier{ID: id}})
		w.carryOut(i, 0)
	}
	// The session at the target is opened by its first statement, perhaps after a failover.
	target, name := w.targetOf(i)
	target.drop(name)
	c.observer = observer{stage: observerWaiting, seen: w.findVisible(i)}
	if spec.Observer.SkipsBarrier {
		w.observeTarget(i)
		return
	}
	req := w.newReq()
	w.ask(i, req, protocol.AwaitCommits{Req: req,
		Request: txn.Barrier{ID: id, Branch: name.Branch}})
	if w.deposed && c.observer.stage == observerWaiting {
		w.sights.add("barrier waits at a deposed owner")
	}
}

// targetOf returns the resource at which an observer goes on, and its branch there.
func (w *world) targetOf(i int) (*resource, txn.Name) {
	e, at := w.entryOf(i), w.sc.resource(w.sc.Transactions[i].Observer.Target)
	b := slices.IndexFunc(e.branches, func(t truth) bool { return t.resource == at })
	return &w.resources[at], txn.NameOf(e.id, txn.BranchNo(b+1))
}

func (w *world) onBarrierReply(i int, rep protocol.Reply) {
	o := &w.clients[i].observer
	switch {
	case rep.Err != nil:
		w.checkBarrierRefusal(rep.Err)
		*o = observer{stage: observerDone}
	case w.left.Failovers > 0:
		o.stage = observerPassed
	default:
		w.observeTarget(i)
	}
}

// observeTarget is the statement after the barrier.
func (w *world) observeTarget(i int) {
	target, name := w.targetOf(i)
	target.open(name)
	w.trace.say("%d looks at %s", name.Seq, target.name)
	stage := observerDone
	if w.checkObservation(i) {
		stage = observerMissed
	}
	w.clients[i].observer = observer{stage: stage}
}

func (w *world) startLookup(l protocol.Lookup) {
	w.trace.line("look up %v at %s", sequencesOf(l.IDs), w.resources[l.RM-1].name)
	if slices.ContainsFunc(w.lookups, func(o lookup) bool { return o.RM == l.RM }) {
		w.fail(Assertion, "%s has two lookups at a time", w.resources[l.RM-1].name)
	}
	w.lookups = append(w.lookups, lookup{Lookup: l})
}

// findMarkers is the moment at which the resource looks.
func (w *world) findMarkers(at int) {
	l := &w.lookups[at]
	r := &w.resources[l.RM-1]
	markers := r.markers()
	l.IDs = slices.DeleteFunc(l.IDs, func(id txn.ID) bool { return !slices.Contains(markers, id) })
	l.isDone = true
	w.trace.say("%s finds the markers of %v", r.name, sequencesOf(l.IDs))
	if len(l.IDs) > 0 {
		w.sights.add("lookup finds a marker")
	} else {
		w.sights.add("lookup finds no marker")
	}
}

func (w *world) failLookup(at int) {
	w.lookups[at].IDs = nil
	w.sights.add("lookup fails")
	w.deliverMarkers(at, txn.Refusef(txn.ReasonNotReady, "", "the resource does not answer"))
}

func (w *world) deliverMarkers(at int, err error) {
	l := w.lookups[at]
	w.lookups = slices.Delete(w.lookups, at, at+1)
	w.step(protocol.MarkersFound{RM: l.RM, IDs: l.IDs, Err: err})
}
