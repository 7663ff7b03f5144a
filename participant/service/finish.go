package service

import (
	"context"
	"errors"
	"fmt"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// verifyBranch returns Foreign for a branch of another log, and Held if the evidence does not match
// this journal. Otherwise it returns the zero Finding.
func (r *Resource) verifyBranch(
	f txn.Fence, b participant.Branch, s branchState,
) participant.Finding {
	e := b.Evidence
	switch {
	case b.Name.Log != f.Log:
		return newFinding(txn.StandingForeign, "the branch belongs to another log")
	case e.IsZero():
		return participant.Finding{}
	case e.Identity != r.identity:
		return newFinding(txn.StandingHeld,
			"the branch was prepared with another journal, "+e.Identity.String())
	case e.LSN > s.position.LSN:
		return newFinding(txn.StandingHeld,
			"the journal is older than the vote: it was restored from "+
				"a backup")
	case s.entry.phase == phasePrepared && e.XID != 0 && e.XID != s.entry.xid:
		return newFinding(txn.StandingHeld, fmt.Sprintf(
			"the branch is prepared with number %d, but its vote has number %d",
			s.entry.xid, e.XID))
	}
	return participant.Finding{}
}

// finishBatch runs a Commit, Rollback or Inquire call.
func (r *Resource) finishBatch(
	ctx context.Context, f txn.Fence, b []participant.Branch,
	handle func(context.Context, txn.Fence, *slot, branchState) (participant.Finding, error),
) ([]participant.Finding, error) {
	return forEachBranch(r, ctx, f, b, func(
		ctx context.Context, s *slot, b participant.Branch,
	) (participant.Finding, error) {
		finding, err := withBranchState(ctx, r, s,
			func(seen branchState) (participant.Finding, error) {
				if no := r.verifyBranch(f, b, seen); no.Standing != txn.StandingUnknown {
					return no, nil
				}
				return handle(ctx, f, s, seen)
			})
		if step, ok := errors.AsType[serviceError](err); ok {
			return newFinding(txn.StandingUnknown,
				truncateReason("the service failed: "+step.Error())), nil
		}
		return finding, err
	})
}

// Commit implements participant.Resource.
func (r *Resource) Commit(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Finding, error) {
	return r.finishBatch(ctx, f, b, r.commitBranch)
}

// commitBranch calls Service.Commit for a prepared branch. If the service or the journal fails, the
// branch stays prepared and the coordinator retries.
func (r *Resource) commitBranch(
	ctx context.Context, f txn.Fence, s *slot, seen branchState,
) (participant.Finding, error) {
	if seen.entry.phase != phasePrepared {
		return seen.finished.toFinding(), nil
	}
	err := r.runAndRecord(ctx, &f, s.name, seen, r.svc.Commit,
		outcomeRecord{outcome: outcomeCommitted})
	return newFinding(txn.StandingCommitted, ""), err
}

// Rollback implements participant.Resource. An unknown branch is refused from then on: later work
// is refused, and a later prepare votes No.
func (r *Resource) Rollback(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Finding, error) {
	return r.finishBatch(ctx, f, b, r.rollbackBranch)
}

func (r *Resource) rollbackBranch(
	ctx context.Context, f txn.Fence, s *slot, seen branchState,
) (participant.Finding, error) {
	switch {
	case seen.finished.outcome != outcomeNone:
		return seen.finished.toFinding(), nil
	case seen.entry.phase != phaseNone || s.work != nil:
		return newFinding(txn.StandingRolledBack, ""),
			r.rollbackAndRecord(ctx, &f, s, seen, outcomeRecord{outcome: outcomeRolledBack})
	}
	// The branch is unknown, so record the rollback without calling the service.
	err := r.updateJournal(ctx, &f, func(_ context.Context, b *journalTx) error {
		if err := b.checkUnchanged(s.name, seen); err != nil {
			return err
		}
		return b.recordOutcome(s.name, outcomeRecord{outcome: outcomeRefused}, r.cfg.MaxEnded)
	})
	return outcomeRecord{outcome: outcomeRefused}.toFinding(), err
}

// Inquire implements participant.Resource.
func (r *Resource) Inquire(
	ctx context.Context, f txn.Fence, b []participant.Branch,
) ([]participant.Finding, error) {
	return r.finishBatch(ctx, f, b, r.inquireBranch)
}

// inquireBranch returns the state of a branch:
//
//	prepared                              prepared
//	finished                              the stored outcome
//	active in this epoch                  unknown: it may still be prepared
//	active in an older epoch, or left     rolled back by this call
//	preparing by a crashed process
//	nothing is known                      gone
func (r *Resource) inquireBranch(
	ctx context.Context, f txn.Fence, s *slot, seen branchState,
) (participant.Finding, error) {
	here := txn.Evidence{Identity: r.identity, Position: seen.position, XID: seen.finished.xid}
	finding := seen.finished.toFinding()
	var err error
	switch {
	case seen.entry.phase == phasePrepared:
		finding, here.XID = newFinding(txn.StandingPrepared, ""), seen.entry.xid
		here.LSN = seen.entry.xid
	case s.work != nil && s.work.vote == nil && !s.work.isStale(f.Epoch):
		finding = newFinding(txn.StandingUnknown, "the branch is not prepared yet")
	case s.work != nil || seen.entry.phase == phasePreparing:
		finding = newFinding(txn.StandingRolledBack, "the branch was never prepared")
		err = r.rollbackAndRecord(ctx, &f, s, seen, outcomeRecord{outcome: outcomeRolledBack})
	}
	finding.Evidence = here
	return finding, err
}

// List implements participant.Resource. It also returns branches whose Service.Prepare had no
// result, because the service may have prepared them. Since the coordinator calls it often, List
// also rolls back idle branches.
func (r *Resource) List(ctx context.Context, f txn.Fence) (participant.Listing, error) {
	leave, err := r.beginCall(ctx)
	if err != nil {
		return participant.Listing{}, err
	}
	defer leave()
	if f != (txn.Fence{}) {
		if err := r.admitFence(ctx, f, false); err != nil {
			return participant.Listing{}, err
		}
		r.expireIdle(ctx)
	}
	var l participant.Listing
	err = r.viewJournal(ctx, func(b *journalTx) (err error) {
		l, err = r.listPrepared(b)
		return err
	})
	if err != nil {
		return participant.Listing{}, fmt.Errorf("service: list: %w", err)
	}
	return l, nil
}

func (r *Resource) listPrepared(b *journalTx) (participant.Listing, error) {
	used, now := int(b.meta.branches), r.cfg.Now()
	l := participant.Listing{
		Identity: r.identity, Position: b.position(), Used: used, Limit: r.cfg.MaxPrepared,
		Truncated: used > participant.MaxListed,
	}
	err := b.tx.Scan([]byte("b"), func(k, v []byte) (bool, error) {
		name, err := txn.ParseName(string(k[1:]))
		if err != nil {
			return false, fmt.Errorf("branch %.64q: %w", k[1:], err)
		}
		e, err := decodeEntry(v)
		if err != nil {
			return false, fmt.Errorf("branch %s: %w", name, err)
		}
		if e.phase == phasePreparing && r.branches.isBusy(name) {
			return true, nil // Service.Prepare is still running
		}
		l.Branches = append(l.Branches, participant.Listed{
			Name: name, Ours: true, Age: max(0, now.Sub(e.at)),
			Evidence: newEvidence(r.identity, e.xid),
		})
		return len(l.Branches) < participant.MaxListed, nil
	})
	return l, err
}
