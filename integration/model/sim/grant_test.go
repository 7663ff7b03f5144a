package sim

import (
	"slices"

	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/txn"
)

// In some worlds, a client names its delegate at the commit, and decides once it has the grant.

// askForGrant repeats the request until a grant or an outcome arrives, or the client gives up.
func (k *work) askForGrant() {
	w, b := k.c.w, k.branches[k.namedDelegate-1]
	r := k.commitRequest()
	r.Delegate = k.namedDelegate
	r.Votes = slices.DeleteFunc(r.Votes,
		func(v txn.BranchVote) bool { return v.Branch == r.Delegate })
	w.request(protocol.Commit{Request: r}, func(rep protocol.Reply, ok bool) {
		switch {
		case ok && rep.Err == nil && rep.Result.Grant != nil:
			grant := rep.Result.Grant
			k.delegate, k.votes, b.at = r.Delegate, slices.Clone(grant.Votes), grant.At
			k.c.think(k.decide)
		case ok && rep.Err == nil && known(rep.Result):
			k.finish()
		case ok && rep.Err != nil && final(rep.Err), w.some(w.opt.abort):
			k.release()
			w.ledger.truth(b.name).ended = true
			k.vote(b, txn.VoteNo, txn.Evidence{})
			k.c.think(k.commit)
		default:
			k.again(k.askForGrant)
		}
	})
}

// hasGrant reports whether k.votes are those of a grant, which cover the branches of all parts.
func (k *work) hasGrant() bool { return k.namedDelegate != 0 && k.delegate != 0 }

// checkGrant requires a durable record, and a true vote of every other branch.
func (w *world) checkGrant(e *entry, g *txn.Grant) {
	w.count[granted]++
	w.checkHeard(e)
	if e.covered == 0 {
		w.fail(logBeforeSend, "%d is granted, and it is not on the disk who decides", e.id.Seq())
	}
	if len(g.Votes) != len(e.branches)-1 {
		w.fail(commitValidity, "the grant of %d has %d votes for %d branches", e.id.Seq(),
			len(g.Votes), len(e.branches))
	}
	for _, v := range g.Votes {
		if t := e.branches[v.Branch-1]; v.Vote == txn.VoteYes && !t.prepared ||
			v.Vote != txn.VoteYes && !t.readOnly {
			w.fail(commitValidity, "the grant of %d has a false vote of branch %d", e.id.Seq(),
				v.Branch)
		}
	}
}
