package kv

import (
	"context"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// CommitOnePhase implements participant.OnePhaser. One bbolt transaction checks the fence,
// validates the branch's reads, applies its writes and stores its outcome. So the commit is atomic
// across a crash, and a late call from a replaced coordinator commits nothing.
func (s *Store) CommitOnePhase(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Finding, error) {
	return s.finishBatch(ctx, f, b, func(
		v view, b participant.Branch,
	) (participant.Finding, error) {
		return s.commitOnePhase(v, f, b)
	})
}

// commitOnePhase commits one branch. A prepared branch is handled as in Commit.
func (s *Store) commitOnePhase(
	v view, f txn.Fence, b participant.Branch,
) (participant.Finding, error) {
	_, ok, err := v.loadPrepared(b.Name.String())
	if err != nil {
		return participant.Finding{}, err
	}
	if ok {
		return s.commitBranch(v, b)
	}
	return s.resolveUnprepared(v, f, b, outcomeCommitted,
		func(live *branch) (participant.Finding, error) {
			return s.commitLive(v, b.Name.String(), live)
		})
}

// resolveUnprepared returns the finding for a branch that is not prepared:
//
//	its outcome is stored         that outcome
//	it is active in this epoch    the result of onActive
//	it has a final vote           see endAsVoted
//	anything else                 see proveNotCommitted
//
// The file takes precedence, because a branch that finished earlier in the current bbolt
// transaction is still in memory.
func (s *Store) resolveUnprepared(
	v view, f txn.Fence, b participant.Branch, readOnlyAs outcome,
	onActive func(*branch) (participant.Finding, error),
) (participant.Finding, error) {
	name := b.Name.String()
	e, err := v.loadOutcome(name)
	if err != nil || e.outcome != outcomeNone && e.outcome != outcomeRefused {
		return e.toFinding(), err
	}
	active, vote := s.branches.find(b.Name)
	switch {
	case e.outcome == outcomeRefused:
	case vote != nil:
		return s.endAsVoted(v, name, *vote, readOnlyAs)
	case active != nil && !active.isStale(f.Epoch):
		return onActive(active)
	}
	return s.proveNotCommitted(v, b, active)
}

// commitLive commits an active, unprepared branch. The branch accepts no further work, even if the
// bbolt transaction is rolled back and retried because another change in its group failed.
func (s *Store) commitLive(v view, name string, b *branch) (participant.Finding, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.vote != nil {
		return s.endAsVoted(v, name, *b.vote, outcomeCommitted)
	}
	why, err := b.findConflict(v, name)
	if err != nil {
		return participant.Finding{}, err
	}
	if why != "" {
		return s.endAsVoted(v, name, b.closeWithVote(participant.Vote{
			Vote: txn.VoteNo, Reason: why, SQLState: conflictState,
		}), outcomeCommitted)
	}
	if why := s.reserveSpace(v, b); why != "" {
		return s.endAsVoted(v, name, b.closeWithVote(storeFullVote(why)), outcomeCommitted)
	}
	b.closed = true
	at, err := v.nextPosition()
	if err != nil {
		return participant.Finding{}, err
	}
	for _, w := range b.writes {
		if err := v.applyWrite(w, at); err != nil {
			return participant.Finding{}, err
		}
	}
	return s.recordOutcome(v, name, outcomeRecord{outcome: outcomeCommitted, xid: at, position: at})
}

// endAsVoted stores the outcome of a branch that already has a final vote. The vote is only in
// memory, but the response must survive a restart. A read-only branch gets the outcome readOnlyAs,
// which is committed for CommitOnePhase and rolled back for Inquire.
//
// The branch was never prepared, so only a commit gets an XID. A coordinator that has logged an
// intent would read an XID as a sign that the branch was prepared and then lost.
func (s *Store) endAsVoted(
	v view, name string, vote participant.Vote, readOnlyAs outcome,
) (participant.Finding, error) {
	at, err := v.nextPosition()
	if err != nil {
		return participant.Finding{}, err
	}
	e := outcomeRecord{outcome: outcomeRolledBack, position: at}
	switch {
	case vote.Vote == txn.VoteReadOnly:
		e.outcome = readOnlyAs
	case vote.SQLState == conflictState:
		e.outcome = outcomeConflict
	}
	if e.outcome == outcomeCommitted {
		e.xid = at
	}
	finding, err := s.recordOutcome(v, name, e)
	finding.Reason = vote.Reason
	return finding, err
}

// proveNotCommitted records a rollback for a branch without usable work, if the branch provably did
// not commit. Every commit stores its outcome durably, so a missing outcome above the horizon is
// proof. Work of an older epoch that is still in memory (stale) is proof too. Storing the rollback
// also prevents a late call from recreating and committing the branch.
//
// If the evidence has an XID, the branch was prepared and should have a stored outcome, so the
// result is Gone.
func (s *Store) proveNotCommitted(
	v view, b participant.Branch, stale *branch,
) (participant.Finding, error) {
	if b.Evidence.XID != 0 {
		return outcomeRecord{}.toFinding(), nil
	}
	if stale == nil {
		h, err := v.horizonOf(b.Name.Log)
		if err != nil || !h.coversSeq(b.Name.Seq) {
			return outcomeRecord{}.toFinding(), err
		}
	}
	at, err := v.nextPosition()
	if err != nil {
		return participant.Finding{}, err
	}
	if stale != nil {
		stale.mu.Lock()
		stale.closeWithVote(participant.Vote{Vote: txn.VoteNo,
			Reason: "a newer coordinator has taken " +
				"over, so the branch of the older one was rolled back"})
		stale.mu.Unlock()
	}
	finding, err := s.recordOutcome(v, b.Name.String(),
		outcomeRecord{outcome: outcomeRolledBack, position: at})
	finding.Reason = "the store has no work of this branch, and never committed it"
	return finding, err
}

// recordOutcome stores the outcome of a branch that was never prepared.
func (s *Store) recordOutcome(v view, name string, e outcomeRecord) (participant.Finding, error) {
	e.finishedAt = s.cfg.Now()
	err := v.storeOutcome(retention{bucket: "finished", maxEntries: s.cfg.MaxFinished}, name, e)
	return e.toFinding(), err
}

func (e outcomeRecord) toFinding() participant.Finding {
	switch e.outcome {
	case outcomeCommitted:
		return newFinding(txn.StandingCommitted, "")
	case outcomeRolledBack:
		return newFinding(txn.StandingRolledBack, "")
	case outcomeConflict:
		return participant.Finding{
			Standing: txn.StandingRolledBack, SQLState: conflictState,
			Reason: "another transaction changed or locked keys that the branch used",
		}
	default:
		return newFinding(txn.StandingGone,
			"the branch is not prepared, and its outcome is not known")
	}
}
