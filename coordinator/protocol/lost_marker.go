package protocol

import (
	"strings"

	"github.com/gavel-tx/gavel/txn"
)

// After a failover, a delegate's successor may have no marker for a transaction of an earlier
// epoch. The transaction is then a hazard, and its other branches stay prepared. The coordinator
// never rolls them back automatically: it cannot tell a successor from a restored or filtered copy,
// or from a replica that still applies its relay log. An operator can tell, and then ends all such
// transactions with the usual records:
//
//	HEURISTIC ─▶ RESOLVE (roll back) ─▶ each branch has answered ─▶ KEPT, OPERATOR
//
// An ABORT record after HEURISTIC would contradict the log.

// lostMarkerReason starts the reason of such a hazard. It is part of the stored format, because
// HeuristicRecord has no other field that distinguishes this hazard from a forced outcome.
const lostMarkerReason = "a failover may have lost the marker"

// describeLostMarker starts a reason with the database that has answered for a delegate.
func (s *State) describeLostMarker(rm RM) string {
	return lostMarkerReason + " at database " + s.resources[rm-1].Identity.String()
}

// isReplacedSinceAnswer reports whether an operator has accepted another database for the delegate
// d since its answer. That one may have the marker: the former primary does if it committed.
// Releases before 0.8.0 did not record which database answered.
func (s *State) isReplacedSinceAnswer(d *branch) bool {
	start, _, _ := strings.Cut(d.lastErr, ":")
	return start != lostMarkerReason && start != s.describeLostMarker(d.rm)
}

// hasLostMarker reports whether the delegate's successor had no marker for t.
func (t *transaction) hasLostMarker() bool {
	d := t.branch(t.delegateNo)
	return d != nil && d.state == txn.BranchHeuristicHazard &&
		strings.HasPrefix(d.lastErr, lostMarkerReason)
}

// canAbortAfterFailover reports whether t lacks its marker, and nothing else speaks against a
// rollback. The original of an adopted log may have committed t.
func (s *State) canAbortAfterFailover(t *transaction) bool {
	if !t.hasLostMarker() || t.id.Log() != s.Log {
		return false
	}
	for _, b := range t.branches {
		o := s.findOrder(t.id, b.no, b.rm)
		switch {
		case b.no == t.delegateNo:
			if s.isReplacedSinceAnswer(&b) {
				return false
			}
		case b.state == txn.BranchCommitted, o != nil && o.Order == OrderCommit:
			return false
		case b.state == txn.BranchHeuristicHazard && b.evidence.XID != 0:
			// The branch was prepared, and its resource can no longer prove how it ended.
			return false
		}
	}
	return true
}

// ListLostMarkers returns the delegate of each transaction for which a coordinator on this log
// would set [txn.Result.LacksMarker].
func (s *State) ListLostMarkers() map[txn.ID]string {
	delegates := map[txn.ID]string{}
	for id, d := range s.open {
		if t := d.toTransaction(0); s.canAbortAfterFailover(t) {
			delegates[id] = s.resources[t.branch(t.delegateNo).rm-1].Name
		}
	}
	return delegates
}

// isAbortAfterFailover reports whether o rolls back a branch without a recorded vote, in an open or
// closed transaction that lacks its marker. Such a branch was usually never prepared, so its
// resource has no proof to give.
func (m *Machine) isAbortAfterFailover(o ResolveRecord) bool {
	t := m.live[o.ID]
	if d := m.state.closed[o.ID]; d != nil {
		t = d.toTransaction(m.now)
	}
	return t != nil && t.hasLostMarker() && o.Order == OrderRollback &&
		o.Branches[0].Evidence.XID == 0
}
