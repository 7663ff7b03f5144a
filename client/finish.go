package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// voter is one branch on its way to a vote.
type voter struct {
	*branchEntry
	review   Review
	branchNo txn.BranchNo
	name     txn.Name
	// registeredAt is what the coordinator knows of the resource, if the decision is left to a
	// branch.
	registeredAt txn.Evidence
	// owner is who must own the branch once it is prepared.
	owner txn.Owner
	// readOnly: transactions only read at the resource.
	readOnly bool
	vote     txn.BranchVote
	// workTime and prepareTime are how long the work took, and the vote, for operators.
	workTime, prepareTime time.Duration
	// err is behind a vote that is not Yes or ReadOnly, advice what the branch knows beyond it, and
	// cause its class.
	err    error
	advice string
	cause  txn.Cause
	// isDelegate says that the decision is left to it.
	isDelegate bool
	// staysOpen: a reader is ended after the outcome, by endReader.
	staysOpen bool
}

// finish ends the transaction after its function has returned.
func (t *transaction) finish(ctx context.Context, ctxErr, fnErr error) error {
	entries, failure := t.markEnded()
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
		a.addFailureDetails(entries, failure)
		a.addContextCause(ctxErr)
		return t.abort(ctx, entries, a)
	}
	return t.commit(ctx, entries)
}

// abort rolls back and says so. It is true because no Commit was sent, no PREPARE and no marker.
func (t *transaction) abort(ctx context.Context, entries []*branchEntry, a *AbortedError) error {
	r := t.rollBackAndNotify(ctx, entries)
	a.ID = t.registrar.txID()
	a.Resource = cmp.Or(a.Resource, t.resourceThatVotedNo(r))
	t.setResult(txn.Result{
		ID: a.ID, State: txn.StateRolledBack, Outcome: txn.OutcomeRolledBack,
		Label: t.settings.label, Reason: a.Reason, Cause: a.Cause, SQLState: a.SQLState,
		Resource: a.Resource,
	})
	return a
}

// rollBackAndNotify rolls the sessions back, on a context that the end of ctx does not shorten: it
// has probably ended already. Then the coordinator may forget the transaction, if it ever knew of
// it.
func (t *transaction) rollBackAndNotify(ctx context.Context, entries []*branchEntry) txn.Result {
	rollBackBranches(ctx, entries)
	return t.notifyCoordinator(ctx, txn.VoteNo, "the client rolled back")
}

// notifyCoordinator closes a transaction at the coordinator that was decided without it, so it need
// not wait for the deadline. Only memory is at stake, so errors are ignored: nothing is prepared,
// and a coordinator that is not notified rolls the transaction back.
//
// Where the decision was left to a branch, a coordinator that hears nothing has to ask that
// branch's database, and so it has if it is only asked to roll back: it cannot know that no marker
// is under way. This process can, since nobody else could have sent one, and votes No for it.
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
	request := txn.CommitRequest{ID: begun.ID, Ack: txn.AckDecided}
	for _, b := range begun.Branches {
		request.Votes = append(request.Votes,
			txn.BranchVote{Branch: b.Branch, Vote: vote, Reason: reason})
	}
	// Without a branch there is nobody to vote No, and a Commit would commit.
	if len(request.Votes) > 0 {
		r, _ = t.client.decider.Commit(callCtx, request)
	}
	return r
}

// runParallel calls f for every element at once, and waits.
func runParallel[T any](items []T, f func(T)) {
	if len(items) == 0 {
		return
	}
	var wg sync.WaitGroup
	// Also if the first one panics.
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
	if !registered {
		return t.commitOnePhase(ctx, callCtx, nil, newVoters(entries))
	}
	voters := newVoters(entries)
	if a := reviewBranches(callCtx, voters); a != nil {
		return t.abort(ctx, entries, a)
	}
	begun, err := t.registrar.wait(ctx)
	if err == nil {
		err = assignNames(voters, begun)
	}
	if votes, _ := t.remoteVotes(); err == nil {
		err = checkNoSharedBranch(voters, votes)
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
		defer func() { t.endReaders() }() // The result ends them, unless a panic comes before.
	}
	readers, writers := splitReadersWriters(voters)
	if t.canCommitOnePhase(begun, len(writers)) {
		return t.commitOnePhase(ctx, callCtx, readers, writers)
	}
	if err := t.reserveSlots(ctx, begun, writers); err != nil {
		return t.abort(ctx, entriesOf(voters), t.newRefusedAbort(err))
	}
	if begun.Delegate != 0 {
		return t.commitByDelegate(ctx, callCtx, begun, voters)
	}
	return t.commitByVote(ctx, callCtx, begun.ID, readers, writers)
}

// canCommitOnePhase reports whether a registered transaction can do without the coordinator.
func (t *transaction) canCommitOnePhase(begun txn.Begun, writers int) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	// After a barrier the coordinator has to see on which timeline the writer votes.
	needsCoordinator := t.mu.needsCoordinator || t.settings.global.hasBarriers() && writers > 0
	return begun.Delegate == 0 && !needsCoordinator && writers < 2
}

func newVoters(entries []*branchEntry) []*voter {
	voters := make([]*voter, len(entries))
	for i, e := range entries {
		voters[i] = &voter{branchEntry: e}
	}
	return voters
}

// reviewBranches reviews every branch, before anything is ended or prepared: what can only roll
// back makes all of it do so.
func reviewBranches(ctx context.Context, voters []*voter) *AbortedError {
	runParallel(voters, func(v *voter) { v.review = v.branch.Review(ctx) })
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
		Retryable: isRetryableState(code), Err: err,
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
		v.readOnly = b.ReadOnly
	}
	return nil
}

// reserveSlots waits until the servers have a slot for each branch that is about to be prepared, if
// the coordinator wants to be asked.
func (t *transaction) reserveSlots(
	ctx context.Context, begun txn.Begun, writers []*voter,
) error {
	if !begun.Ask {
		return nil
	}
	r := txn.BeginRequest{ID: begun.ID, Part: t.registrar.request.Part, Preparing: true,
		Delegate: delegateResource(begun)}
	for _, v := range writers {
		if v.branchNo != begun.Delegate {
			r.Resources = append(r.Resources, v.resource)
		}
	}
	if len(r.Resources) == 0 {
		return nil
	}
	_, err := t.client.decider.Begin(ctx, r)
	return err
}

// checkReadOnly refuses to commit a transaction with a write at a read-only resource. The
// server of one refuses it by itself while it is a standby, and no longer once it is promoted.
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

// commitOnePhase ends a transaction with at most one writer. The readers vote first: one whose
// COMMIT objects must still be able to stop the writer, whose COMMIT is the decision.
//
// The coordinator may know the transaction, as one with nothing prepared. It can never commit it by
// itself, and nobody outside knows its id, so that its presumption of abort has no listener.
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
			// The id stays unsaid: the coordinator's answer to it would be worthless.
			t.setResult(txn.Result{Outcome: txn.OutcomeUnknown, Plan: plan,
				Label: t.settings.label})
			return &InDoubtError{Resource: v.resource, Err: wrapWithReason(e.Reason, e.Err)}
		}
	}
	t.setResult(txn.Result{
		State: txn.StateCommitted, Outcome: txn.OutcomeCommitted, Plan: plan,
		Label: t.settings.label,
	})
	t.notifyCoordinator(ctx, txn.VoteReadOnly, "the branch was committed in one phase")
	return nil
}

// entriesOf leaves out the readers that are ended last.
func entriesOf(voters []*voter) (entries []*branchEntry) {
	for _, v := range voters {
		if !v.staysOpen {
			entries = append(entries, v.branchEntry)
		}
	}
	return entries
}

// wrapWithReason joins a reason in words with the error that it explains.
func wrapWithReason(reason string, err error) error {
	switch {
	case err == nil:
		return errors.New(reason)
	case reason == "":
		return err
	}
	return fmt.Errorf("%s: %w", reason, err)
}

// commit commits a branch that is not prepared.
func (v *voter) commit(ctx context.Context) Ending {
	ctx, endSpan := v.startSpan(ctx, SpanCommit)
	e := v.branch.Finish(ctx, true)
	endSpan(e)
	return e
}

// commitReader commits a reader. A COMMIT whose reply was lost counts as No: the branch wrote
// nothing and can never be prepared, and whether its reads were serializable is not known.
func (v *voter) commitReader(ctx context.Context) {
	if v.staysOpen {
		v.setVote(txn.VoteReadOnly, Ending{})
		return
	}
	e := v.commit(ctx)
	vote := txn.VoteNo
	if e.Standing == txn.StandingCommitted {
		vote = txn.VoteReadOnly
	}
	v.setVote(vote, e)
}

// prepare prepares a writer and takes its vote.
func (v *voter) prepare(ctx context.Context) {
	if b, ok := v.branch.(OwnedBranch); ok && v.owner != (txn.Owner{}) {
		b.Own(v.owner)
	}
	ctx, endSpan := v.startSpan(ctx, SpanPrepare)
	e := v.branch.Prepare(ctx, v.name)
	endSpan(e)
	switch e.Standing {
	case txn.StandingPrepared:
		v.setVote(txn.VoteYes, e)
	case txn.StandingRolledBack:
		v.setVote(txn.VoteNo, e)
	default:
		v.setVote(txn.VoteUnknown, e)
	}
}

func (v *voter) setVote(vote txn.Vote, e Ending) {
	v.err, v.advice = e.Err, e.Advice
	v.vote = txn.BranchVote{
		Branch: v.branchNo, Vote: vote, Evidence: e.Evidence, Right: e.Right, Reason: e.Reason,
		SQLState: e.SQLState,
	}
	if e.Reason == "" && e.Err != nil {
		v.vote.Reason = e.Err.Error()
	}
}

// castVote has a branch vote: a reader by its plain COMMIT, a writer by PREPARE.
func (v *voter) castVote(ctx context.Context, id txn.ID) {
	began := time.Now()
	defer func() {
		v.workTime, v.prepareTime = began.Sub(v.firstUsed), time.Since(began)
	}()
	if v.review.Finding == FoundReader {
		v.commitReader(ctx)
		return
	}
	v.prepare(ctx)
}

func (v *voter) abortedError() *AbortedError {
	a := newBranchAbort(v.resource, v.vote.Reason, v.vote.SQLState, v.err)
	a.Cause = cmp.Or(v.cause, a.Cause)
	return a
}

// commitByVote is two-phase commit. PREPARE goes out on all writers at once; their sessions are
// free again when it returns; one Commit carries all votes. From here on the prepared branches are
// the coordinator's, whatever happens to this process or to its Commit.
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
	runParallel(voters, func(v *voter) { v.castVote(callCtx, id) })
	r := t.commitRequest(id, voters)
	i := slices.IndexFunc(voters, func(v *voter) bool { return v.vote.Vote == txn.VoteNo })
	if i >= 0 {
		return t.rollBackByVote(ctx, r, voters[i])
	}
	result, err := t.requestDecision(ctx, r)
	if err != nil {
		return err
	}
	t.setResult(result)
	err = t.settings.reportOutcome(ctx, result)
	if a, ok := err.(*AbortedError); ok {
		a.addVoterDetails(voters)
	}
	return err
}

// commitRequest is the one Commit with all votes. Where other processes were called their votes are
// among them, and no branch commits whose vote did not come home: it could be that of a call which
// was made twice.
func (t *transaction) commitRequest(id txn.ID, voters []*voter) txn.CommitRequest {
	r := txn.CommitRequest{ID: id, Ack: t.settings.ack, Wait: t.settings.wait,
		Plan: t.settings.plan, GroupSize: t.groupSize.Load()}
	votes, called := t.remoteVotes()
	for _, v := range voters {
		if v.review.Elsewhere && !called {
			// A branch without a vote is asked for at its resource. After calls it has one, which
			// is unknown, and does the same.
			continue
		}
		vote := v.vote
		vote.Working, vote.Preparing = v.workTime, v.prepareTime
		r.Votes = append(r.Votes, vote)
	}
	if called {
		r.Votes = append(r.Votes, votes...)
		r.Complete, r.Plan = true, txn.PlanClassic
	}
	return r
}

// requestDecision sends the votes until the outcome is known. If asking ends before, it is in
// doubt.
func (t *transaction) requestDecision(
	ctx context.Context, r txn.CommitRequest,
) (result txn.Result, err error) {
	ctx, endSpan := startSpan(ctx, t.settings.tracer, Span{Kind: SpanDecide})
	defer func() { endSpan(SpanEnd{ID: r.ID, Outcome: result.Outcome, Cause: result.Cause}) }()
	callCtx, cancel := withOutcomeTimeout(ctx, t.settings.outcomeTimeout(),
		max(t.settings.wait, txn.DefaultWait))
	defer cancel()
	result, err = t.client.commitUntilKnown(ctx, callCtx, r)
	if err != nil {
		t.setResult(txn.Result{ID: r.ID, Outcome: txn.OutcomeUnknown, Label: t.settings.label})
		return result, &InDoubtError{ID: r.ID, Err: err}
	}
	return result, nil
}

// canAnnounceIntent reports whether the parallel plan is of use. Where a branch only reads the
// coordinator would have to write the decision down anyway. A branch that may be regretted after
// its PREPARE must not be found by a coordinator that knows the intent.
func (t *transaction) canAnnounceIntent(readers, writers []*voter) bool {
	_, called := t.remoteVotes()
	unsure := slices.ContainsFunc(writers, func(v *voter) bool { return v.review.Unsure })
	return t.settings.ack == txn.AckDecided && t.settings.plan == txn.PlanUnset &&
		!t.settings.global.hasBarriers() && len(readers) == 0 && !unsure && !called &&
		len(writers) > 1
}

// announceIntent notifies the coordinator, in parallel with the PREPAREs, that they are being sent,
// so it can write that down meanwhile: the parallel plan. Whether the call arrives decides nothing,
// so the commit does not wait for it; done ends the call if the coordinator has never answered.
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

// rollBackByVote sends votes with a No among them, which is a rollback. That branch was seen to end
// and was never prepared, or nobody but this process could say Yes to it, and no intent was
// announced; so that no coordinator can ever commit: the answer is certain even if the call is not,
// and the prepared branches are rolled back by the coordinator, now or when the deadline has
// passed. Why is told by the branch that is given, which is usually the one with the No.
func (t *transaction) rollBackByVote(
	ctx context.Context, r txn.CommitRequest, failed *voter,
) error {
	callCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), gracePeriod)
	defer cancel()
	callCtx, endSpan := startSpan(callCtx, t.settings.tracer, Span{Kind: SpanDecide})
	result, err := t.client.commitUntilKnown(ctx, callCtx, r)
	endSpan(SpanEnd{ID: r.ID, Outcome: result.Outcome, Cause: result.Cause})
	if err == nil && result.Outcome != txn.OutcomeRolledBack {
		result.Reason = fmt.Sprintf("%s voted %s (%s), and the coordinator answered %s",
			failed.resource, failed.vote.Vote, failed.vote.Reason, result.Outcome)
		return &HeuristicError{Result: result}
	}
	a := failed.abortedError()
	a.ID = r.ID
	if err == nil && failed.isDelegate && result.Cause != txn.CauseVotedNo {
		// The coordinator was the one who decided before, and knows why.
		a.Cause, a.Reason = cmp.Or(result.Cause, a.Cause), cmp.Or(result.Reason, a.Reason)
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
