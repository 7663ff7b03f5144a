package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gavel-tx/gavel/client/internal/poolgate"
	"github.com/gavel-tx/gavel/client/internal/xa"
	"github.com/gavel-tx/gavel/internal/base/pause"
	"github.com/gavel-tx/gavel/txn"
)

// Decider decides transactions. It is implemented by an embedded coordinator.Coordinator and by the
// Client of client/remote. Its methods are safe for concurrent use, and return when their context
// ends. A *txn.Refusal means that the call changed nothing. Any other error, in particular one that
// wraps txn.ErrUnknown, means that the effect of the call is not known.
type Decider interface {
	// Begin starts a transaction, or enlists more resources if the request has an ID. The branches
	// that it returns may be prepared after it has returned, not earlier.
	Begin(ctx context.Context, r txn.BeginRequest) (txn.Begun, error)
	// Commit closes the set of branches and returns the decision once it is durable. A No vote
	// makes it a rollback. It may be retried.
	Commit(ctx context.Context, r txn.CommitRequest) (txn.Result, error)
	// Outcome returns what is known about the transaction, which may be OutcomeUnknown.
	Outcome(ctx context.Context, id txn.ID) (txn.Result, error)
}

// Rollbacker is implemented by Deciders that can end an undecided transaction at once. Without it,
// the client sends No votes. A transaction without branches has no votes, so it then keeps its
// idempotency key until its deadline.
type Rollbacker interface {
	// Rollback ends the transaction, unless its commit is decided.
	Rollback(ctx context.Context, id txn.ID, reason string) (txn.Result, error)
}

// Timeouts and backoff for the work after the function has returned.
const (
	// gracePeriod is the time allowed for cleanup after the caller's context has ended.
	gracePeriod = 5 * time.Second
	// notifyTimeout limits best-effort calls, such as notifying the coordinator of a local
	// decision.
	notifyTimeout = time.Second

	defaultAskFor = 30 * time.Second
	minBackoff    = 20 * time.Millisecond
	maxBackoff    = time.Second
)

// Client runs transactions. It is safe for concurrent use, and needs no Close. Reuse a Client:
// after a failure it also reports its commits, with which the health verdict compares failures.
type Client struct {
	decider  Decider
	defaults settings
	// random returns a number in [0, 1). It adds jitter to avoid repeated collisions.
	random func() float64
	// lastFailure is the time of the last reported failure, or nil.
	lastFailure atomic.Pointer[time.Time]
	poolGate    poolgate.Gate
	silence     coordinatorSilence
	// markSupport maps the name of a resource to a *markSupport.
	markSupport sync.Map
	// lastExportFailure is when the coordinator last failed to open snapshots, or nil.
	lastExportFailure atomic.Pointer[time.Time]
}

// New returns a Client that uses d. It does not close d. The options become the defaults of the
// Client's transactions.
func New(d Decider, defaults ...Option) *Client {
	return &Client{decider: d, defaults: settings{}.with(defaults), random: rand.Float64}
}

// InTx calls fn with a context that carries a transaction, and then ends the transaction. If fn
// returns nil, everything that fn did with this context commits atomically. If fn returns an error
// or panics, or if ctx ends, all of it is rolled back. The package documentation lists the errors.
// When InTx returns nil, all changes are durable, and visible at every resource, unless a resource
// takes longer than [Wait]: [OnLag] reports such resources.
//
// Within the function of another InTx of the same Client, InTx joins that transaction: it calls fn
// at once, and an error also makes the outer transaction roll back. Options are ignored there,
// except that a key, an isolation level or ReadOnly that the outer transaction does not have is
// refused with [ErrNested]. Concurrent inner calls take turns where their row locks would wait.
func (c *Client) InTx(ctx context.Context, fn func(context.Context) error, opts ...Option) error {
	s := c.defaults.with(opts)
	if err := s.validate(); err != nil {
		return err
	}
	if c.defaults.key != "" {
		return fmt.Errorf("%w: IdempotencyKey must be an option of InTx, not of New, because "+
			"each transaction needs its own key",
			ErrOption)
	}
	if outer := txFrom(ctx); outer != nil {
		// The outer transaction may have overridden the Client's default.
		s.global = settings{}.with(opts).global
		return outer.runNested(ctx, c, s, fn)
	}
	if s.global.isSerializable() {
		s.plan = txn.PlanClassic // The other plans decide before the validation.
	}
	for try := 0; ; try++ {
		failure, err := c.runAttempt(ctx, s, fn)
		aborted, ok := err.(*AbortedError)
		if !ok {
			return err
		}
		aborted.addLockLoss(checkLeases(ctx))
		s.awaitsCoordinator = s.awaitsCoordinator || errors.Is(err, xa.ErrOrdinary)
		if try > 0 {
			aborted.Tries = try + 1
		}
		if !aborted.Retryable || try == s.retries || !pause.For(ctx, c.delay(s.backoff, try)) {
			// A deadlock replaces the code.
			failure.SQLState = cmp.Or(aborted.SQLState, failure.SQLState)
			c.ReportFailure(ctx, failure)
			return err
		}
	}
}

// runAttempt also returns the failure to report if the attempt is not retried.
func (c *Client) runAttempt(
	ctx context.Context, s settings, fn func(context.Context) error,
) (failure txn.Failure, result error) {
	result = errPanicked
	ctx, endSpan := startSpan(ctx, s.tracer, Span{Kind: SpanTransaction, Label: s.label})
	t := newTransaction(ctx, c, s)
	defer func() { endSpan(txSpanEnd(t.registrar.txID(), result)) }()
	defer t.registrar.close()
	defer func() { SessionFrom(ctx).recordTransaction(ctx, t, result) }()
	if s.key != "" {
		if done, err := t.beginWithKey(ctx); done || err != nil {
			return failure, err
		}
	}
	fnCtx, cancel := t.newContext(ctx)
	defer cancel()
	returned := false
	defer func() {
		// After a panic or runtime.Goexit, roll back before the stack unwinds further.
		if !returned {
			entries, _ := t.markEnded()
			t.rollBackAndNotify(ctx, entries, ownRollbackReason)
		}
	}()
	var err error
	if s.global.hasSnapshots() {
		err = t.openSnapshots(fnCtx)
	}
	if err == nil {
		err = fn(fnCtx)
	}
	returned = true
	err = t.annotateDeadlock(t.finish(ctx, context.Cause(fnCtx), err))
	return t.unreported, t.checkHiddenCommit(err)
}

// Await polls for the outcome of a transaction until it is known, or until ctx or the client's
// [AskFor] expires. It returns what InTx would have returned. Like InTx, it waits for the branches
// of a committed transaction according to the client's [Ack] and [Wait].
func (c *Client) Await(ctx context.Context, id txn.ID) error {
	callCtx, cancel := withOutcomeTimeout(ctx, c.defaults.outcomeTimeout(), 0)
	defer cancel()
	r, err := c.pollOutcome(ctx, callCtx, id)
	if err != nil {
		return &InDoubtError{ID: id, Err: err}
	}
	return c.defaults.reportOutcome(ctx, c.awaitApplied(ctx, c.defaults.ack, c.defaults.wait, r))
}

// backOff waits before a retry. It returns false if ctx ends first.
func (c *Client) backOff(ctx context.Context, try int) bool {
	return pause.For(ctx, c.delay(backoff{}, try))
}

// backoff is a range of pauses. The zero value is the default range.
type backoff struct{ first, longest time.Duration }

// delay returns the pause after an attempt. The first attempt is number 0.
func (c *Client) delay(b backoff, try int) time.Duration {
	b = cmp.Or(b, backoff{minBackoff, maxBackoff})
	longest := b.longest
	if b.first <= longest>>try {
		longest = b.first << try
	}
	// Only half of the delay is random, so a retry is never immediate.
	return longest/2 + time.Duration(c.random()*float64(longest/2))
}

// withGracePeriod returns a context that outlives ctx by gracePeriod and lasts at most limit. It is
// for PREPARE and Commit, whose outcome is unknown if they are interrupted.
func withGracePeriod(
	ctx context.Context, limit time.Duration,
) (context.Context, context.CancelFunc) {
	return withGracePeriodCause(ctx, limit, context.DeadlineExceeded)
}

// withOutcomeTimeout is like withGracePeriod, for outcome requests. extra is additional time for
// the first response.
func withOutcomeTimeout(
	ctx context.Context, limit, extra time.Duration,
) (context.Context, context.CancelFunc) {
	return withGracePeriodCause(ctx, limit+extra, &outcomeTimeoutError{limit})
}

func withGracePeriodCause(
	ctx context.Context, limit time.Duration, cause error,
) (context.Context, context.CancelFunc) {
	graceCtx, cancel := context.WithTimeoutCause(context.WithoutCancel(ctx), limit, cause)
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(gracePeriod, cancel) })
	return graceCtx, func() { stop(); cancel() }
}
