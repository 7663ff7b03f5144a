package readtracker

import (
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// Lookup asks a resource which of the given transactions have a commit marker. Answer it exactly
// once, with [Tracker.LookupEnded]. Each resource has at most one lookup in progress.
type Lookup struct {
	RM  RM
	IDs []txn.ID
}

// delegateResource is a resource that decides transactions. Barriers that arrive during a lookup
// share the next lookup.
type delegateResource struct {
	rm       RM
	name     string
	database txn.Identity
	// undecided lists the transactions that may have a marker here. Some entries may be stale.
	undecided []txn.ID
	// resumed is the subset of undecided that an earlier epoch began.
	resumed []txn.ID
	// The numbers of the last requested, the last started and the last ended lookup.
	wanted, started, ended uint64
}

// awaitedLookup identifies a lookup by an index into barriers.delegates and a lookup number.
type awaitedLookup struct {
	delegate int
	number   uint64
}

// addDelegated tracks a transaction that a resource may decide. If the deciding branch is the only
// branch, the commit is atomic and no barrier waits for it.
func (r *Tracker) addDelegated(env Env, id txn.ID, t Transaction) {
	i := slices.IndexFunc(t.Branches, func(b Branch) bool { return b.Decides })
	if i < 0 || !slices.ContainsFunc(t.Branches, func(b Branch) bool { return !b.Decides }) {
		return
	}
	all, decider := &r.barriers, t.Branches[i]
	if i = r.indexOfDelegate(decider.RM); i < 0 {
		i, all.delegates = len(all.delegates), append(all.delegates, &delegateResource{})
	}
	d := all.delegates[i]
	d.rm, d.name, d.database = decider.RM, decider.Resource, decider.Evidence.Identity
	if t.IsResumed {
		d.resumed = append(d.resumed, id)
	}
	if d.undecided = append(d.undecided, id); len(d.undecided) > 2*len(r.entries)+1024 {
		d.undecided = r.keepDelegated(env, d.undecided)
	}
}

func (r *Tracker) indexOfDelegate(rm RM) int {
	return slices.IndexFunc(r.barriers.delegates, func(d *delegateResource) bool {
		return d.rm == rm
	})
}

// keepDelegated removes the transactions that have been decided or have ended.
func (r *Tracker) keepDelegated(env Env, ids []txn.ID) []txn.ID {
	return slices.DeleteFunc(ids, func(id txn.ID) bool {
		return r.describe(env, id).Phase != Delegated
	})
}

// requestLookups requests the lookups that a new barrier needs, and returns them.
func (r *Tracker) requestLookups(env Env, used []txn.Identity) (awaited []awaitedLookup) {
	for i, d := range r.barriers.delegates {
		if len(d.undecided) == 0 {
			continue
		}
		if slices.Contains(used, d.database) || r.hasResumedBranch(env, d, used) {
			d.wanted = d.started + 1
			awaited = append(awaited, awaitedLookup{i, d.wanted})
		}
	}
	return awaited
}

// hasResumedBranch reports whether a transaction of d.resumed has a branch at any of databases.
func (r *Tracker) hasResumedBranch(env Env, d *delegateResource, databases []txn.Identity) bool {
	isThere := func(b Branch) bool { return slices.Contains(databases, b.Evidence.Identity) }
	d.resumed = r.keepDelegated(env, d.resumed)
	return slices.ContainsFunc(d.resumed, func(id txn.ID) bool {
		return slices.ContainsFunc(r.describe(env, id).Branches, isThere)
	})
}

func (r *Tracker) startLookups(env Env) {
	for _, d := range r.barriers.delegates {
		if d.started > d.ended || d.wanted == d.started {
			continue
		}
		d.started++
		if d.undecided = r.keepDelegated(env, d.undecided); len(d.undecided) == 0 {
			d.ended++
			continue
		}
		r.barriers.lookups = append(r.barriers.lookups, Lookup{d.rm, slices.Clone(d.undecided)})
	}
}

// TakeLookups returns the lookups that Advance has begun. The caller owns them.
func (r *Tracker) TakeLookups() []Lookup {
	lookups := r.barriers.lookups
	r.barriers.lookups = nil
	return lookups
}

// LookupEnded delivers the transactions whose markers were found. If err is not nil, the barriers
// that waited for the lookup fail with err.
func (r *Tracker) LookupEnded(env Env, rm RM, committed []txn.ID, err error) {
	i := r.indexOfDelegate(rm)
	if i < 0 || r.barriers.delegates[i].ended == r.barriers.delegates[i].started {
		return
	}
	d := r.barriers.delegates[i]
	d.ended, r.isDirty = d.started, true
	if err != nil {
		r.refuseBarriers(awaitedLookup{i, d.ended}, err)
		return
	}
	isFound := make(map[txn.ID]bool, len(committed))
	for _, id := range committed {
		isFound[id] = true
		if t := r.describe(env, id); t.Phase != Invisible {
			r.addUnapplied(env, id, t)
		}
	}
	d.undecided = slices.DeleteFunc(d.undecided, func(id txn.ID) bool { return isFound[id] })
}

func (r *Tracker) refuseBarriers(failed awaitedLookup, err error) {
	r.barriers.waiting = slices.DeleteFunc(r.barriers.waiting, func(b *pendingBarrier) bool {
		hasWaited := slices.Contains(b.lookups, failed)
		if hasWaited {
			r.reply(Reply{Req: b.Req, Err: err})
		}
		return hasWaited
	})
}

// findUnanswered returns a resource whose lookup has yet to end, or nil.
func (r *Tracker) findUnanswered(awaited []awaitedLookup) *delegateResource {
	for _, a := range awaited {
		if d := r.barriers.delegates[a.delegate]; d.ended < a.number {
			return d
		}
	}
	return nil
}
