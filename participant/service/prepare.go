package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// Prepare implements participant.Resource.
func (r *Resource) Prepare(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Vote, error) {
	return forEachBranch(r, ctx, f, b, func(
		ctx context.Context, s *slot, _ participant.Branch,
	) (participant.Vote, error) {
		if s.name.Log != f.Log {
			return participant.Vote{Reason: "the branch belongs to another log"}, nil
		}
		return withBranchState(ctx, r, s, func(seen branchState) (participant.Vote, error) {
			return r.prepareBranch(ctx, f, s, seen)
		})
	})
}

// prepareBranch returns the vote of one branch:
//
//	prepared already, or committed since  the same yes, the same evidence
//	has ended, or a rollback came first   no; read only if that was its vote
//	preparing, by a process that is gone  no, and it is rolled back
//	not active in this process            unknown: the work was lost, or never came
//	failed, aborted, or of an older epoch no, and it is rolled back
//	otherwise                             the result of Service.Prepare
func (r *Resource) prepareBranch(
	ctx context.Context, f txn.Fence, s *slot, seen branchState,
) (vote participant.Vote, err error) {
	switch {
	case seen.isClosed():
		return r.storedVote(seen), nil
	case s.work == nil && seen.entry.phase == phasePreparing:
		return r.rollbackAndVote(ctx, f, s, seen,
			No("the service stopped while it prepared the branch"))
	case s.work == nil:
		return participant.Vote{Reason: "the participant has no work of this branch"}, nil
	case s.work.vote == nil && s.work.isStale(f.Epoch):
		s.work.fail(No("a newer coordinator has taken over, so the branch of the older one was " +
			"rolled back"))
	}
	if s.work.vote != nil {
		return r.rollbackAndVote(ctx, f, s, seen, *s.work.vote)
	}
	s.work.closed = true
	if r.journal.Joins() {
		vote, err = r.prepareJoined(ctx, f, s, seen)
	} else {
		vote, seen.entry, err = r.prepareSeparate(ctx, f, s, seen)
	}
	switch {
	case err != nil:
		return participant.Vote{}, err
	case vote.Vote == txn.VoteNo, vote.Vote == txn.VoteReadOnly:
		return r.rollbackAndVote(ctx, f, s, seen, s.work.fail(vote))
	case vote.Vote == txn.VoteYes:
		s.work = nil
	}
	return vote, nil
}

// storedVote returns the vote of a branch that the journal records as prepared or finished.
func (r *Resource) storedVote(seen branchState) participant.Vote {
	if seen.entry.phase == phasePrepared {
		return participant.Vote{Vote: txn.VoteYes,
			Evidence: newEvidence(r.identity, seen.entry.xid)}
	}
	switch seen.finished.outcome {
	case outcomeCommitted:
		return participant.Vote{Vote: txn.VoteYes,
			Evidence: newEvidence(r.identity, seen.finished.xid)}
	case outcomeReadOnly:
		return participant.Vote{Vote: txn.VoteReadOnly}
	case outcomeVotedNo:
		return participant.Vote{Vote: txn.VoteNo, Reason: seen.finished.reason,
			SQLState: seen.finished.sqlState}
	default:
		return participant.Vote{Vote: txn.VoteNo, Reason: "the branch was rolled back"}
	}
}

// errNotYes rolls back the journal transaction, with the service's changes, unless the vote is Yes.
var errNotYes = errors.New("service: the vote is not yes")

// prepareJoined calls Service.Prepare inside the journal transaction that records the prepare. Any
// vote other than Yes rolls the transaction back.
func (r *Resource) prepareJoined(
	ctx context.Context, f txn.Fence, s *slot, seen branchState,
) (v participant.Vote, err error) {
	err = r.updateJournal(ctx, &f, func(ctx context.Context, b *journalTx) error {
		if err := b.checkUnchanged(s.name, seen); err != nil {
			return err
		}
		if v = r.checkPreparedLimit(b, seen); v.Vote != txn.VoteNo {
			v = r.requestVote(ctx, s.name)
		}
		if v.Vote != txn.VoteYes {
			return errNotYes
		}
		e, err := b.putBranch(s.name, phasePrepared, f.Epoch, r.cfg.Now())
		v.Evidence = newEvidence(r.identity, e.xid)
		return err
	})
	if errors.Is(err, errNotYes) {
		err = nil
	}
	return v, err
}

// prepareSeparate calls Service.Prepare between two journal transactions. The first records
// phasePreparing, so a crash cannot leave a prepared branch that the journal does not list.
func (r *Resource) prepareSeparate(
	ctx context.Context, f txn.Fence, s *slot, seen branchState,
) (v participant.Vote, e entry, err error) {
	e = seen.entry
	err = r.updateJournal(ctx, &f, func(_ context.Context, b *journalTx) (err error) {
		if v = r.checkPreparedLimit(b, seen); v.Vote == txn.VoteNo {
			return nil
		}
		if err := b.checkUnchanged(s.name, seen); err != nil {
			return err
		}
		e, err = b.putBranch(s.name, phasePreparing, f.Epoch, r.cfg.Now())
		return err
	})
	if err != nil || v.Vote == txn.VoteNo {
		return v, e, err
	}
	if v = r.requestVote(ctx, s.name); v.Vote != txn.VoteYes {
		return v, e, nil
	}
	err = r.updateJournal(ctx, &f, func(_ context.Context, b *journalTx) (err error) {
		e, err = b.putBranch(s.name, phasePrepared, f.Epoch, r.cfg.Now())
		return err
	})
	v.Evidence = newEvidence(r.identity, e.xid)
	return v, e, err
}

// checkPreparedLimit returns No if the branch would exceed MaxPrepared, or else the zero Vote.
func (r *Resource) checkPreparedLimit(b *journalTx, seen branchState) participant.Vote {
	if seen.entry.phase != phaseNone || int(b.meta.branches) < r.cfg.MaxPrepared {
		return participant.Vote{}
	}
	return No(fmt.Sprintf("%d branches are already prepared, which is the limit",
		r.cfg.MaxPrepared))
}

// requestVote calls Service.Prepare and normalizes its vote. It skips the call if ctx is already
// cancelled.
func (r *Resource) requestVote(ctx context.Context, n txn.Name) participant.Vote {
	if err := ctx.Err(); err != nil {
		return participant.Vote{Reason: "the call has ended: " + err.Error()}
	}
	v, err := r.svc.Prepare(ctx, n)
	if err != nil {
		return participant.Vote{
			Reason: truncateReason("the service could not answer: " + err.Error())}
	}
	switch v.Vote {
	case txn.VoteYes, txn.VoteReadOnly:
		return participant.Vote{Vote: v.Vote}
	case txn.VoteNo:
		v.Reason, v.SQLState = truncateReason(v.Reason),
			v.SQLState[:min(len(v.SQLState), maxSQLStateLen)]
		v.Reason = cmp.Or(v.Reason, "the service voted No without a reason")
		return participant.Vote{Vote: v.Vote, Reason: v.Reason, SQLState: v.SQLState}
	}
	return participant.Vote{Reason: "the service voted neither Yes nor No"}
}

// rollbackAndVote durably rolls a branch back and then returns v. If the service's rollback fails,
// the vote is Unknown.
func (r *Resource) rollbackAndVote(
	ctx context.Context, f txn.Fence, s *slot, seen branchState, v participant.Vote,
) (participant.Vote, error) {
	how := outcomeVotedNo
	if v.Vote == txn.VoteReadOnly {
		how = outcomeReadOnly
	}
	err := r.rollbackAndRecord(ctx, &f, s, seen,
		outcomeRecord{outcome: how, reason: v.Reason, sqlState: v.SQLState})
	if _, ok := errors.AsType[serviceError](err); ok {
		return participant.Vote{Reason: truncateReason("the branch could not be rolled back: " +
			err.Error())}, nil
	}
	return v, err
}

// rollbackAndRecord calls Service.Rollback and records the outcome e.
func (r *Resource) rollbackAndRecord(
	ctx context.Context, f *txn.Fence, s *slot, seen branchState, e outcomeRecord,
) error {
	err := r.runAndRecord(ctx, f, s.name, seen, r.svc.Rollback, e)
	if err == nil {
		s.work = nil
	}
	return err
}
