package readtracker

import (
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// entry has the moments of a transaction in memory.
type entry struct {
	id txn.ID
	// The decision lies in (since, decidedAt]. Zero means not known yet, or in an earlier epoch.
	since, decidedAt moment
	// committedAt holds the moment at which each commit was proven, indexed by branch number - 1.
	committedAt []moment
	hasEnded    bool
}

// footprint holds the writes and the moments of a transaction.
type footprint struct {
	since, decidedAt, endedAt moment
	hasUnlistedCommit         bool
	writes                    []write
}

// write is a branch with changes that is committed, or will be.
type write struct {
	rm          RM
	database    txn.Identity
	timeline    uint32
	xid         uint64
	isCommitted bool
	committedAt moment
	decides     bool
}

// Delegated records that a resource may now decide a transaction before the coordinator knows.
func (r *Tracker) Delegated(id txn.ID) {
	if e := r.ensureEntry(id); e.since == 0 {
		e.since = r.lastMoment
		r.addVisible(e)
		r.trackForBarriers(id)
	}
}

// Decided records a commit decision. A transaction of an earlier epoch may have been decided at any
// earlier time.
func (r *Tracker) Decided(id txn.ID, isFromEarlierEpoch bool) {
	e := r.ensureEntry(id)
	if e.decidedAt != 0 {
		return
	}
	e.decidedAt = r.nextMoment()
	r.trackForBarriers(id)
	if e.since == 0 {
		if !isFromEarlierEpoch {
			e.since = e.decidedAt - 1
		}
		r.addVisible(e)
	}
}

// BranchCommitted records that a resource has proven the commit of a branch.
func (r *Tracker) BranchCommitted(id txn.ID, no txn.BranchNo) {
	e := r.ensureEntry(id)
	for len(e.committedAt) < int(no) {
		e.committedAt = append(e.committedAt, 0)
	}
	e.committedAt[no-1] = r.lastMoment
}

// Progressed records that a transaction has advanced, so Advance rechecks the waiting calls.
func (r *Tracker) Progressed() {
	if len(r.starts)+len(r.checks) > 0 || r.hold.isActive || len(r.barriers.waiting) > 0 {
		r.isDirty = true
	}
}

// Ended records that a transaction has its final state. The Source must still describe it.
func (r *Tracker) Ended(env Env, id txn.ID) {
	if !r.isRecording {
		return
	}
	e := r.ensureEntry(id)
	e.hasEnded = true
	t := r.describe(env, id)
	f := e.footprint(t, make([]write, 0, len(t.Branches)))
	if len(f.writes) == 0 {
		return
	}
	f.endedAt = r.lastMoment
	if len(r.ended) == MaxEnded {
		r.oldestToken = r.ended[0].endedAt + 1
		r.ended[0] = footprint{}
		r.ended = r.ended[1:]
	}
	r.ended = append(r.ended, f)
}

// Forget records that a transaction has left the coordinator's memory.
func (r *Tracker) Forget(id txn.ID) { delete(r.entries, id) }

// describe queries the Source. The returned branches are valid only until the next call. The shared
// buffer avoids an allocation for each of possibly thousands of transactions.
func (r *Tracker) describe(env Env, id txn.ID) Transaction {
	t := env.Transaction(id, r.branchBuffer)
	if t.Branches != nil {
		r.branchBuffer = t.Branches[:0]
	}
	return t
}

func (r *Tracker) ensureEntry(id txn.ID) *entry {
	e := r.entries[id]
	if e == nil {
		e = &entry{id: id}
		r.entries[id] = e
	}
	return e
}

// startRecording makes sure that ended transactions are remembered from now on.
func (r *Tracker) startRecording(env Env) {
	r.recordUntil = env.Now + TokenLifetime
	if r.isRecording {
		return
	}
	r.isRecording, r.oldestToken = true, r.lastMoment+1
	for _, id := range env.TransactionIDs() {
		if r.describe(env, id).Phase != Invisible {
			r.visible = append(r.visible, r.ensureEntry(id))
		}
	}
}

func (r *Tracker) addVisible(e *entry) {
	if !r.isRecording {
		return
	}
	r.visible = append(r.visible, e)
	if len(r.visible) > 2*len(r.entries)+1024 {
		r.dropEndedFromVisible()
	}
}

func (r *Tracker) dropEndedFromVisible() {
	r.visible = slices.DeleteFunc(r.visible, func(e *entry) bool { return e.hasEnded })
}

// footprint returns the footprint of t, with the writes appended to buf.
func (e *entry) footprint(t Transaction, buf []write) footprint {
	f := footprint{since: e.since, decidedAt: e.decidedAt, hasUnlistedCommit: t.HasUnlistedCommit,
		writes: buf}
	for _, b := range t.Branches {
		if b.State != txn.BranchCommitted && b.State != txn.BranchPrepared {
			continue
		}
		w := write{rm: b.RM, database: b.Evidence.Identity, timeline: b.Evidence.Timeline,
			xid: b.Evidence.XID, isCommitted: b.State == txn.BranchCommitted, decides: b.Decides}
		if int(b.No) <= len(e.committedAt) {
			w.committedAt = e.committedAt[b.No-1]
		}
		f.writes = append(f.writes, w)
	}
	return f
}
