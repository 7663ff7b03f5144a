package explore

import "github.com/gavel-tx/gavel/txn"

// The right to finish branches at a resource belongs to one process at a time. A new epoch takes it
// with its first call. Nothing at the resource keeps a deposed owner from taking it back once the
// new owner has lost it, except the new owner's next call.

// takeRight has the coordinator take the right at a resource.
func (w *world) takeRight(i int) {
	r := &w.resources[i]
	r.rights++
	r.right, r.holder = r.rights, w.epoch
	w.trace.say("epoch %d takes the right to finish branches at %s", w.epoch, r.name)
}

// claim has the coordinator register a resource, or take the right there.
func (w *world) claim(i int, right bool) {
	if right {
		w.takeRight(i)
	} else {
		w.register(i)
	}
}

// told is the number of the coordinator's right, if clients can see it.
func (w *world) told(at int) uint64 {
	if r := &w.resources[at]; w.sc.Resources[at].Shows && r.holder == w.epoch {
		return r.right
	}
	return 0
}

// rightly is what a client sees that has just prepared a branch: the right of which it was told, if
// that is still there.
func (w *world) rightly(t *truth) uint64 {
	if t.told == 0 || w.resources[t.resource].right != t.told {
		return 0
	}
	t.rightly = true
	w.sights.add("prepared while the right was there")
	return t.told
}

// rightly reports whether each of these branches was prepared while the owner of the log had the
// right to finish it.
func (e *entry) rightly(branches uint64) bool {
	for i := range e.branches {
		if branches&bit(txn.BranchNo(i+1)) != 0 && !e.branches[i].rightly {
			return false
		}
	}
	return true
}

func (w *world) rightChoices(all []choice) []choice {
	for i := range w.resources {
		all = some(all, w.left.Rights > 0 && w.sc.Resources[i].Shows, doRight, i, 0)
	}
	return all
}
