package protocol

import (
	"maps"
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// A heuristic transaction stays in the log until an operator closes it, which may take months. It
// must not hold back the low-water mark (State.Low), so the mark passes it:
//
//	COMMIT 7 … HEURISTIC 7.2 … KEPT 7 … RANGE [90, 200) … OPERATOR 7
//	                           │                          └ the outcome is retained
//	                           └ final branch states: resources are not queried again
//
// KEPT must precede RANGE. Otherwise the open decision below the mark would contradict the log, and
// the resources might discard the evidence of how the branches ended.

func (r KeptRecord) apply(s *State) error {
	d := s.open[r.ID]
	if d == nil || len(d.Heuristics) == 0 {
		return contradictionError("%s is kept, and is not heuristic", r.ID)
	}
	for _, b := range r.Branches {
		if b.Branch < 1 || b.Branch > txn.MaxBranches || int(b.RM) > len(s.resources) {
			return contradictionError("%s is kept with branch %d at resource %d", r.ID, b.Branch,
				b.RM)
		}
	}
	updated := *d
	updated.Kept = r.Branches
	s.open[r.ID] = &updated
	return nil
}

func (r OperatorRecord) apply(s *State) error {
	d := s.open[r.ID]
	if r.Action != ActionForget || d == nil || d.Kept == nil {
		return contradictionError("an operator's action %d on %s, which is not kept", r.Action,
			r.ID)
	}
	delete(s.open, r.ID)
	updated := *d
	updated.Closing = &r
	s.closed[r.ID] = &updated
	if d.Asking && !d.Commit.Key.IsZero() && !s.isBelowLow(d) {
		// The open transaction held the key. Retain the key, so the request cannot run again.
		s.keys.add(KeyRecord{Key: d.Commit.Key, ID: r.ID})
	}
	return nil
}

// passLowWaterMark prepares raising the low-water mark to low. The mark may pass an open decision
// only if the decision has a KEPT record. A closed transaction expires together with the first
// transaction that began after the closing.
func (s *State) passLowWaterMark(low txn.Seq) error {
	if low == s.Low {
		return nil
	}
	for id, d := range s.open {
		if id.Log() == s.Log && id.Seq() < low && d.Kept == nil {
			return contradictionError("%s is forgotten before its end", id)
		}
	}
	for id, d := range s.closed {
		if d.Closing.Next < low {
			delete(s.closed, id)
		}
	}
	return nil
}

// mustRollBack reports whether a prepared branch of a closed transaction must be rolled back. That
// holds if the transaction aborted and the branch was not heuristically committed.
func (d *Decided) mustRollBack(no txn.BranchNo) bool {
	return d.isAborted() && !slices.ContainsFunc(d.Kept, func(k KeptBranch) bool {
		return k.Branch == no && k.State == txn.BranchHeuristicCommit
	})
}

// isBelowLow reports whether the low-water mark has passed d.
func (s *State) isBelowLow(d *Decided) bool {
	return d.Commit.ID.Log() == s.Log && d.Commit.ID.Seq() < s.Low
}

// partitionDecisions splits the open and closed decisions at the low-water mark, oldest first.
func (s *State) partitionDecisions() (passed, others []*Decided) {
	all := slices.AppendSeq(s.OpenDecisions(), maps.Values(s.closed))
	for _, d := range sortOldestFirst(all) {
		if s.isBelowLow(d) {
			passed = append(passed, d)
		} else {
			others = append(others, d)
		}
	}
	return passed, others
}

func sortOldestFirst(all []*Decided) []*Decided {
	slices.SortFunc(all, func(a, b *Decided) int { return compareIDs(a.Commit.ID, b.Commit.ID) })
	return all
}

// yieldBelowLow yields the decisions below the low-water mark. As in the log, a RANGE record with a
// lower mark precedes them.
func (s *State) yieldBelowLow(passed []*Decided, yield func(Record) bool) bool {
	return len(passed) == 0 ||
		yield(RangeRecord{Low: passed[0].Commit.ID.Seq(), High: s.High}) &&
			yieldAll(s.resources, yield) && yieldDecisions(passed, yield)
}

func yieldDecisions(all []*Decided, yield func(Record) bool) bool {
	for _, d := range all {
		if !yieldAll(d.toRecords(), yield) {
			return false
		}
	}
	return true
}

func yieldAll[R Record](all []R, yield func(Record) bool) bool {
	for _, r := range all {
		if !yield(r) {
			return false
		}
	}
	return true
}

// toRecords returns the records that recreate d.
func (d *Decided) toRecords() []Record {
	var all []Record
	switch {
	case d.isAborted():
	case d.Asking:
		all = append(all, planOf(d.Commit.Plan).openingRecord(d.Commit))
	default:
		all = append(all, d.Commit)
	}
	for _, h := range d.Heuristics {
		all = append(all, h)
	}
	if d.Kept != nil {
		all = append(all, KeptRecord{ID: d.Commit.ID, Branches: d.Kept})
	}
	if d.Closing != nil {
		all = append(all, *d.Closing)
	}
	return all
}
