package readtracker

import (
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// verdict is the result of one comparison of a check's snapshots.
type verdict struct {
	// stale has a bit for each snapshot that must be opened again.
	stale uint64
	// isExpired: the token is too old to determine what the snapshots show.
	isExpired bool
	// blocker must advance first, at the resource of the snapshot with index blockedAt.
	blocker   txn.ID
	blockedAt int
}

// compareSnapshots compares each transaction with the snapshots at the resources where it wrote. A
// branch is
//
//	seen     committed before the token, so before any snapshot was opened; or the snapshot shows
//	         its XID
//	unseen   the snapshot does not show its XID
//	unclear  its XID is not known, or it is from before a failover, which reuses XIDs
//
// and the transaction is one of these:
//
//	(aborted)   it is rolled back, or operators have to repair it: ignored
//	(undecided) the coordinator has not decided it yet, so no branch is committed: ignored
//	(later)     a resource may decide it, and its client was notified only after the
//	            snapshots were opened: ignored
//	(delegated) resources may have decided it already, as by an intent of an earlier epoch:
//	            wait until the decision is known
//	(unclear)   a branch is unclear: wait until it is committed. Then the read starts
//	            again, with a token from after that, and the branch is seen
//	(half)      some branches are seen, and some unseen: wait until these are committed.
//	            Then their snapshots must be opened again
//	(missing)   for a strict read: it was decided before the token, or before a transaction
//	            that is seen, and a branch is unseen: handled like (half)
//	(whole)     anything else: the snapshots agree about it
//
// Apart from (later) and (delegated), a non-strict read depends only on transactions that wrote at
// two of its resources, because a single commit is atomic.
//
// # Why nothing is missed
//
// A transaction that ended before the token is seen. A transaction that ends later is in
// Tracker.visible or Tracker.ended. A branch commits only after the decision. In the classic and
// the parallel plan, the coordinator knows the decision before any resource, because it sends no
// COMMIT before the record is durable. In the delegate and the one-phase plan a resource decides
// first, which is case (delegated). A deposed coordinator does not know its successor's
// transactions. With a shared log, a positive reply therefore waits for proof that this process
// still owned the log after the snapshots were opened.
//
// # Why a strict read is a prefix
//
// Moments follow the dependency order of transactions. If a resource decides a transaction, the
// decision lies between two moments, since and decidedAt. The transaction may depend on any
// decision up to decidedAt, and any decision after since may depend on the transaction. If the
// deciding resource's snapshot lacks the transaction, the decision came after the token.
func (r *Tracker) compareSnapshots(env Env, c *pendingCheck) (v verdict) {
	first, _ := slices.BinarySearchFunc(r.ended, c.token, func(f footprint, token moment) int {
		if f.endedAt < token {
			return -1
		}
		return 1
	})
	ended := r.ended[first:]
	var prefixEnd moment
	if c.isStrict {
		prefixEnd = r.findPrefixEnd(env, c, ended)
	}
	for _, f := range ended {
		c.compareDecided(&v, txn.ID{}, f, prefixEnd)
	}
	buf := make([]write, 0, txn.MaxBranches)
	for _, e := range r.visible {
		switch t := r.describe(env, e.id); {
		case t.Phase == Invisible: // (aborted)
		case t.Phase == Committing:
			c.compareDecided(&v, e.id, e.footprint(t, buf), prefixEnd)
		case e.since >= c.receivedAt: // (later)
		default:
			c.compareDelegated(&v, e.id, t) // (delegated)
		}
	}
	return v
}

// findPrefixEnd returns the moment before which a strict read has to show every decision.
func (r *Tracker) findPrefixEnd(env Env, c *pendingCheck, ended []footprint) moment {
	end := c.strictFrom
	for _, f := range ended {
		if f.decidedAt > end && c.showsAnyWrite(f) {
			end = f.decidedAt
		}
	}
	buf := make([]write, 0, txn.MaxBranches)
	for _, e := range r.visible {
		if e.decidedAt > end && c.showsAnyWrite(e.footprint(r.describe(env, e.id), buf)) {
			end = e.decidedAt
		}
	}
	return end
}

func (c *pendingCheck) showsAnyWrite(f footprint) bool {
	for _, w := range f.writes {
		for i := range c.snapshots {
			s := &c.snapshots[i]
			if s.isDatabaseOf(w.rm, w.database) && s.visibilityOf(w, c.token) == seen {
				return true
			}
		}
	}
	return false
}

// compareDelegated makes a delegated transaction the blocker if a snapshot may show part of it.
func (c *pendingCheck) compareDelegated(v *verdict, id txn.ID, t Transaction) {
	branches, decides, last := 0, false, 0
	for _, b := range t.Branches {
		for i := range c.snapshots {
			s := &c.snapshots[i]
			if b.State != txn.BranchReadOnly && s.isDatabaseOf(b.RM, b.Evidence.Identity) {
				branches, decides, last = branches+1, decides || b.Decides, i
			}
		}
	}
	if c.isStrict && branches > 0 || decides && branches > 1 {
		v.blocker, v.blockedAt = id, last
	}
}

// compareDecided updates v for a committed transaction. The id is zero if it has ended.
func (c *pendingCheck) compareDecided(v *verdict, id txn.ID, f footprint, prefixEnd moment) {
	var count [unseen + 1]int
	missing, isUnapplied, unappliedAt := uint64(0), false, 0
	for _, w := range f.writes {
		for i := range c.snapshots {
			s := &c.snapshots[i]
			if !s.isDatabaseOf(w.rm, w.database) {
				continue
			}
			visibility := s.visibilityOf(w, c.token)
			count[visibility]++
			if visibility != seen && !w.isCommitted {
				isUnapplied, unappliedAt = true, i
			}
			if visibility == unseen {
				missing |= 1 << i
				if w.decides {
					f.since = max(f.since, c.token)
				}
			}
		}
	}
	all := count[unclear] + count[seen] + count[unseen]
	switch {
	case count[unclear] > 0 && (all > 1 || f.hasUnlistedCommit || c.isStrict): // (unclear)
		v.isExpired = v.isExpired || !isUnapplied
	case missing != 0 && (count[seen] > 0 || f.hasUnlistedCommit): // (half)
		v.stale |= missing
	case missing != 0 && f.since < prefixEnd: // (missing)
		v.stale |= missing
	default: // (whole)
		return
	}
	if isUnapplied {
		v.blocker, v.blockedAt = id, unappliedAt
	}
}

// isDatabaseOf reports whether s is a snapshot of the database, under any resource name.
func (s *snapshot) isDatabaseOf(rm RM, database txn.Identity) bool {
	return s.rm == rm || s.Identity == database
}

type visibility uint8

const (
	unclear visibility = iota
	seen
	unseen
)

func (s *snapshot) visibilityOf(w write, token moment) visibility {
	switch {
	case w.isCommitted && w.committedAt < token:
		return seen
	case w.xid == 0 || w.database != s.Identity || w.timeline != s.Timeline:
		return unclear
	case w.xid >= s.Max:
		return unseen
	case w.xid < s.Min:
		return seen
	}
	if _, isRunning := slices.BinarySearch(s.Running, w.xid); isRunning {
		return unseen
	}
	return seen
}
