package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/gavel-tx/gavel/internal/base/capability"
	"github.com/gavel-tx/gavel/internal/base/retryable"
	"github.com/gavel-tx/gavel/txn"
)

// finish ends the transaction after its function has returned.
func (t *transaction) finish(ctx context.Context, ctxErr, fnErr error) error {
	entries, failure := t.markEnded()
	if ctxErr != nil && ctx.Err() == nil {
		markCancelled(entries)
	}
	cause := failure
	switch {
	case fnErr != nil:
		cause = fnErr
	case ctxErr != nil:
		cause = fmt.Errorf("client: the context ended before the transaction was finished: %w",
			ctxErr)
	}
	if cause != nil {
		a := newAbortedError(txn.CauseClient, cause)
		t.setBranchError(a.addFailureDetails(entries, failure), ctxErr)
		if _, err := t.registrar.response(); errors.Is(cause, err) && t.registrar.isTransient(err) {
			a.Retryable = !errors.Is(a.Err, ErrLockLost)
		}
		a.addContextCause(ctxErr)
		if fnErr != nil && ctxErr == nil && !a.Retryable {
			a = cmp.Or(t.findStaleRead(ctx, entries, fnErr), a)
		}
		return t.abort(ctx, entries, a)
	}
	return t.commit(ctx, entries)
}

// markCancelled notifies the branches that gavel has cancelled the function's context, so its
// deferred statements may not have cleaned their sessions up.
func markCancelled(entries []*branchEntry) {
	for _, e := range entries {
		if b, ok := e.branch.(interface{ MarkCancelled() }); ok {
			b.MarkCancelled()
		}
	}
}

// abort rolls back and returns a. The rollback is certain: no PREPARE, Commit or marker was sent.
func (t *transaction) abort(ctx context.Context, entries []*branchEntry, a *AbortedError) error {
	failure := t.databaseFailure(ctx, a)
	r := t.rollBackAndNotify(ctx, entries, rollbackReason(failure))
	t.setUnreported(failure, r)
	a.ID = t.registrar.txID()
	a.Resource = cmp.Or(a.Resource, t.resourceThatVotedNo(r))
	t.setResult(txn.Result{
		ID: a.ID, State: txn.StateRolledBack, Outcome: txn.OutcomeRolledBack,
		Label: t.settings.label, Reason: a.Reason, Cause: a.Cause, SQLState: a.SQLState,
		Resource: a.Resource,
	})
	return a
}

// rollBackAndNotify rolls the sessions back, even if ctx has ended. It then lets the coordinator
// forget the transaction.
func (t *transaction) rollBackAndNotify(
	ctx context.Context, entries []*branchEntry, reason string,
) txn.Result {
	rollBackBranches(ctx, entries)
	return t.notifyCoordinator(ctx, txn.VoteNo, reason)
}

// notifyCoordinator reports a local decision, so the coordinator need not keep the transaction
// until its deadline. Errors are safe to ignore: nothing is prepared, and a coordinator that is not
// notified rolls the transaction back.
//
// With a delegate, it sends No votes instead of a Rollback. The coordinator cannot rule out a
// marker in flight, so without the votes it would have to query the delegate's database. This
// process knows that it has sent no marker, and no other process could have.
func (t *transaction) notifyCoordinator(
	ctx context.Context, vote txn.Vote, reason string,
) (r txn.Result) {
	if !t.registrar.hasSent() {
		return r
	}
	callCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), notifyTimeout)
	defer cancel()
	begun, _ := t.registrar.wait(callCtx)
	if begun.ID.IsZero() || begun.Existing != nil {
		return r
	}
	d, ok := t.client.decider.(Rollbacker)
	if ok && vote == txn.VoteNo && begun.Delegate == 0 {
		r, _ = d.Rollback(callCtx, begun.ID, reason)
		return r
	}
	request := newUnanimousCommit(begun, vote, reason)
	q, ok := t.client.decider.(capability.CommitQueuer)
	if ok && vote == txn.VoteReadOnly && t.isLone() && q.QueueCommit(request) {
		return r
	}
	// A Commit without any votes would commit the transaction, so skip it.
	if len(request.Votes) > 0 {
		r, _ = t.client.decider.Commit(callCtx, request)
	}
	return r
}

// newUnanimousCommit returns a Commit with the same vote for each branch.
func newUnanimousCommit(begun txn.Begun, vote txn.Vote, reason string) txn.CommitRequest {
	r := txn.CommitRequest{ID: begun.ID, Ack: txn.AckDecided}
	for _, b := range begun.Branches {
		r.Votes = append(r.Votes, txn.BranchVote{Branch: b.Branch, Vote: vote, Reason: reason})
	}
	return r
}

// runParallel calls f for every element concurrently, and waits.
func runParallel[T any](items []T, f func(T)) {
	if len(items) == 0 {
		return
	}
	var wg sync.WaitGroup
	// Wait even if f panics for the first element.
	defer wg.Wait()
	for _, x := range items[1:] {
		wg.Go(func() { f(x) })
	}
	f(items[0])
}

// commit ends a transaction whose function has succeeded.
func (t *transaction) commit(ctx context.Context, entries []*branchEntry) error {
	t.mu.Lock()
	registered := t.mu.registered
	t.mu.Unlock()
	callCtx, cancel := withGracePeriod(ctx, t.settings.effectiveTimeout())
	defer cancel()
	voters := newVoters(entries)
	t.voters = voters
	defer detachVoters(voters)
	if t.settings.isValidated() {
		t.chooseValidation(entries, registered)
	}
	if registered || t.settings.isValidated() {
		if a := reviewBranches(callCtx, voters); a != nil {
			return t.abort(ctx, entries, a)
		}
	}
	if !registered {
		return t.commitOnePhase(ctx, callCtx, nil, voters)
	}
	begun, err := t.registrar.wait(ctx)
	if err == nil {
		err = assignNames(voters, begun)
	}
	if err != nil {
		return t.abort(ctx, entries, t.newRefusedAbort(err))
	}
	if a := checkReadOnly(voters); a != nil {
		return t.abort(ctx, entries, a)
	}
	if t.hasWriter(voters) {
		if t.settings.global.hasBarriers() {
			prepareReadersToo(voters)
		}
		t.keepReadersOpen(ctx, voters)
		defer func() { t.endReaders() }() // setResult normally ends them; this covers a panic.
	}
	readers, writers := splitReadersWriters(voters)
	if t.canCommitOnePhase(begun, len(writers)) {
		return t.commitOnePhase(ctx, callCtx, readers, writers)
	}
	d := t.chooseDelegate(begun, writers)
	if err := t.reserveSlots(ctx, begun, writers); err != nil {
		return t.abort(ctx, entriesOf(voters), t.newRefusedAbort(err))
	}
	if d != nil {
		return t.commitByGrant(ctx, callCtx, begun.ID, d, voters)
	}
	if begun.Delegate != 0 {
		return t.commitByDelegate(ctx, callCtx, begun, voters)
	}
	return t.commitByVote(ctx, callCtx, begun.ID, readers, writers)
}

// canCommitOnePhase reports whether a registered transaction can commit without the coordinator.
func (t *transaction) canCommitOnePhase(begun txn.Begun, writers int) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	// If a barrier was used, the coordinator must check the timeline in the writer's vote.
	needsCoordinator := t.mu.needsCoordinator || t.settings.global.hasBarriers() && writers > 0
	return begun.Delegate == 0 && !needsCoordinator && writers < 2
}

// reviewBranches reviews every branch before any is ended or prepared. If one branch has failed,
// the whole transaction rolls back.
func reviewBranches(ctx context.Context, voters []*voter) *AbortedError {
	var slow []*voter
	for _, v := range voters {
		if b, ok := v.branch.(writingBranch); ok && b.HasWritten() && !hasWatcher(v.branch) {
			v.review = v.branch.Review(ctx) // A known writer needs no round trip.
		} else {
			slow = append(slow, v)
		}
	}
	runParallel(slow, func(v *voter) { v.review = v.branch.Review(ctx) })
	for _, v := range voters {
		if r := v.review; r.Finding == FoundFailed {
			a := newBranchAbort(v.resource, r.Reason, r.SQLState, r.Err)
			a.Retryable = a.Retryable && !r.Entangled
			return a
		}
	}
	return nil
}

func newBranchAbort(resource, reason, code string, err error) *AbortedError {
	return &AbortedError{
		Cause: txn.CauseVotedNo, Reason: reason, Resource: resource, SQLState: code,
		Retryable: retryable.IsState(code), Err: err,
	}
}

// assignNames gives every branch the name that the coordinator has acknowledged.
func assignNames(voters []*voter, begun txn.Begun) error {
	byResource := make(map[string]txn.Enlisted, len(begun.Branches))
	for _, b := range begun.Branches {
		byResource[b.Resource] = b
	}
	for _, v := range voters {
		b, ok := byResource[v.resource]
		if !ok {
			return withResource(v.resource, fmt.Errorf("client: the coordinator did not "+
				"acknowledge the branch at %s", v.resource))
		}
		v.branchNo, v.name, v.registeredAt, v.owner = b.Branch, b.Name, b.At, b.Owner
		v.readOnly, v.mayDelegate = b.ReadOnly, b.MayDelegate
		if isChosen(b) {
			_, v.isChosen = v.branch.(chosenBranch)
		}
	}
	return nil
}

// reserveSlots waits until the servers have a slot for each branch that is about to be prepared, if
// the coordinator requires reservations.
func (t *transaction) reserveSlots(
	ctx context.Context, begun txn.Begun, writers []*voter,
) error {
	if !begun.Ask {
		return nil
	}
	r := txn.BeginRequest{ID: begun.ID, Part: t.registrar.request.Part, Preparing: true,
		Delegate: delegateResource(begun)}
	for _, v := range writers {
		if v.branchNo != begun.Delegate && !v.isDelegate {
			r.Resources = append(r.Resources, v.resource)
		}
	}
	if len(r.Resources) == 0 {
		return nil
	}
	_, err := t.client.decider.Begin(ctx, r)
	return err
}

// checkReadOnly refuses to commit a transaction with a write at a read-only resource. A standby
// rejects such writes itself, but only until it is promoted.
func checkReadOnly(voters []*voter) *AbortedError {
	for _, v := range voters {
		if v.readOnly && v.review.Finding != FoundReader {
			reason := fmt.Sprintf("resource %s is read-only (gavel_read_only), and this "+
				"transaction wrote there, or may have", v.resource)
			return newBranchAbort(v.resource, reason, sqlStateReadOnly, nil)
		}
	}
	return nil
}

// sqlStateReadOnly is the SQLSTATE of a write in a transaction that may only read.
const sqlStateReadOnly = "25006"

func splitReadersWriters(voters []*voter) (readers, writers []*voter) {
	for _, v := range voters {
		if v.review.Finding == FoundReader {
			readers = append(readers, v)
		} else {
			writers = append(writers, v)
		}
	}
	return readers, writers
}

// commitOnePhase ends a transaction with at most one writer, whose COMMIT is the decision. The
// readers vote first, because a failed COMMIT of a reader must still stop the writer.
//
// The transaction may be registered, with nothing prepared. The coordinator can never commit it. No
// other process knows the id, so no process can observe the coordinator's presumed abort.
func (t *transaction) commitOnePhase(
	ctx, callCtx context.Context, readers, writers []*voter,
) error {
	runParallel(readers, func(v *voter) { v.commitReader(callCtx) })
	plan := txn.PlanNone
	for _, v := range readers {
		if v.vote.Vote != txn.VoteReadOnly {
			return t.abort(ctx, entriesOf(writers), v.abortedError())
		}
	}
	for _, v := range writers {
		plan = txn.PlanOnePhase
		switch e := v.commit(callCtx); e.Standing {
		case txn.StandingCommitted:
		case txn.StandingRolledBack:
			return t.abort(ctx, nil, newBranchAbort(v.resource, e.Reason, e.SQLState, e.Err))
		default:
			// Omit the id, because the coordinator does not know the real outcome.
			t.setResult(txn.Result{Outcome: txn.OutcomeUnknown, Plan: plan,
				Label: t.settings.label})
			if !t.registrar.hasSent() { // Otherwise the coordinator counts the expiry.
				t.client.ReportFailure(ctx,
					txn.Failure{Resource: v.resource, SQLState: e.SQLState, Count: 1})
			}
			return &InDoubtError{Resource: v.resource, Err: wrapWithReason(e.Reason, e.Err),
				WaitSQL: e.WaitSQL}
		}
	}
	t.setResult(txn.Result{
		State: txn.StateCommitted, Outcome: txn.OutcomeCommitted, Plan: plan,
		Label: t.settings.label,
	})
	if !t.registrar.hasSent() {
		t.client.reportLocalCommit(ctx)
	}
	t.notifyCoordinator(ctx, txn.VoteReadOnly, "the branch was committed in one phase")
	return nil
}

// entriesOf returns the voters' entries, except for readers that stay open.
func entriesOf(voters []*voter) (entries []*branchEntry) {
	for _, v := range voters {
		if !v.staysOpen {
			entries = append(entries, v.branchEntry)
		}
	}
	return entries
}

// wrapWithReason prefixes err with reason. Either may be missing.
func wrapWithReason(reason string, err error) error {
	switch {
	case err == nil:
		return errors.New(reason)
	case reason == "":
		return err
	}
	return fmt.Errorf("%s: %w", reason, err)
}

// commitByVote runs two-phase commit. It prepares all writers in parallel, and sends all votes in
// one Commit. The coordinator then decides, whatever happens to this process or its Commit.
func (t *transaction) commitByVote(
	ctx, callCtx context.Context, id txn.ID, readers, writers []*voter,
) error {
	voters := append(append([]*voter{}, readers...), writers...)
	if t.canAnnounceIntent(readers, writers) {
		defer t.announceIntent(callCtx, id)()
	} else {
		for _, v := range writers {
			v.owner.Right = 0 // The coordinator would not use the answer.
		}
	}
	return t.reportVotes(ctx, id, voters, t.castVotes(callCtx, id, voters))
}

// reportVotes sends all votes, and returns the outcome. failed is the voter of a No, or nil.
func (t *transaction) reportVotes(
	ctx context.Context, id txn.ID, voters []*voter, failed *voter,
) error {
	r := t.commitRequest(id, voters)
	if failed != nil {
		return t.rollBackByVote(ctx, r, failed)
	}
	result, err := t.requestDecision(ctx, r)
	if err != nil {
		return err
	}
	t.setResult(result)
	err = t.settings.reportOutcome(ctx, result)
	if a, ok := err.(*AbortedError); ok {
		a.addVoterDetails(voters)
		t.recordConflict(ctx, a, result)
	}
	return err
}

// castVotes gets all votes in parallel. If a vote is No, it returns the responsible voter.
func (t *transaction) castVotes(ctx context.Context, id txn.ID, voters []*voter) (failed *voter) {
	if t.settings.isValidated() {
		return prepareWatched(ctx, id, voters)
	}
	runParallel(voters, func(v *voter) { v.castVote(ctx, id) })
	return findNoVoter(voters)
}

// findNoVoter returns the first voter whose vote is No, or nil.
func findNoVoter(voters []*voter) *voter {
	i := slices.IndexFunc(voters, func(v *voter) bool { return v.vote.Vote == txn.VoteNo })
	if i < 0 {
		return nil
	}
	return voters[i]
}

// commitRequest builds the Commit with all votes, including the votes of called processes. After
// calls the request is marked Complete: a branch without a vote must not commit, because it may
// belong to a duplicated call.
func (t *transaction) commitRequest(id txn.ID, voters []*voter) txn.CommitRequest {
	r := txn.CommitRequest{ID: id, Ack: t.settings.ack, Wait: t.settings.wait,
		Plan: t.settings.plan, GroupSize: t.groupSize.Load()}
	votes, called := t.remoteVotes()
	for _, v := range voters {
		if v.review.Elsewhere && !called {
			// Omit the vote, so the coordinator asks the resource. A Complete request sends an
			// Unknown vote instead, with the same effect.
			continue
		}
		vote := v.vote
		vote.Working, vote.Preparing = v.workTime, v.prepareTime
		if isOwnRollback(v.err) {
			// The health verdict would take a No without a code for a lost connection.
			vote.SQLState = cmp.Or(vote.SQLState, sqlStateViolation)
		}
		r.Votes = append(r.Votes, vote)
	}
	// A branch that another process has enlisted is not validated.
	r.Complete = t.settings.isValidated()
	if called {
		r.Votes = append(r.Votes, votes...)
		r.Complete, r.Plan = true, txn.PlanClassic
	}
	return r
}

// requestDecision sends the votes until the outcome is known, or returns an InDoubtError.
func (t *transaction) requestDecision(
	ctx context.Context, r txn.CommitRequest,
) (result txn.Result, err error) {
	ctx, endSpan := startSpan(ctx, t.settings.tracer, Span{Kind: SpanDecide})
	defer func() { endSpan(SpanEnd{ID: r.ID, Outcome: result.Outcome, Cause: result.Cause}) }()
	callCtx, cancel := withOutcomeTimeout(ctx, t.settings.outcomeTimeout(),
		max(t.settings.wait, txn.DefaultWait))
	defer cancel()
	result, err = t.sendVotes(ctx, callCtx, r)
	if err != nil {
		t.setResult(txn.Result{ID: r.ID, Outcome: txn.OutcomeUnknown, Label: t.settings.label})
		return result, &InDoubtError{ID: r.ID, Err: err}
	}
	return result, nil
}

// canAnnounceIntent reports whether the parallel plan is useful and safe. If a branch only reads,
// the coordinator must log the decision anyway. An Unsure branch may vote No after its PREPARE, so
// a coordinator that has logged the intent must not find that branch prepared.
func (t *transaction) canAnnounceIntent(readers, writers []*voter) bool {
	_, called := t.remoteVotes()
	unsure := slices.ContainsFunc(writers, func(v *voter) bool { return v.review.Unsure })
	return t.settings.ack == txn.AckDecided && t.settings.plan == txn.PlanUnset &&
		!t.settings.global.hasBarriers() && len(readers) == 0 && !unsure && !called &&
		len(writers) > 1
}

// announceIntent starts the parallel plan: the coordinator logs the intent while the branches are
// being prepared. The call decides nothing, so the commit does not wait for it. done cancels the
// call if it is still running.
func (t *transaction) announceIntent(ctx context.Context, id txn.ID) (done func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		_, _ = t.client.decider.Commit(ctx,
			txn.CommitRequest{ID: id, Intent: true, Ack: t.settings.ack})
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

// rollBackByVote sends votes that include a No. No coordinator can ever commit this transaction:
// either the branch ended without being prepared, or only this process could vote Yes for it and no
// intent was announced. So the rollback is certain even if the call fails. The coordinator rolls
// back the prepared branches, now or at the deadline. failed supplies the reason, and is usually
// the branch that voted No.
func (t *transaction) rollBackByVote(
	ctx context.Context, r txn.CommitRequest, failed *voter,
) error {
	callCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), gracePeriod)
	defer cancel()
	callCtx, endSpan := startSpan(callCtx, t.settings.tracer, Span{Kind: SpanDecide})
	result, err := t.sendVotes(ctx, callCtx, r)
	endSpan(SpanEnd{ID: r.ID, Outcome: result.Outcome, Cause: result.Cause})
	if err == nil && result.Outcome != txn.OutcomeRolledBack {
		result.Reason = fmt.Sprintf("%s voted %s (%s), and the coordinator answered %s",
			failed.resource, failed.vote.Vote, failed.vote.Reason, result.Outcome)
		return &HeuristicError{Result: result}
	}
	a := failed.abortedError()
	a.ID = r.ID
	t.recordConflict(ctx, a, result)
	if err == nil && failed.isDelegate && result.Cause != txn.CauseVotedNo {
		// The coordinator decided before the delegate did, so use the coordinator's reason.
		a.Cause, a.Reason = cmp.Or(result.Cause, a.Cause), cmp.Or(result.Reason, a.Reason)
		a.Retryable = a.Retryable || retryable.IsCause(a.Cause)
	}
	if err != nil {
		result = txn.Result{
			ID: r.ID, State: txn.StateRolledBack, Outcome: txn.OutcomeRolledBack, Cause: a.Cause,
			Label: t.settings.label, Reason: a.Reason, Resource: a.Resource, SQLState: a.SQLState,
		}
	}
	t.setResult(result)
	return a
}
