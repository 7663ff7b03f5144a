package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gavel-tx/gavel/client/internal/poolgate"
	"github.com/gavel-tx/gavel/client/internal/turns"
	"github.com/gavel-tx/gavel/client/internal/xa"
	"github.com/gavel-tx/gavel/txn"
)

// transaction is what the context carries while a function runs.
//
//	running ── fn returns, or panics ──▶ ended: accepts no more branches or failures
type transaction struct {
	client      *Client
	settings    settings
	registrar   *registrar
	poolTimeout poolTimeout
	poolUser    *poolgate.User
	// isReadTx is true for a ReadTx, which is never registered with the coordinator.
	isReadTx bool
	// result is the value for the option [Report].
	result txn.Result
	// unreported is the database error that InTx must report, unless it retries the transaction.
	unreported txn.Failure
	// branchErr is the error of the failed branch, which the function may have replaced.
	branchErr error
	// inheritedLocks are the locks of the context that InTx was given.
	inheritedLocks []txn.LockToken
	// voters are the branches of the commit.
	voters []*voter
	// endReaders ends the branches that stay open until the result is known.
	endReaders func()
	// callsAnnounced is true once the coordinator knows that called processes need barriers.
	callsAnnounced atomic.Bool
	// groupSize is set by [SetGroupSize].
	groupSize atomic.Uint32
	// hasNamedOrdinary is true once the branch of mu.ordinary has its name.
	hasNamedOrdinary atomic.Bool

	mu struct {
		sync.Mutex
		ended bool
		// lockTokens belong to the locks acquired within the transaction.
		lockTokens []txn.LockToken
		entries    []*branchEntry
		// failure is the first reason to roll back. deadlock is set for a deadlock victim.
		failure  error
		deadlock *txn.Deadlock
		// registered is true once resources are being enlisted at the coordinator.
		registered bool
		// needsCoordinator is true if another process may ask the coordinator for the outcome, so
		// the coordinator must decide it.
		needsCoordinator bool
		// isOrdinary is true if the only branch has begun without the coordinator.
		isOrdinary bool
		// ordinary is the entry that has claimed xa.Offer, or nil.
		ordinary *branchEntry
		// madeCalls is true if another process was called. pendingCalls counts the running calls,
		// and remoteVotes has the votes of the finished calls.
		madeCalls    bool
		pendingCalls int
		remoteVotes  []txn.BranchVote
		// foreignWork counts the finished calls. In a part it starts at 1, for the caller's work.
		foreignWork uint64
		// vetoingBranch is the remote branch whose No vote failed the transaction, or zero.
		vetoingBranch txn.BranchNo
	}
}

type contextKey struct{}

func txFrom(ctx context.Context) *transaction {
	t, _ := ctx.Value(contextKey{}).(*transaction)
	return t
}

// globalTxFrom returns the transaction of ctx, or nil for a ReadTx, which is local to this process.
func globalTxFrom(ctx context.Context) *transaction {
	if t := txFrom(ctx); t != nil && !t.isReadTx {
		return t
	}
	return nil
}

// Detach returns a copy of ctx without its transaction. Use it for work, and for calls to other
// processes, whose effects must survive a rollback.
func Detach(ctx context.Context) context.Context {
	return context.WithValue(turns.Detach(ctx), contextKey{}, (*transaction)(nil))
}

// IDFrom returns the id of the transaction of ctx, which the coordinator assigns now if there is
// none yet. Since other processes can ask for the outcome by this id, the coordinator then decides
// the transaction even if only one database takes part. Without a transaction the error is
// [ErrNoTransaction].
func IDFrom(ctx context.Context) (txn.ID, error) {
	t := globalTxFrom(ctx)
	if t == nil {
		return txn.ID{}, ErrNoTransaction
	}
	if err := t.requireCoordinator(); err != nil {
		return txn.ID{}, err
	}
	begun, err := t.registrar.wait(ctx)
	return begun.ID, err
}

// NameFrom returns the name under which the branch of ctx's transaction at resource will be
// prepared. It is for resources that need the name before any work is done. The transaction must
// have joined the resource, so call it in an [Opener] or later. It waits for the coordinator, which
// decides the transaction from then on, as after [IDFrom]. Without a transaction the error is
// [ErrNoTransaction].
func NameFrom(ctx context.Context, resource string) (txn.Name, error) {
	t := globalTxFrom(ctx)
	if t == nil {
		return txn.Name{}, ErrNoTransaction
	}
	g, err := t.enlistEarly(ctx, resource, false)
	return g.Name, err
}

func newTransaction(ctx context.Context, c *Client, s settings) *transaction {
	r := newRegistrar(ctx, c.decider, txn.BeginRequest{
		Timeout: s.timeout, Label: s.label, Key: s.key, Body: s.body,
		Delegate: s.effectiveDelegate(),
	})
	names := s.listNamedResources()
	if poolgate.HasUser(ctx) {
		names = nil // A detached transaction must not wait for the transaction around it.
	}
	return &transaction{client: c, settings: s, registrar: r, poolTimeout: newPoolTimeout(),
		poolUser:       c.poolGate.NewUser(names, s.effectiveTimeout()),
		inheritedLocks: LockTokens(ctx), endReaders: func() {}}
}

// newContext returns the context for the transaction's function.
func (t *transaction) newContext(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx = poolgate.NewContext(context.WithValue(ctx, contextKey{}, t), t.poolUser)
	ctx, cancel := t.withTimeLimit(ctx)
	return t.registrar.outage.newContext(ctx), cancel
}

func (t *transaction) withTimeLimit(ctx context.Context) (context.Context, context.CancelFunc) {
	if t.settings.timeout == 0 {
		return t.withExpiry(ctx)
	}
	return context.WithTimeoutCause(ctx, t.settings.timeout,
		&txTimeoutError{limit: t.settings.timeout, isPart: t.registrar.request.Part != ""})
}

func (t *transaction) requireCoordinator() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.ended {
		return ErrFinished
	}
	t.mu.needsCoordinator = true
	t.registerResources()
	return nil
}

// registerResources registers the transaction and its current resources with the coordinator, once.
// Later resources are enlisted individually. The caller holds the lock.
func (t *transaction) registerResources() {
	if t.mu.registered {
		return
	}
	t.mu.registered = true
	names := make([]string, len(t.mu.entries))
	for i, e := range t.mu.entries {
		names[i] = e.resource
	}
	t.registrar.enlist(names...)
}

func (t *transaction) fail(err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.failure == nil && !t.mu.ended {
		t.mu.failure = err
	}
}

// joinResource finds or opens the branch at a resource. Opening happens outside of the lock:
// branches at other resources open meanwhile.
func (t *transaction) joinResource(ctx context.Context, name string, open Opener) (Branch, error) {
	if name == t.settings.delegate && xa.IsJoin(ctx) {
		t.registrar.clearDelegate() // A MySQL branch becomes the delegate only at the commit.
	}
	e, isNew, err := t.findOrAddEntry(name)
	if err != nil {
		t.fail(err)
		return nil, err
	}
	if isNew {
		t.openBranch(ctx, e, open)
	}
	b, err := e.await(ctx)
	if err == nil {
		err = t.nameOrdinaryBranch(ctx)
	}
	if err != nil {
		t.fail(err)
	}
	return b, err
}

// findOrAddEntry finds or creates the entry of a resource. The second resource registers the
// transaction with the coordinator. That request runs in parallel with the opening of the branch
// and the SQL that follows.
func (t *transaction) findOrAddEntry(name string) (*branchEntry, bool, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.ended {
		return nil, false, ErrFinished
	}
	for _, e := range t.mu.entries {
		if e.resource == name {
			return e, false, nil
		}
	}
	if t.isReadTx {
		return nil, false, withResource(name, fmt.Errorf("%w: %s is not among the databases of "+
			"this ReadTx, whose snapshots are open; add it to the call", ErrNoSnapshot, name))
	}
	if t.settings.global.hasSnapshots() {
		return nil, false, withResource(name, fmt.Errorf("%w: %s is not among the databases of "+
			"this transaction, whose snapshots are open; add it to GlobalIsolation", ErrNoSnapshot,
			name))
	}
	if t.mu.isOrdinary {
		return nil, false, withResource(name, xa.ErrOrdinary)
	}
	if err := checkResource(name, len(t.mu.entries)); err != nil {
		return nil, false, err
	}
	e := &branchEntry{resource: name, firstUsed: time.Now(), ready: make(chan struct{}),
		tracer: t.settings.tracer}
	t.mu.entries = append(t.mu.entries, e)
	if len(t.mu.entries) == 2 {
		t.poolTimeout.start(t.settings.effectiveTimeout())
	}
	switch {
	case t.mu.registered:
		t.registrar.enlist(name)
	case len(t.mu.entries) == 2:
		t.registerResources()
	}
	return e, true, nil
}

func checkResource(name string, others int) error {
	switch {
	case name == "" || len(name) > txn.MaxResourceNameLen:
		return fmt.Errorf("client: resource name must be 1 to %d bytes (got %d: %.80q)",
			txn.MaxResourceNameLen, len(name), name)
	case others == txn.MaxBranches:
		return withResource(name, fmt.Errorf("client: the branch at %s exceeds the limit of %d "+
			"branches (txn.MaxBranches)", name, txn.MaxBranches))
	}
	return nil
}

// openBranch opens the branch of an entry. If the function returned meanwhile, markEnded has missed
// this branch, so openBranch rolls it back.
func (t *transaction) openBranch(ctx context.Context, e *branchEntry, open Opener) {
	o := t.openOptions()
	if t.settings.global.hasBarriers() {
		o.Barrier = &Barrier{t: t, entry: e}
	}
	o.Marked = o.Watched && t.client.canUseMarks(ctx, e.resource)
	ctx = xa.NewContext(ctx, func(ctx context.Context, mayCommitAlone bool) (xa.Grant, error) {
		return t.enlistEarly(ctx, e.resource, mayCommitAlone)
	}, func() xa.Offer { return t.offerOrdinary(e) })
	b, err := t.openWatched(ctx, e.resource, open, o)
	if err == nil && o.Barrier != nil {
		err = requireBarrier(ctx, b, e.resource)
	}
	if err == nil && o.Watched {
		err = requireWatcher(ctx, b, e.resource)
	}
	if err == nil {
		err = requireFencing(ctx, b, e.resource, t.inheritedLocks)
	}
	if _, canDelegate := b.(DelegateBranch); e.resource == t.settings.delegate && !canDelegate {
		t.registrar.clearDelegate()
	}
	t.mu.Lock()
	ended := t.mu.ended
	switch {
	case ended:
		e.err = ErrFinished
	case err != nil:
		e.err = withResource(e.resource, err)
		t.poolUser.Leave() // The opener has released its connection.
		if deadlock, ok := errors.AsType[*poolgate.DeadlockError](err); ok {
			t.poolTimeout.cancel(deadlock) // The function may also wait for parallel joins.
		}
	default:
		e.branch = b
	}
	close(e.ready)
	t.mu.Unlock()
	if ended && err == nil {
		discardBranch(ctx, b)
	}
}

func (t *transaction) openOptions() OpenOptions {
	return OpenOptions{Level: t.settings.branchLevel(), ReadOnly: t.settings.readOnly,
		IdleTimeout: t.settings.effectiveTimeout(), ID: t.registrar.txID(),
		Watched: t.settings.isValidated()}
}

// markEnded stops the function from using the transaction. It returns the open branches, which the
// caller now owns, and any reason to roll back. Further calls change nothing.
func (t *transaction) markEnded() ([]*branchEntry, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.ended = true
	t.poolTimeout.stop()
	t.poolUser.Leave()
	failure := t.mu.failure
	var entries []*branchEntry
	for _, e := range t.mu.entries {
		select {
		case <-e.ready:
			if e.err == nil {
				entries = append(entries, e)
			}
			failure = cmp.Or(failure, e.err)
		default:
			failure = cmp.Or(failure, withResource(e.resource, errBranchOpening))
		}
	}
	if t.mu.pendingCalls > 0 {
		failure = cmp.Or(failure, errCallPending)
	}
	return entries, failure
}

// runNested runs the function of an inner InTx in the outer transaction. A panic fails the
// transaction, even if the outer function recovers.
func (t *transaction) runNested(
	ctx context.Context, c *Client, s settings, fn func(context.Context) error,
) error {
	if err := t.checkNested(c, s); err != nil {
		t.fail(err)
		return err
	}
	ctx, block := turns.Nest(ctx)
	defer block.End()
	returned := false
	defer func() {
		if !returned {
			t.fail(errors.New("client: an inner InTx did not return"))
		}
	}()
	err := fn(ctx)
	returned = true
	if err != nil {
		t.fail(err)
	}
	return err
}

func (t *transaction) checkNested(c *Client, s settings) error {
	switch {
	case t.isReadTx:
		return ErrReadNested
	case t.client != c:
		return fmt.Errorf("%w: the outer transaction belongs to another Client; use Detach to "+
			"start a separate one", ErrNested)
	case s.key != "" && s.key != t.settings.key:
		return fmt.Errorf("%w: IdempotencyKey", ErrNested)
	case s.level != "" && s.level != t.settings.branchLevel():
		return fmt.Errorf("%w: Isolation", ErrNested)
	case s.global.level != "" && s.global.level != t.settings.global.level:
		return fmt.Errorf("%w: GlobalIsolation", ErrNested)
	case s.readOnly && !t.settings.readOnly:
		return fmt.Errorf("%w: ReadOnly", ErrNested)
	}
	return nil
}

// beginWithKey claims the idempotency key before any work is done. done is true if an earlier
// transaction with this key has already ended.
func (t *transaction) beginWithKey(ctx context.Context) (done bool, err error) {
	if err := t.requireCoordinator(); err != nil {
		return false, err
	}
	begun, err := t.registrar.wait(ctx)
	switch {
	case err != nil:
		_, _ = t.markEnded()
		return false, t.newRefusedAbort(err)
	case begun.Existing == nil:
		return false, nil
	}
	_, _ = t.markEnded()
	r := t.client.awaitApplied(ctx, t.settings.ack, t.settings.wait, *begun.Existing)
	t.setResult(r)
	return true, t.settings.reportOutcome(ctx, r)
}

// newRefusedAbort returns the error for a transaction that the coordinator did not accept. The
// rollback is certain, because no Commit was sent.
func (t *transaction) newRefusedAbort(err error) *AbortedError {
	a := newAbortedError(txn.CauseClient, err)
	a.Retryable = a.Retryable || t.registrar.isTransient(err)
	if txn.ReasonOf(err) == txn.ReasonPrepared {
		a.Cause = txn.CauseNoSlot
	}
	a.ID = t.registrar.txID()
	return a
}

func (t *transaction) setResult(r txn.Result) {
	t.result = r
	if t.settings.report != nil {
		*t.settings.report = r
	}
	t.endReaders()
}
