package coordinator

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gavel-tx/gavel/coordinator/internal/deadlock"
	"github.com/gavel-tx/gavel/coordinator/internal/isolation"
	"github.com/gavel-tx/gavel/coordinator/internal/presence"
	"github.com/gavel-tx/gavel/coordinator/protocol"
	"github.com/gavel-tx/gavel/internal/base/adoption"
	"github.com/gavel-tx/gavel/internal/base/lockgroup"
	"github.com/gavel-tx/gavel/internal/base/serverlog"
	"github.com/gavel-tx/gavel/internal/coordinator/core"
	"github.com/gavel-tx/gavel/internal/coordinator/record"
	"github.com/gavel-tx/gavel/internal/keytable"
	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txlog"
	"github.com/gavel-tx/gavel/txn"
)

// Coordinator is a running coordinator: one epoch of a log. All methods are safe for concurrent
// use.
type Coordinator struct {
	cfg Config
	log Log
	// keys is nil if the log's store does not support key tables. The log then holds all keys.
	keys      *keytable.Tables
	mailbox   *mailbox
	persisted latestPersisted
	// start is the time from which the core's clock counts.
	start time.Time
	// principal names this process in the audit record.
	principal string
	registry  resourceRegistry
	// startWorkers starts the workers of a resource. After start-up, only the loop calls it.
	startWorkers func(Resource)
	// openLSN was the end of the log when the log was opened.
	openLSN uint64
	// adoptedLogs lists the logs that this log has replaced.
	adoptedLogs []txn.LogID
	// witnessCalls carries requests to serveWitness. Each request is its response channel.
	witnessCalls chan chan<- error

	deadlocks deadlock.Graph
	clients   presence.Tracker
	stopsSoon atomic.Bool
	isolation *isolation.Service

	// inspectSem limits concurrent diagnostic queries to maxInspections.
	inspectSem chan struct{}

	// flushLogger writes the pending summaries of rate-limited messages.
	flushLogger func()

	failed      failure
	stop        context.CancelFunc
	cancelCalls context.CancelFunc
	// drained is set by Drain, and marks the shutdown as graceful.
	drained atomic.Bool
	wg      sync.WaitGroup
	// logUsers tracks the goroutines that may block on the log until the log is closed.
	logUsers  sync.WaitGroup
	loopDone  chan struct{}
	closeOnce sync.Once
	closeErr  error
}

// latestPersisted holds the latest durability notification from the log's flusher.
type latestPersisted struct {
	mu    sync.Mutex
	value txlog.Persisted
	wake  chan struct{}
}

func (l *latestPersisted) set(p txlog.Persisted) {
	l.mu.Lock()
	l.value = p
	l.mu.Unlock()
	l.signal()
}

func (l *latestPersisted) signal() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

func (l *latestPersisted) get() txlog.Persisted {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.value
}

// failure holds the first fatal error.
type failure struct {
	once sync.Once
	ch   chan struct{}
	err  error
}

// ErrFailed is wrapped by a coordinator's errors after its log has failed or a newer coordinator
// has taken over. The failure is permanent; reopen the log to learn the transactions' outcomes.
var ErrFailed = errors.New("coordinator: stopped permanently")

// ErrKeyTables is wrapped by the error of [Open] if the log was copied from a directory without the
// idempotency key tables that it references. Nothing was changed.
var ErrKeyTables = errors.New("coordinator: the log names files with idempotency keys, which " +
	"this place cannot have; nothing was changed; open the directory instead")

// ErrClosed is wrapped by the errors of a coordinator that was closed.
var ErrClosed = errors.New("coordinator: closed")

// Open opens the log in cfg.Dir, starts a new epoch, loads every unfinished decision, and starts
// the coordinator. The epoch is durable when Open returns. Open does not wait for the resources;
// unreachable resources are retried in the background. ctx applies only to the call of Open.
//
// Consistent reads, named locks, idempotency keys and deadlock detection work within one log. If
// each replica of an application calls Open, each has its own log. Commits are still atomic, but an
// idempotency key can run once per replica. Consistent reads across two shared databases are
// rejected. A lock is rejected if another log uses its name at the same database. Use package
// replica to share one log.
func Open(ctx context.Context, cfg Config) (*Coordinator, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg = cfg.withDefaults()
	c := &Coordinator{
		cfg: cfg, mailbox: newMailbox(), persisted: latestPersisted{wake: make(chan struct{}, 1)},
		loopDone: make(chan struct{}), witnessCalls: make(chan chan<- error),
		failed: failure{ch: make(chan struct{})}, inspectSem: make(chan struct{}, maxInspections),
	}
	c.cfg.Logger, c.flushLogger = serverlog.Sum(cfg.Logger)
	state, err := c.openLog(ctx)
	if err != nil {
		c.flushLogger()
		return nil, err
	}
	if err := updateWitnessAsOwner(ctx, c); err != nil {
		if c.cfg.Tenure != nil && errors.Is(err, participant.ErrFenced) {
			// Another process has taken over the log in the meantime.
			err = fmt.Errorf("%w: %w", txlog.ErrDeposed, err)
		} else {
			err = adoption.AddAdvice(err)
		}
		err = errors.Join(err, c.keys.Close(), c.log.Close())
		c.flushLogger()
		return nil, err
	}
	c.run(state)
	return c, nil
}

// openLog replays the log into a state.
func (c *Coordinator) openLog(ctx context.Context) (*protocol.State, error) {
	state := protocol.NewState(0)
	log, err := c.cfg.tenure().Open(ctx, txlog.Events{
		Replay: func(e txlog.Entry) error { return applyEntry(state, e) },
		Admit: func(end txn.Fence) error {
			if n := len(state.Tables()); n > 0 && !c.cfg.hasKeyTables() {
				return fmt.Errorf("%w (got %d files)", ErrKeyTables, n)
			}
			return adoption.AddAdvice(c.checkWitness(ctx, end))
		},
		Persisted: c.persisted.set,
		Confirmed: func(round uint64) {
			c.mailbox.put(input{do: func(l *loop) { l.core.Confirmed(round) }})
		},
		Failed: func(err error) { c.fail(fmt.Errorf("the log failed: %w", err)) },
		Synced: func(s txlog.Sync) { c.cfg.Observer.Synced(s.Duration) },
	})
	if err != nil {
		return nil, err
	}
	if c.cfg.Tenure == nil {
		if c.cfg.Dir, err = absolutePath(c.cfg.FS, c.cfg.Dir); err != nil {
			return nil, errors.Join(err, log.Close())
		}
	}
	c.log, c.openLSN = log, log.LSN()
	state.Log, state.Epoch = log.ID(), log.Epoch()
	for _, a := range state.Adopted() {
		c.adoptedLogs = append(c.adoptedLogs, a.Log)
	}
	c.keys = c.openKeyTables(state)
	return state, nil
}

func applyEntry(state *protocol.State, e txlog.Entry) error {
	state.Log = e.Log
	r, err := record.Decode(e.Record)
	if err != nil {
		return err
	}
	return state.Apply(r)
}

// run starts all goroutines. The loop dispatches the state machine's initial effects.
func (c *Coordinator) run(state *protocol.State) {
	ctx, stop := context.WithCancel(context.Background())
	c.stop = stop
	callCtx, cancelCalls := context.WithCancel(lockgroup.NewContext(context.Background()))
	c.cancelCalls = cancelCalls
	c.start = time.Now()
	l := &loop{c: c, core: core.New(state, c.log, c.cfg.coreConfig(), 0),
		waiting: map[protocol.ReqID]*pendingRequest{}}
	host, _ := os.Hostname()
	l.core.Opened(protocol.OpenRecord{Epoch: state.Epoch, Host: host, PID: os.Getpid(),
		Version: c.cfg.Version, Wall: c.start.UnixNano()})
	c.principal = l.core.Starter().Principal
	c.cfg.Logger.Info("coordinator opened", "log", state.Log.String(), "epoch", state.Epoch,
		"unfinished_decisions", len(state.OpenDecisions()))
	adopted := len(state.Adopted())
	c.startWorkers = func(r Resource) {
		w := newWorkerPool(c, r, adopted)
		ctx, stop := context.WithCancel(ctx)
		w.stop = stop
		c.registry.add(r, w)
		for range c.cfg.Workers + extraCalls {
			c.wg.Go(func() { w.runWorker(ctx, callCtx) })
		}
	}
	for _, r := range c.cfg.Resources {
		c.startWorkers(r)
	}
	c.startIsolation(ctx)
	c.wg.Go(func() { l.run(ctx) })
	c.wg.Go(func() { c.watchClients(ctx) })
	if c.cfg.Tenure != nil && c.keys != nil {
		c.wg.Go(func() { c.preloadKeyIndexes(ctx) })
	}
	if c.cfg.Witness != nil {
		c.wg.Go(func() { c.runWitnessUpdates(ctx) })
		c.wg.Go(func() { c.serveWitness(ctx) })
	}
}

// now returns the current time on the state machine's clock.
func (c *Coordinator) now() protocol.Instant { return protocol.Instant(time.Since(c.start)) }

// fail stops the coordinator permanently. It rolls nothing back: the next epoch recovers from the
// log.
func (c *Coordinator) fail(err error) {
	c.failed.once.Do(func() {
		c.failed.err = err
		close(c.failed.ch)
		if errors.Is(err, txlog.ErrDeposed) {
			c.cfg.Logger.Warn("coordinator stops because another one owns its log now", "err", err)
			return
		}
		if errors.Is(err, participant.ErrFenced) && !errors.Is(err, participant.ErrSetBack) {
			c.cfg.Logger.Error("coordinator stops because another one runs on a copy of its log; "+
				"that one knows the outcomes of the last requests", "err", err)
			return
		}
		c.cfg.Logger.Error(
			"coordinator stops because its log failed; outcomes of the last requests are unknown "+
				"until the log is opened again",
			"err",
			err,
		)
	})
}

// failDeposed stops the coordinator because another process has seen a newer epoch or a higher log
// position. An outdated log must not be reopened: each start would raise its epoch and position
// until the log passed the check.
func (c *Coordinator) failDeposed(err error) {
	_, shared := c.log.(core.Confirmer)
	switch {
	case errors.Is(err, adoption.ErrReplaced):
		// The log is fenced permanently. Disowning it too would force a second adoption.
	case errors.Is(err, participant.ErrSetBack), !shared && errors.Is(err, participant.ErrFenced):
		if failed := c.disownLog(); failed != nil {
			c.cfg.Logger.Error("the log is older than its last use; do not start a coordinator "+
				"on it again", "err", failed)
		}
	case shared && errors.Is(err, participant.ErrFenced):
		if c.disownLog() == nil {
			// This process still owns the shared log, so the log has lost the newer epoch.
			err = fmt.Errorf("%w: %w", participant.ErrSetBack, err)
		} else {
			err = fmt.Errorf("%w: %w", txlog.ErrDeposed, err)
		}
	}
	if !errors.Is(err, txlog.ErrDeposed) {
		err = adoption.AddAdvice(err)
	}
	c.fail(err)
}

// disownLog prevents the log from being reopened. It waits for the log for at most CallTimeout.
func (c *Coordinator) disownLog() error {
	done := make(chan error, 1)
	c.logUsers.Go(func() { done <- c.log.Disown() })
	select {
	case err := <-done:
		return err
	case <-time.After(c.cfg.CallTimeout):
		return fmt.Errorf("disown the log: no answer in %v", c.cfg.CallTimeout)
	}
}

// Failed returns a channel that is closed when the coordinator cannot continue. The process should
// then exit and open the log again.
func (c *Coordinator) Failed() <-chan struct{} { return c.failed.ch }

// Err returns why [Coordinator.Failed] is closed, or nil.
func (c *Coordinator) Err() error {
	select {
	case <-c.failed.ch:
		return c.failed.err
	default:
		return nil
	}
}

// stoppedError returns the error for a request that a shutdown or failure interrupted.
func (c *Coordinator) stoppedError() error {
	if err := c.Err(); err != nil {
		return fmt.Errorf("%w: %w (%w)", ErrFailed, txn.ErrUnknown, err)
	}
	return fmt.Errorf("%w: %w", ErrClosed, txn.ErrUnknown)
}

// Begin starts a transaction, or enlists more resources in an existing transaction. Unless the
// transaction has a delegate, nothing is durable on return, and a crash rolls the transaction back.
// A rejected request returns a *txn.Refusal.
//
// If a resource has not responded since the coordinator started, Begin waits until shortly before
// the deadline of ctx, or 10 s without a deadline. The refusal then includes the cause.
func (c *Coordinator) Begin(ctx context.Context, r txn.BeginRequest) (txn.Begun, error) {
	b, err := c.begin(ctx, r)
	if err == nil && r.Client != "" {
		c.clients.RecordBegin(r.Client)
	}
	if !r.Ahead { // After a refused prefetch, the client makes a regular request.
		c.observeRefusal(err)
	}
	return b, err
}

func (c *Coordinator) begin(ctx context.Context, r txn.BeginRequest) (txn.Begun, error) {
	if err := c.checkConfigured(ctx, r.Resources); err != nil {
		return txn.Begun{}, err
	}
	if r.ID.IsZero() && !c.Reachable() {
		return txn.Begun{}, txn.Refusef(txn.ReasonLogUnreachable, "", "the log does not answer")
	}
	r.Resources, r.Attached = slices.Clone(r.Resources), slices.Clone(r.Attached)
	if caller := CallerOf(ctx); caller.Name != "" {
		r.Principal, r.Quota = caller.Name, caller.Quota
	}
	for {
		b, err := c.lookUpKey(ctx, protocol.Begin{Request: r, Until: c.deadlineOf(ctx)})
		if err != nil {
			return txn.Begun{}, c.keyLookupError(ctx, err)
		}
		rep, err := c.request(ctx, b)
		if err != nil {
			return txn.Begun{}, err
		}
		if !rep.LookAgain {
			begun := *rep.Begun
			begun.Validates = true
			return begun, nil
		}
	}
}

// deadlineOf returns the deadline of ctx on the state machine's clock, or zero if there is none.
func (c *Coordinator) deadlineOf(ctx context.Context) protocol.Instant {
	deadline, ok := ctx.Deadline()
	if !ok {
		return 0
	}
	return protocol.Instant(deadline.Sub(c.start))
}

// Commit requests the decision, and is safe to retry. If the error is nil, the outcome is final and
// durable, unless it is OutcomeUnknown. OutcomeUnknown means that the request only announced an
// intent, or that the resources that know the outcome have not responded yet.
//
// Retry if the error wraps txn.ErrUnknown. Any other error is a *txn.Refusal, and changed nothing.
func (c *Coordinator) Commit(ctx context.Context, r txn.CommitRequest) (txn.Result, error) {
	r.Votes, r.Attached = slices.Clone(r.Votes), slices.Clone(r.Attached)
	begun := time.Now()
	result, err := c.resultOf(c.requestCommit(ctx, r))
	c.observeCommit(ctx, result, err, time.Since(begun))
	if r.GroupSize > 0 && result.Outcome == txn.OutcomeCommitted {
		c.observeGroup(r.GroupSize)
	}
	return result, err
}

// Rollback rolls back an undecided transaction. It is rejected once a commit is decided. With
// [txn.WithOperator] it is an operator action, and returns when the audit record is durable.
func (c *Coordinator) Rollback(ctx context.Context, id txn.ID, reason string) (txn.Result, error) {
	e := protocol.Rollback{ID: id, Reason: reason, Wall: time.Now().UnixNano()}
	if _, ok := txn.OperatorOf(ctx); ok {
		e.By = c.operatorOf(ctx, "")
	}
	return c.resultOf(c.request(ctx, e))
}

// Unused discards a prefetched transaction that its client will never use, and keeps no record of
// it. If the transaction is in use, it continues, and the result shows its state.
func (c *Coordinator) Unused(ctx context.Context, id txn.ID) (txn.Result, error) {
	return c.resultOf(c.request(ctx, protocol.Rollback{ID: id, Unused: true}))
}

// Outcome returns the current status of a transaction. An undecided transaction has OutcomeUnknown.
//
// For a log in a directory, a copy of the log could contradict an outcome that the databases have
// not applied yet. So the witness or a database of the transaction must first confirm that no copy
// has taken over. Until then the error wraps txn.ErrUnknown.
func (c *Coordinator) Outcome(ctx context.Context, id txn.ID) (txn.Result, error) {
	return c.queryOutcome(ctx, protocol.Ask{ID: id})
}

func (c *Coordinator) queryOutcome(ctx context.Context, ask protocol.Ask) (txn.Result, error) {
	r, err := c.resultOf(c.request(ctx, ask))
	if err != nil || !slices.ContainsFunc(r.Branches, isFailing) {
		return r, err
	}
	// If the coordinator stops now, the outcome is still known.
	scheduled, err := queryCore(ctx, c, func(k *core.Core) txn.Result {
		result := r
		result.Branches = slices.Clone(r.Branches)
		k.Schedule(&result)
		return result
	})
	if err != nil {
		return r, nil
	}
	return scheduled, nil
}

// Retry retries the pending branches of a transaction now, skipping their back-off. It changes no
// decision, and returns the status from before the retry. It does not wait for the resources; call
// [Coordinator.Outcome] to see their responses.
func (c *Coordinator) Retry(ctx context.Context, id txn.ID) (txn.Result, error) {
	r, err := c.resultOf(c.request(ctx, protocol.Ask{ID: id, ForDisplay: true}))
	if err != nil {
		return r, err
	}
	return r, c.runAudited(ctx, func(k *core.Core) (txn.AuditEntry, error) {
		return retryBranches(k, &r), nil
	})
}

func isFailing(b txn.BranchStatus) bool { return b.Failing > 0 }

// Forget closes a heuristic transaction whose data an operator has repaired. This frees its memory
// and log space; its outcome stays readable for [Config.Retention]. Forget is rejected while a
// branch may still finish. The change is durable when Forget returns nil. Forget is idempotent.
func (c *Coordinator) Forget(ctx context.Context, r txn.ForgetRequest) (txn.Result, error) {
	closed, err := c.resultOf(c.request(ctx, protocol.Forget{Request: r,
		By: c.operatorOf(ctx, r.Principal), Wall: time.Now().UnixNano()}))
	if err == nil {
		c.cfg.Logger.Info("transaction closed by an operator", "transaction", r.ID.String(),
			"outcome", closed.Outcome.String(), "principal", closed.Closing.Principal,
			"reason", closed.Closing.Reason)
	}
	return closed, err
}

// Resolve forces the outcome of branches that recovery leaves to an operator. With DryRun it only
// reports the planned actions. The resolution is durable when Resolve returns nil. The coordinator
// then retries the statements, even across restarts, until each branch is proven finished. A
// *txn.Refusal explains why nothing was done.
func (c *Coordinator) Resolve(ctx context.Context, r txn.ResolveRequest) (txn.Resolution, error) {
	rep, err := c.request(ctx, protocol.Resolve{Request: r, By: c.operatorOf(ctx, r.Principal),
		Wall: time.Now().UnixNano()})
	if err != nil {
		return txn.Resolution{}, err
	}
	for _, a := range rep.Resolution.Actions {
		if !r.DryRun && !a.Ordered {
			c.cfg.Logger.Info("an operator has ordered how a branch ends", "transaction",
				r.ID.String(), "resource", a.Resource, "statement", a.Statement, "contradicts",
				a.Contradicts, "principal", r.Principal, "reason", r.Reason)
		}
	}
	return *rep.Resolution, nil
}

func (c *Coordinator) resultOf(rep protocol.Reply, err error) (txn.Result, error) {
	if err != nil {
		return txn.Result{}, err
	}
	return *rep.Result, nil
}

// Close stops at once and waits for every goroutine. The next epoch rolls back undecided
// transactions and finishes decided ones. Waiting callers receive txn.ErrUnknown. Call
// [Coordinator.Drain] first to stop without interrupting transactions.
func (c *Coordinator) Close() error {
	c.closeOnce.Do(func() {
		c.stop()
		<-c.loopDone
		c.keys.Stop()
		if c.drained.Load() {
			defer time.AfterFunc(drainCallGrace, c.cancelCalls).Stop()
		} else {
			c.cancelCalls()
		}
		c.wg.Wait()
		c.cancelCalls()
		if c.cfg.Tenure == nil {
			// A snapshot also writes key tables, so it must finish before the directory is
			// unlocked.
			c.logUsers.Wait()
		}
		// If a remote log does not respond, only Close interrupts a running snapshot.
		err := c.log.Close()
		c.logUsers.Wait()
		c.closeErr = errors.Join(err, c.keys.Close())
		c.flushLogger()
	})
	return c.closeErr
}

// drainCallGrace is how long in-flight calls, usually listings, may continue after a drain.
// Cancelling them would make the database log a lost connection.
const drainCallGrace = time.Second

// Active returns the number of transactions that are undecided, or decided with branches still to
// be finished.
func (c *Coordinator) Active(ctx context.Context) (int, error) {
	return queryMachine(ctx, c, (*protocol.Machine).Active)
}

// Heuristic returns the number of transactions that wait until an operator closes them with
// [Coordinator.Forget].
func (c *Coordinator) Heuristic(ctx context.Context) (int, error) {
	return queryMachine(ctx, c, (*protocol.Machine).Heuristic)
}

// Reachable reports whether a remote log responds, and is always true for a local log. While the
// log is unreachable, no transaction can begin, and commits wait.
func (c *Coordinator) Reachable() bool {
	l, remote := c.log.(interface{ Reachable() bool })
	return !remote || l.Reachable()
}

// LogID returns the identity of the log.
func (c *Coordinator) LogID() txn.LogID { return c.log.ID() }

// Epoch returns this coordinator's epoch, which increases each time the log is opened.
func (c *Coordinator) Epoch() txn.Epoch { return c.log.Epoch() }
