package explore

import (
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// The checkers of consistent reads. They use what the resources had committed when the snapshots
// were opened, and none of the numbers by which the machine decides.
const (
	// ConsistentRead: an accepted read shows a transaction at all of its resources where that
	// wrote, or at none.
	ConsistentRead Checker = "consistent read"
	// StrictRead: an accepted strict read shows each transaction whose client knew of the commit
	// before the read asked for its token.
	StrictRead Checker = "strict read"
	// ReadHold: snapshots that are opened under a hold are not stale, unless time passes or a fault
	// strikes. The commits that it has delayed are sent when it ends.
	ReadHold Checker = "read hold"
)

func (w *world) checkAcceptedRead(i int) {
	r := &w.readers[i]
	for at := range w.entries {
		seq := w.entries[at].id.Seq()
		shownAt, missingAt := w.locateWrites(r, &w.entries[at])
		isAcknowledged := r.acknowledged&(1<<at) != 0
		switch {
		case shownAt != "" && missingAt != "":
			w.fail(ConsistentRead, "a read shows %d at %s, and not at %s", seq, shownAt, missingAt)
		case isAcknowledged && missingAt != "":
			w.fail(StrictRead, "%d was acknowledged before a read that lacks it at %s", seq,
				missingAt)
		case isAcknowledged:
			w.sights.add("read shows an acknowledged commit")
		case shownAt != "":
			w.sights.add("read shows a commit")
		case w.entries[at].committed:
			w.sights.add("read precedes a commit")
		}
	}
	if r.retries > 0 {
		w.sights.add("read is accepted after a retry")
	}
	if w.deposed {
		w.sights.add("read is accepted by a deposed owner")
	} else if w.epoch > 1 {
		w.sights.add("read is accepted by a later epoch")
	}
}

// locateWrites returns a resource whose snapshot shows a write of e, and one whose snapshot lacks
// one. Each is empty if there is none.
func (w *world) locateWrites(r *reader, e *entry) (shownAt, missingAt string) {
	for _, s := range r.snapshots {
		for b, t := range e.branches {
			switch {
			case t.reader || w.resources[t.resource].name != s.Resource:
			case slices.Contains(s.visible, txn.NameOf(e.id, txn.BranchNo(b+1))):
				shownAt = s.Resource
			default:
				missingAt = s.Resource
			}
		}
	}
	return shownAt, missingAt
}

// checkCommitsResumed follows the end of the only hold. Liveness would not notice a commit that is
// left out, because a later sweep finishes its branches.
func (w *world) checkCommitsResumed() {
	for i := range w.resources {
		for _, n := range w.resources[i].prepared() {
			isSent := slices.ContainsFunc(w.calls, func(c call) bool { return c.msg.Name == n })
			if w.entry(n.ID()).committed && !isSent {
				w.fail(ReadHold, "the hold has ended, and %s is not sent its commit",
					describeName(n))
			}
		}
	}
}

func (w *world) checkStaleUnderHold(i int) {
	if !w.faulty {
		w.fail(ReadHold, "a transaction commits during the hold of reader %d", i+1)
	}
	w.sights.add("hold ends before its check")
}
