package readtracker

import "github.com/gavel-tx/gavel/txn"

// history tracks whether a resource still has all of its proven commits. After a failover to a
// lagging standby, committed branches can be prepared again until a sweep recommits them. Meanwhile
// snapshots lack those branches, although their transactions have ended. In each epoch and after
// each failover, reads therefore wait for the first listing without such a branch. Tokens older
// than that listing are invalid at the resource.
type history struct {
	identity txn.Identity
	timeline uint32
	// firstSeqAfterFailover is the first sequence issued after the failover was detected. Later
	// branches are ignored: they can be listed just because the listing preceded their commit.
	firstSeqAfterFailover txn.Seq
	// lacksCommit: the current listing shows a branch whose commit may have been undone.
	lacksCommit bool
	// completeSince is zero until the history is found to be complete.
	completeSince moment
	// Tokens from before expiredAt are not valid at the resource.
	expiredAt moment
}

// ListingStarted records that a listing is being evaluated. Pass the first unissued sequence.
func (r *Tracker) ListingStarted(res Resource, next txn.Seq) {
	h := r.ensureHistory(res.RM)
	if res.Identity != h.identity || res.Timeline != h.timeline {
		*h = history{identity: res.Identity, timeline: res.Timeline, firstSeqAfterFailover: next,
			expiredAt: h.expiredAt}
	}
	h.lacksCommit = false
}

// CommitUndone records that the current listing shows a branch whose commit may have been undone.
func (r *Tracker) CommitUndone(rm RM, seq txn.Seq) {
	if h := r.ensureHistory(rm); seq < h.firstSeqAfterFailover {
		h.lacksCommit = true
	}
}

// ListingEnded releases the reads that wait for the listing. A partial listing proves nothing.
func (r *Tracker) ListingEnded(rm RM, isPartial bool) {
	if h := r.ensureHistory(rm); h.completeSince == 0 && !isPartial && !h.lacksCommit {
		h.completeSince = r.nextMoment()
	}
	r.isDirty = true
}

// ExpireTokens invalidates all existing tokens for reads of one resource.
func (r *Tracker) ExpireTokens(rm RM) { r.ensureHistory(rm).expiredAt = r.nextMoment() }

func (r *Tracker) ensureHistory(rm RM) *history {
	if r.histories[rm] == nil {
		r.histories[rm] = &history{}
	}
	return r.histories[rm]
}

// isComplete reports whether res has all of its commits. If res was never listed, h is nil.
func (h *history) isComplete(res Resource) bool {
	return h != nil && h.completeSince != 0 && h.identity == res.Identity &&
		h.timeline == res.Timeline
}

// unlistedFormat explains a history that is not complete. It takes the name of the resource.
const unlistedFormat = "%q may lack commits: it has yet to be listed since the coordinator has " +
	"started or the database has failed over"
