package client

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/client/internal/xa"
	"github.com/gavel-tx/gavel/txn"
)

// A MariaDB branch loses its metadata locks when it leaves its session. So a prepared branch stays
// attached to its connection during one call of the coordinator, whose response decides:
//
//	the branch is released       commit it
//	the outcome is RolledBack    roll it back
//	anything else                close the connection; the coordinator finishes the branch
//
// The outcome Committed is no permission: the COMMIT record may not be durable yet, and readers may
// delay phase two.

// attachingBranch is implemented by branches whose Prepare may keep the connection.
type attachingBranch interface {
	// Attached is called once, after Prepare. It returns nil if the connection was released.
	Attached() xa.Attached
}

// attachment is an attached branch.
type attachment struct {
	xa.Attached
	branchNo txn.BranchNo
	resource string
	// hasEnded is true once the connection is released. hasCommitted is true after XA COMMIT.
	hasEnded, hasCommitted bool
}

type attachments []*attachment

// takeAttachments makes the caller responsible for the attached branches of the voters.
func takeAttachments(voters []*voter) (all attachments) {
	for _, v := range voters {
		if v.attached != nil {
			all = append(all,
				&attachment{Attached: v.attached, branchNo: v.branchNo, resource: v.resource})
			v.attached = nil
		}
	}
	return all
}

// detachVoters covers a panic before the attached branches were taken.
func detachVoters(voters []*voter) { takeAttachments(voters).detach() }

func (all attachments) detach() {
	for _, a := range all {
		a.detach()
	}
}

func (a *attachment) detach() {
	if !a.hasEnded {
		a.hasEnded = true
		a.Detach()
	}
}

// finish applies the coordinator's response, even if ctx has ended.
func (a *attachment) finish(ctx context.Context, r txn.Result) {
	isReleased := slices.ContainsFunc(r.Branches, func(b txn.BranchStatus) bool {
		return b.Branch == a.branchNo && b.Released
	})
	if !isReleased && r.Outcome != txn.OutcomeRolledBack {
		a.detach()
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), gracePeriod)
	defer cancel()
	err := a.Finish(ctx, isReleased)
	a.hasEnded, a.hasCommitted = true, isReleased && err == nil
	if err != nil {
		slog.Default().WarnContext(ctx, "gavel: cannot finish an attached branch; "+
			"the coordinator finishes it", "transaction", r.ID.String(), "resource", a.resource,
			"error", err)
	}
}

// markCommitted adds this process's commits to a result. The coordinator proves them later.
func (all attachments) markCommitted(r txn.Result) txn.Result {
	r.Branches = slices.Clone(r.Branches)
	for i, b := range r.Branches {
		if b.Pending() && slices.ContainsFunc(all, func(a *attachment) bool {
			return a.branchNo == b.Branch && a.hasCommitted
		}) {
			r.Branches[i].State, r.Branches[i].Released = txn.BranchCommitted, false
		}
	}
	if r.State == txn.StateCommitting && len(r.Pending()) == 0 {
		r.State = txn.StateCommitted
	}
	return r
}

// sendVotes is like commitUntilKnown, and also ends the attached branches.
func (t *transaction) sendVotes(
	ctx, callCtx context.Context, r txn.CommitRequest,
) (txn.Result, error) {
	all := takeAttachments(t.voters)
	if len(all) == 0 {
		return t.client.commitUntilKnown(ctx, callCtx, r)
	}
	defer all.detach()
	first := r
	for _, a := range all {
		first.Attached = append(first.Attached, a.branchNo)
	}
	if r.Ack == txn.AckApplied {
		// An older standby ignores Attached, and would wait for branches that it cannot finish.
		first.Ack, first.Plan = txn.AckDecided, txn.PlanClassic
	}
	waitCtx, cancel := withBranchWait(ctx, callCtx)
	defer cancel()
	result, err := t.client.decider.Commit(waitCtx, first)
	if err != nil || !isFinal(result.Outcome) {
		all.detach()
		return t.client.commitUntilKnown(ctx, callCtx, r)
	}
	runParallel(all, func(a *attachment) { a.finish(ctx, result) })
	result = t.client.awaitApplied(ctx, r.Ack, r.Wait, all.markCommitted(result))
	return all.markCommitted(result), nil
}

// finishInBackground ends the attached branches of a part, which responds before the decision. The
// goroutine ends with the transaction, or when the Decider is closed.
func (t *transaction) finishInBackground(ctx context.Context, all attachments) {
	if len(all) > 0 {
		go t.awaitPhaseTwo(context.WithoutCancel(ctx), all)
	}
}

func (t *transaction) awaitPhaseTwo(ctx context.Context, all attachments) {
	r := txn.BeginRequest{ID: t.registrar.txID(), Part: t.registrar.request.Part}
	parkCtx, unpark := context.WithCancel(ctx)
	defer unpark()
	// The coordinator responds at the transaction's deadline. The margin lets the response arrive.
	callCtx, cancel := context.WithTimeout(ctx, t.remainingTime()+time.Second)
	defer cancel()
	for _, a := range all {
		r.Resources, r.Attached = append(r.Resources, a.resource), append(r.Attached, a.branchNo)
	}
	var result txn.Result
	var call sync.WaitGroup
	call.Go(func() {
		defer unpark()
		// After an error the branches are detached, and the caller's Commit reports any fault.
		if begun, err := t.client.decider.Begin(callCtx, r); err == nil && begun.Existing != nil {
			result = *begun.Existing
		}
	})
	runParallel(all, func(a *attachment) {
		if a.Park(parkCtx) {
			a.finish(ctx, result)
			return
		}
		a.detach()
		slog.Default().WarnContext(ctx, "gavel: a prepared branch has given its connection to a "+
			"blocked pool, and is not protected from schema changes; raise SetMaxOpenConns",
			"transaction", r.ID.String(), "resource", a.resource)
	})
	cancel()
	call.Wait()
}
