package client

import (
	"context"
	"log/slog"
	"slices"

	"github.com/gavel-tx/gavel/txn"
)

// A branch that only read may hold locks that guard what the others have written. So it ends last:
//
//	the transaction                    its readers
//	has no writer                      commit at once
//	is read committed across databases are prepared like writers: a crash would free their locks
//	is any other                       vote ReadOnly, and stay open until the outcome is applied,
//	                                   or InTx stops waiting for that
//
// A reader commits as its vote if its COMMIT may still be rejected, or if it is in a called
// process.

// hasWriter reports whether any branch may have written, here or in a called process.
func (t *transaction) hasWriter(voters []*voter) bool {
	votes, _ := t.remoteVotes()
	return slices.ContainsFunc(voters, func(v *voter) bool {
		return v.review.Finding != FoundReader
	}) || slices.ContainsFunc(votes, func(v txn.BranchVote) bool {
		return v.Vote != txn.VoteReadOnly
	})
}

// prepareReadersToo turns readers into writers, except at resources that cannot prepare.
func prepareReadersToo(voters []*voter) {
	for _, v := range voters {
		if v.review.EndsLast && !v.readOnly {
			v.review.Finding, v.review.EndsLast, v.isPreparedReader = FoundWriter, false, true
		}
	}
}

// keepReadersOpen lets readers vote without ending. The first call of t.endReaders ends them.
func (t *transaction) keepReadersOpen(ctx context.Context, voters []*voter) {
	var open []*voter
	for _, v := range voters {
		if v.review.EndsLast && v.review.Finding == FoundReader {
			v.staysOpen, open = true, append(open, v)
		}
	}
	if len(open) == 0 {
		return
	}
	t.endReaders = func() {
		t.endReaders = func() {}
		endCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), gracePeriod)
		defer cancel()
		commit := t.result.Outcome == txn.OutcomeCommitted
		runParallel(open, func(v *voter) { v.endReader(endCtx, commit) })
	}
}

// endReader ends a reader after the outcome, which a failure can no longer change.
func (v *voter) endReader(ctx context.Context, commit bool) {
	if !v.staysOpen {
		return
	}
	if !commit {
		v.branch.Finish(ctx, false)
		return
	}
	if e := v.commit(ctx); e.Standing != txn.StandingCommitted {
		slog.Default().WarnContext(ctx, "gavel: transaction committed, but a branch that only "+
			"read was lost before its end; its locks may have been free early, and "+
			"client.GlobalIsolation(client.ReadCommitted) prevents that",
			"resource", v.resource, "error", wrapWithReason(e.Reason, e.Err))
	}
}
