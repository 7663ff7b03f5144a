package sim

import (
	"slices"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// takeAttached returns the prepared branches that the client finishes itself. Only one request
// lists them, because the client disconnects after any other response than a release or a rollback.
func (k *work) takeAttached() (attached []txn.BranchNo) {
	for _, b := range k.branches {
		if b.attached {
			attached, b.attached = append(attached, b.name.Branch), false
		}
	}
	return attached
}

// awaitRelease is the background call of a part.
func (k *work) awaitRelease() {
	r := txn.BeginRequest{ID: k.id, Part: k.part, Resources: k.names, Attached: k.takeAttached()}
	if len(r.Attached) == 0 {
		return
	}
	k.c.w.request(protocol.Begin{Request: r}, func(rep protocol.Reply, ok bool) {
		if ok && rep.Err == nil {
			k.finishAttached(r.Attached, rep.Begun.Existing)
		}
	})
}

// finishAttached sends the client's COMMIT or ROLLBACK. No fence stops that statement.
func (k *work) finishAttached(attached []txn.BranchNo, r *txn.Result) {
	w := k.c.w
	for _, b := range k.branches {
		isReleased := slices.ContainsFunc(r.Branches, func(s txn.BranchStatus) bool {
			return s.Name == b.name && s.Released
		})
		if !slices.Contains(attached, b.name.Branch) ||
			!isReleased && r.Outcome != txn.OutcomeRolledBack {
			continue
		}
		w.travel(beside(b.d.no), there, func() {
			switch {
			case !b.d.up || b.d.at != b.server || !b.server.isPrepared(b.name):
			case isReleased:
				w.count[clientCommit]++
				b.d.commit(participant.Branch{Name: b.name})
			default:
				w.count[clientRollback]++
				b.d.rollback(participant.Branch{Name: b.name})
			}
		})
	}
}
