package service

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/gavel-tx/gavel/txn"
)

// ErrBranchLost is returned by Work if the branch can take no more work: it is prepared or has
// ended, its earlier work failed or is lost, or a newer coordinator has taken over. The work of
// this call will not be committed.
var ErrBranchLost = errors.New("service: the branch takes no more work")

// ErrRepeated is returned by Work for a retry of the branch's latest call. The original call did
// the work, so the service should return the original response.
var ErrRepeated = errors.New("service: this call of the branch was already made")

// Work runs do within the named branch. The client numbers its calls within a branch from 1; a
// restarted service uses the numbers to detect lost calls. While do runs, nothing else happens to
// the branch. Do must not call the Resource. Nothing is durable before the branch is prepared.
//
// After [ErrBranchLost], [ErrRepeated] or a *txn.Refusal, do was not run. An error of do is
// returned unchanged, and makes the branch vote No, because an application that ignores the error
// would otherwise commit a part of its work. A journal error has the same effect. If ctx ends while
// the call waits for the branch's lock, the call is like a lost request: the branch is unchanged,
// and the client must retry or roll back.
func (r *Resource) Work(
	ctx context.Context, name txn.Name, call uint64, do func(context.Context) error,
) error {
	if call == 0 {
		return txn.Refusef(txn.ReasonInvalid, "call", "must be at least 1 (got 0)")
	}
	leave, err := r.beginCall(ctx)
	if err != nil {
		return err
	}
	defer leave()
	r.expireIdle(ctx)
	s, err := r.branches.lockBranch(ctx, name)
	if err != nil {
		return fmt.Errorf("service: not begun: %w", err)
	}
	defer r.branches.unlockBranch(s)
	if err := r.admitWork(ctx, s, call); err != nil {
		return err
	}
	defer func() { r.branches.touch(s, r.cfg.Now()) }()
	return s.work.runCall(ctx, call, do)
}

// admitWork checks that the branch may accept work, and makes it active on the first call. It
// rejects a branch that the journal already records, or whose outcome may have been evicted.
func (r *Resource) admitWork(ctx context.Context, s *slot, call uint64) error {
	var epoch txn.Epoch
	closed := false
	err := r.viewJournal(ctx, func(b *journalTx) error {
		log, known, err := b.loadLog(s.name.Log)
		if err == nil && !known {
			err = b.checkLogLimit()
		}
		if err != nil {
			return err
		}
		e, err := b.loadBranch(s.name)
		if err != nil {
			return err
		}
		done, err := b.loadOutcome(s.name)
		epoch = log.fence.Epoch
		closed = e.phase != phaseNone || done.outcome != outcomeNone || s.name.Seq <= log.dropped
		return err
	})
	switch {
	case err != nil:
		if w := s.work; w != nil && !w.closed && call > w.calls {
			w.fail(No(truncateReason("a call of the branch was rejected: " + err.Error())))
		}
		return fmt.Errorf("service: look up the branch: %w", err)
	case closed || s.work != nil && s.work.closed:
		return fmt.Errorf("%w: the branch is prepared or has ended", ErrBranchLost)
	case s.work == nil && call > 1:
		return fmt.Errorf("%w: earlier calls than call %d are not known here, so the service "+
			"restarted in between", ErrBranchLost, call)
	case s.work == nil:
		return r.branches.beginWork(s, epoch)
	case s.work.isStale(epoch):
		return fmt.Errorf("%w: a newer coordinator has taken over", ErrBranchLost)
	}
	return nil
}

// runCall checks the call number and runs do.
func (w *work) runCall(ctx context.Context, call uint64, do func(context.Context) error) error {
	switch {
	case w.vote != nil:
		return fmt.Errorf("%w: %s", ErrBranchLost, w.vote.Reason)
	case call == w.calls:
		return ErrRepeated
	case call < w.calls:
		// This is a delayed duplicate of an older call. The client no longer waits for it.
		return fmt.Errorf("%w: call %d comes after call %d", ErrBranchLost, call, w.calls)
	case call > w.calls+1:
		v := w.fail(No(fmt.Sprintf("call %d follows call %d", call, w.calls)))
		return fmt.Errorf("%w: %s", ErrBranchLost, v.Reason)
	}
	// Mark the branch as failed until do returns, so a panic cannot leave partial work to commit.
	failed := No("an earlier call of the branch failed")
	w.vote = &failed
	if err := do(ctx); err != nil {
		failed.Reason = truncateReason("an earlier call of the branch failed: " + err.Error())
		return err
	}
	w.vote, w.calls = nil, call
	return nil
}

func truncateReason(reason string) string {
	return strings.ToValidUTF8(reason[:min(len(reason), txn.MaxReasonLen)], "")
}

// Abandon rolls back a branch with unprepared work whose client is known to be gone. A prepared or
// unknown branch stays unchanged.
func (r *Resource) Abandon(ctx context.Context, name txn.Name) error {
	leave, err := r.beginCall(ctx)
	if err != nil {
		return err
	}
	defer leave()
	return r.abortWork(ctx, name, "the client of the branch left", func(*work) bool { return true })
}

// expireIdle rolls back branches that have been idle for longer than Config.IdleAfter.
func (r *Resource) expireIdle(ctx context.Context) {
	limit := r.cfg.Now().Add(-r.cfg.IdleAfter)
	for _, n := range r.branches.listExpired(limit) {
		err := r.abortWork(ctx, n, "the branch was idle for too long",
			func(*work) bool { return true })
		if err != nil {
			// The branch keeps its No vote. Retry its rollback after the other branches.
			r.branches.postponeExpiry(n, r.cfg.Now())
		}
	}
}

// abortWork rolls a branch back if it is still active and due returns true.
func (r *Resource) abortWork(
	ctx context.Context, name txn.Name, reason string, due func(*work) bool,
) error {
	s, err := r.branches.lockBranch(ctx, name)
	if err != nil {
		return err
	}
	defer r.branches.unlockBranch(s)
	_, err = withBranchState(ctx, r, s, func(seen branchState) (struct{}, error) {
		if s.work == nil || !due(s.work) {
			return struct{}{}, nil
		}
		v := s.work.fail(No(reason))
		return struct{}{}, r.rollbackAndRecord(ctx, nil, s, seen,
			outcomeRecord{outcome: outcomeVotedNo, reason: v.Reason, sqlState: v.SQLState})
	})
	return err
}
