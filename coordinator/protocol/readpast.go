package protocol

import "github.com/gavel-tx/gavel/txn"

// past reports whether the history of a resource still has all commits that it has proven. A
// failover to a standby that lags can bring branches back that were committed: they are prepared
// again, and a sweep commits them again. Until then its snapshots lack them, and the machine takes
// them for complete. So reads wait for the first listing, in each epoch and after each failover,
// that shows no such branch. A token from before it is worth nothing there.
type past struct {
	identity txn.Identity
	timeline uint32
	// before is the first sequence that was begun after the failover was noticed. A listing can be
	// older than a commit, so later branches may be in it by chance.
	before txn.Seq
	// lacks: the listing that is being judged shows such a branch.
	lacks bool
	// since is the moment at which the history was found to be complete, or 0.
	since moment
}

// listed begins the judgement of a listing.
func (p *past) listed(e Swept, next txn.Seq) {
	if e.Identity != p.identity || e.Position.Timeline != p.timeline {
		*p = past{identity: e.Identity, timeline: e.Position.Timeline, before: next}
	}
	p.lacks = false
}

// returned looks at a listed branch that is to be finished. b is nil if it is not in memory.
//
// A branch that has voted before the failover counts even if its commit is not proven yet: the old
// primary may have committed it, and that answer may still be on its way.
func (p *past) returned(n SweptName, l Label, b *branch) {
	doubtful := b != nil && (b.state == txn.BranchCommitted || b.evidence.Timeline < p.timeline)
	if (l == 'K' || l == 'A' && doubtful) && n.Name.Seq < p.before {
		p.lacks = true
	}
}

// pastSwept takes the end of a listing, and lets the reads go on that wait for it.
func (m *Machine) pastSwept(r *resource, partial bool) {
	if r.past.since == 0 && !partial && !r.past.lacks {
		r.past.since = m.reads.pass()
	}
	m.reads.changed = true
}

// complete reports whether snapshots of the resource can be compared.
func (r *resource) complete() bool {
	return r.past.since != 0 && r.past.identity == r.Identity &&
		r.past.timeline == r.seen.Timeline
}
