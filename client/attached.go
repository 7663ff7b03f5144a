package client

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gavel-tx/gavel/client/internal/xa"
	"github.com/gavel-tx/gavel/internal/base/retryable"
	"github.com/gavel-tx/gavel/txn"
)

// A MariaDB branch loses its metadata locks when it leaves its session. So a prepared branch stays
// attached to its connection while the client asks the coordinator, whose response decides:
//
//	the branch is released                      commit it
//	the outcome is RolledBack                   roll it back
//	no response, no outcome, transient refusal  ask again, until the time limit
//	anything else                               close the connection
//
// The coordinator finishes a branch whose connection is closed.
//
// The outcome Committed is no permission: the COMMIT record may not be durable yet, and readers may
// delay phase two.
//
// One goroutine owns the attached branches of a transaction, because they must outlast the caller's
// context. It ends when the time limit has passed or the Decider is closed. After a release, it
// ends when each server has answered XA COMMIT or lost its connection.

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
	// hasEnded is true once the connection is released.
	hasEnded bool
	// hasCommitted is true after XA COMMIT. Only this field may be read by another goroutine.
	hasCommitted atomic.Bool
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

// finish applies the coordinator's response, even if ctx has ended. It has no time limit: XA COMMIT
// may wait for a backup, and an interruption would detach the branch.
func (a *attachment) finish(ctx context.Context, r txn.Result) {
	isReleased := slices.ContainsFunc(r.Branches, func(b txn.BranchStatus) bool {
		return b.Branch == a.branchNo && b.Released
	})
	if !isReleased && r.Outcome != txn.OutcomeRolledBack {
		a.detach()
		return
	}
	err := a.Finish(context.WithoutCancel(ctx), isReleased)
	a.hasEnded = true
	a.hasCommitted.Store(isReleased && err == nil)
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
			return a.branchNo == b.Branch && a.hasCommitted.Load()
		}) {
			r.Branches[i].State, r.Branches[i].Released = txn.BranchCommitted, false
		}
	}
	if r.State == txn.StateCommitting && len(r.Pending()) == 0 {
		r.State = txn.StateCommitted
	}
	return r
}

// askForRelease repeats a request with attached branches until the outcome is final. It returns an
// error after a final refusal, or when ctx ends.
func (c *Client) askForRelease(
	ctx context.Context, ask func() (txn.Result, error),
) (txn.Result, error) {
	for try := 0; ; try++ {
		result, err := ask()
		if err == nil && isFinal(result.Outcome) || isLastReply(err) {
			return result, err
		}
		if err := c.waitToRetry(ctx, ctx, try, result, err); err != nil {
			return txn.Result{}, err
		}
	}
}

// isLastReply reports whether a repeated request would get the same error.
func isLastReply(err error) bool {
	return isFinalRefusal(err) || errors.Is(err, retryable.ErrClosed)
}

// decision is the result of askForRelease.
type decision struct {
	result txn.Result
	err    error
}

// sendVotes is like commitUntilKnown, and also ends the attached branches. If ctx ends or a branch
// is slow, sendVotes returns first.
func (t *transaction) sendVotes(
	ctx, callCtx context.Context, r txn.CommitRequest,
) (txn.Result, error) {
	all := takeAttachments(t.voters)
	if len(all) == 0 {
		return t.client.commitUntilKnown(ctx, callCtx, r)
	}
	decided, finished := make(chan decision, 1), make(chan struct{})
	go func(r txn.CommitRequest) { // The caller may change its copy of r.
		defer close(finished)
		t.commitAttached(callCtx, r, all, decided)
	}(r)
	waitCtx, cancel := withBranchWait(ctx, context.WithoutCancel(ctx))
	defer cancel()
	var d decision
	select {
	case d = <-decided:
	case <-waitCtx.Done():
		r.Ack, r.Plan = txn.AckDecided, txn.PlanClassic
		return t.client.commitUntilKnown(ctx, callCtx, r)
	}
	if isFinalRefusal(d.err) {
		return t.client.commitUntilKnown(ctx, callCtx, r)
	}
	if d.err != nil {
		return txn.Result{}, d.err
	}
	select {
	case <-finished:
	case <-time.After(gracePeriod):
	}
	result := t.client.awaitApplied(ctx, r.Ack, r.Wait, all.markCommitted(d.result))
	return all.markCommitted(result), nil
}

// commitAttached sends the votes until the deadline of callCtx, and ignores its cancellation. It
// reports the decision once. After an error the branches are detached by then.
func (t *transaction) commitAttached(
	callCtx context.Context, r txn.CommitRequest, all attachments, decided chan<- decision,
) {
	deadline, _ := callCtx.Deadline()
	ctx, cancel := context.WithDeadlineCause(context.WithoutCancel(callCtx), deadline,
		&outcomeTimeoutError{t.settings.outcomeTimeout()})
	defer cancel()
	for _, a := range all {
		r.Attached = append(r.Attached, a.branchNo)
	}
	result, err := t.client.askForRelease(ctx, func() (txn.Result, error) {
		return t.client.decider.Commit(ctx, r)
	})
	if err != nil {
		all.detach()
	}
	decided <- decision{result, err}
	if err == nil {
		runParallel(all, func(a *attachment) { a.finish(ctx, result) })
	}
}

// finishInBackground ends the attached branches of a part, which responds before the decision. Its
// time limit is the transaction's deadline.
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
		result, _ = t.client.askForRelease(callCtx, func() (txn.Result, error) {
			begun, err := t.client.decider.Begin(callCtx, r)
			if err != nil || begun.Existing == nil {
				return txn.Result{}, cmp.Or(err, errors.New("client: the response has no outcome"))
			}
			return *begun.Existing, nil
		})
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
