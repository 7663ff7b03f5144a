package explore

import (
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// The checkers of barriers. They use what the resources had committed, and nothing that the machine
// knows.
const (
	// ReadCommitted: after a barrier, its target has applied every transaction that the observer
	// had seen elsewhere. If a failover has undone that commit, or a called process has skipped the
	// barrier, the observer does not commit.
	ReadCommitted Checker = "read committed"
	// BarrierProgress: a barrier needs no step of another client, which may wait for a lock of the
	// observer. It needs time only after a failover, or if a delegate has committed. Without a
	// fault it is not refused.
	BarrierProgress Checker = "barrier progress"
)

// findVisible returns the bits of the entries that an observer sees outside its target.
func (w *world) findVisible(i int) (seen uint64) {
	spec := w.sc.Transactions[i]
	for at := range w.entries {
		e := &w.entries[at]
		for b, t := range e.branches {
			r := &w.resources[t.resource]
			s, _ := r.standing(txn.NameOf(e.id, txn.BranchNo(b+1)))
			if s == txn.StandingCommitted && r.name != spec.Observer.Target &&
				slices.Contains(spec.Resources, r.name) {
				w.trace.say("%d sees %d at %s", w.entryOf(i).id.Seq(), e.id.Seq(), r.name)
				seen |= 1 << at
			}
		}
	}
	return seen
}

// checkObservation reports whether the target lacks a commit that an observer has seen. A branch
// that a failover has lost altogether does not count: it is a heuristic outcome.
func (w *world) checkObservation(i int) (hasMissed bool) {
	target, own := w.targetOf(i)
	mayMiss := len(target.forks) > 0 || w.sc.Transactions[i].Observer.SkipsBarrier
	for at := range w.entries {
		e := &w.entries[at]
		for b, t := range e.branches {
			if w.clients[i].observer.seen&(1<<at) == 0 || &w.resources[t.resource] != target ||
				t.reader || t.lost {
				continue
			}
			switch s, _ := target.standing(txn.NameOf(e.id, txn.BranchNo(b+1))); {
			case s != txn.StandingCommitted && !mayMiss:
				w.fail(ReadCommitted, "%d has seen %d, and after its barrier misses it at %s",
					own.Seq, e.id.Seq(), target.name)
			case s != txn.StandingCommitted:
				// The transaction has to be rolled back.
				w.sights.add("observer misses a commit")
				hasMissed, w.faulty = true, true
			case t.returned:
				w.sights.add("barrier shows a commit that was repeated")
			case w.epoch > e.epoch:
				w.sights.add("barrier shows a commit of an earlier epoch")
			default:
				w.sights.add("barrier shows a commit")
			}
		}
	}
	return hasMissed
}

// checkMissedCommits looks at a world at rest.
func (w *world) checkMissedCommits() {
	for i, c := range w.clients {
		if c.observer.stage == observerMissed && w.entryOf(i).committed {
			w.fail(ReadCommitted, "%d has missed a commit, and is committed", w.entryOf(i).id.Seq())
		}
	}
}

func (w *world) checkBarrierRefusal(err error) {
	if !w.faulty {
		w.fail(BarrierProgress, "a barrier is refused for no reason: %v", err)
	}
}

// checkBarrierProgress starts to set a world right, while its clients stand still.
func (w *world) checkBarrierProgress() {
	isWaiting := func() bool { return slices.ContainsFunc(w.requests, isBarrier) }
	if !isWaiting() {
		return
	}
	if w.round(); !isWaiting() {
		return
	}
	patience := 0
	switch {
	case slices.ContainsFunc(w.resources, func(r resource) bool { return len(r.forks) > 0 }):
		// The branch is listed, listed again and committed, and then found to be gone.
		patience = 3
	case slices.ContainsFunc(w.entries, func(e entry) bool { return e.marked }):
		w.sights.add("barrier waits for the client of a delegate")
		patience = 1
	default:
		w.fail(BarrierProgress, "a barrier waits for a transaction that is undecided")
		return
	}
	w.faulty = true
	for range patience {
		w.tick(w.now + second)
		if w.round(); !isWaiting() {
			return
		}
	}
	w.fail(BarrierProgress, "a barrier still waits after %d s", patience)
}
