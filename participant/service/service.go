package service

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// ErrClosed is returned by calls of a closed Resource.
var ErrClosed = errors.New("service: the resource is closed")

// Service is what your service implements for the branches of transactions. Calls for one branch
// never overlap; calls for different branches may. If Journal.Joins is true, a method must use the
// transaction in its context (boltjournal.Tx, pgjournal.Tx), and its changes are rolled back if it
// returns an error. Otherwise its changes must be durable when it returns, and it must be safe to
// call again, even after it succeeded. A panic ends the process, as a crash would.
type Service interface {
	// Prepare makes sure that the branch can be committed whatever happens, and stores what Commit
	// has to do. It is called for branches whose [Resource.Work] succeeded in this process. It
	// returns Yes(), or No("why"), or ReadOnly() if there is nothing to commit; Rollback is called
	// after the latter two. After an error the vote is unknown, and the coordinator retries or
	// rolls the branch back.
	Prepare(ctx context.Context, branch txn.Name) (participant.Vote, error)
	// Commit makes the work of a branch that voted Yes take effect. After an error it is called
	// again, until it succeeds.
	Commit(ctx context.Context, branch txn.Name) error
	// Rollback discards a branch, whether it is prepared, has unprepared work, or is unknown. After
	// an error it is called again; a branch that voted Yes may be listed meanwhile.
	Rollback(ctx context.Context, branch txn.Name) error
}

// Yes returns the vote of a branch that can be committed whatever happens.
func Yes() participant.Vote { return participant.Vote{Vote: txn.VoteYes} }

// No returns the vote of a branch that must not be committed. At most txn.MaxReasonLen bytes of the
// reason are kept.
func No(reason string) participant.Vote {
	return participant.Vote{Vote: txn.VoteNo, Reason: reason}
}

// ReadOnly returns the vote of a branch that changed nothing and needs no commit.
func ReadOnly() participant.Vote { return participant.Vote{Vote: txn.VoteReadOnly} }

// Config configures a [Resource].
type Config struct {
	// Service does the work. It has no default.
	Service Service
	// Journal stores the state of branches. If it is an io.Closer, Close of the Resource closes it.
	// It has no default.
	Journal Journal
	// Kind and Version are shown to operators. Kind defaults to "service".
	Kind, Version string
	// MaxPrepared is the maximum number of prepared branches. Beyond it, branches vote No. Defaults
	// to 10,000.
	MaxPrepared int
	// MaxWorking is the maximum number of branches with unprepared work. Beyond it, Work is
	// refused. Defaults to 10,000.
	MaxWorking int
	// MaxEnded is the number of finished branches whose outcome is stored. Defaults to 100,000.
	MaxEnded int
	// IdleAfter is how long a branch with unprepared work may be idle before it is rolled back.
	// Defaults to 10 min.
	IdleAfter time.Duration
	// Parallel is how many branches of one call are handled concurrently. Defaults to 8.
	Parallel int
	// Now is the clock for IdleAfter and for the age of listed branches. Defaults to time.Now.
	Now func() time.Time
}

func (c Config) withDefaults() Config {
	c.MaxPrepared = cmp.Or(c.MaxPrepared, 10_000)
	c.MaxWorking = cmp.Or(c.MaxWorking, 10_000)
	c.MaxEnded = cmp.Or(c.MaxEnded, 100_000)
	c.IdleAfter = cmp.Or(c.IdleAfter, 10*time.Minute)
	c.Parallel = cmp.Or(c.Parallel, 8)
	c.Kind = cmp.Or(c.Kind, "service")
	if c.Now == nil {
		c.Now = time.Now
	}
	return c
}

// Validate returns all faults of the configuration at once.
func (c Config) Validate() error {
	var errs []error
	if c.Service == nil {
		errs = append(errs, errors.New("service: Config.Service must not be nil"))
	}
	if c.Journal == nil {
		errs = append(errs, errors.New("service: Config.Journal must not be nil"))
	}
	for name, n := range map[string]int64{
		"MaxPrepared": int64(c.MaxPrepared), "MaxWorking": int64(c.MaxWorking),
		"MaxEnded": int64(c.MaxEnded), "IdleAfter": int64(c.IdleAfter),
		"Parallel": int64(c.Parallel),
	} {
		if n < 0 {
			errs = append(errs, fmt.Errorf("service: %s must not be negative", name))
		}
	}
	return errors.Join(errs...)
}

// Resource is a service with a journal. It is a participant.Resource, Describer, Greeter and
// Closer, and is safe for concurrent use.
type Resource struct {
	cfg      Config
	svc      Service
	journal  Journal
	identity txn.Identity
	branches *branches

	mu     sync.Mutex
	closed bool
	// calls tracks running calls. Add is called under mu, and never after closed is set.
	calls sync.WaitGroup
}

var (
	_ participant.Resource  = (*Resource)(nil)
	_ participant.Describer = (*Resource)(nil)
	_ participant.Closer    = (*Resource)(nil)
)

// Open reads the journal, or initialises it with a new identity if it is empty. Prepared branches
// are still prepared; unprepared branches are lost. If Open succeeds, the Resource owns the
// journal.
func Open(cfg Config) (*Resource, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg = cfg.withDefaults()
	r := &Resource{cfg: cfg, svc: cfg.Service, journal: cfg.Journal}
	r.branches = newBranches(cfg.MaxWorking)
	var id [8]byte
	if _, err := rand.Read(id[:]); err != nil {
		return nil, fmt.Errorf("service: draw an identity: %w", err)
	}
	err := r.updateJournal(context.Background(), nil, func(_ context.Context, b *journalTx) error {
		b.meta.system = cmp.Or(b.meta.system, max(1, binary.BigEndian.Uint64(id[:])))
		r.identity = b.identity()
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("service: open the journal: %w", err)
	}
	return r, nil
}

// Close waits for running calls and closes the journal. Prepared branches stay prepared. A second
// Close does nothing.
func (r *Resource) Close() error {
	r.mu.Lock()
	was := r.closed
	r.closed = true
	r.mu.Unlock()
	r.calls.Wait()
	if c, ok := r.journal.(io.Closer); ok && !was {
		return c.Close()
	}
	return nil
}

// beginCall registers a running call. Close waits until the caller has called leave.
func (r *Resource) beginCall(ctx context.Context) (leave func(), err error) {
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("service: not begun: %w", context.Cause(ctx))
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return nil, ErrClosed
	}
	r.calls.Add(1)
	return r.calls.Done, nil
}

// Identity returns the identity of the journal, which was chosen at random when it was created.
func (r *Resource) Identity() txn.Identity { return r.identity }

// Describe implements participant.Describer.
func (r *Resource) Describe(ctx context.Context) (participant.Description, error) {
	leave, err := r.beginCall(ctx)
	if err != nil {
		return participant.Description{}, err
	}
	defer leave()
	d := participant.Description{
		Kind: r.cfg.Kind, Version: r.cfg.Version, Identity: r.identity,
		Limit: r.cfg.MaxPrepared, Evidence: true,
	}
	err = r.viewJournal(ctx, func(b *journalTx) error {
		d.Position, d.Used = b.position(), int(b.meta.branches)
		return nil
	})
	if err != nil {
		return participant.Description{}, err
	}
	check := participant.Check{
		What: fmt.Sprintf("%d of %d branches are prepared", d.Used, d.Limit),
	}
	if 5*d.Used >= 4*d.Limit {
		check.Level = participant.LevelWarn
		check.Fix = "raise MaxPrepared, or start the coordinators whose branches are prepared here"
	}
	d.Checks = []participant.Check{check}
	if j, ok := r.journal.(DurabilityChecker); ok {
		problem, err := j.CheckDurability(ctx)
		if err != nil {
			return participant.Description{}, err
		}
		if problem != "" {
			d.Checks = append(d.Checks, participant.Check{Level: participant.LevelFail,
				What: "a crash could lose the service's journal: " + problem,
				Fix:  "make the journal durable before you restart the service"})
		}
	}
	return d, nil
}

// viewJournal runs f in a read transaction, after checking the journal's identity.
func (r *Resource) viewJournal(ctx context.Context, f func(*journalTx) error) error {
	return r.journal.View(ctx, func(tx Tx) error {
		b, err := openJournalTx(tx)
		if err != nil {
			return err
		}
		if b.meta.system != 0 && b.identity() != r.identity {
			return errors.New("service: the journal was replaced while it was in use")
		}
		return f(b)
	})
}

// updateJournal runs do in a write transaction, which also checks and stores f unless f is nil.
func (r *Resource) updateJournal(
	ctx context.Context, f *txn.Fence, do func(context.Context, *journalTx) error,
) error {
	return r.journal.Update(ctx, func(ctx context.Context, tx Tx) error {
		b, err := openJournalTx(tx)
		if err != nil {
			return err
		}
		if f != nil {
			if _, err := b.recordFence(*f, false); err != nil {
				return err
			}
		}
		if err := do(ctx, b); err != nil {
			return err
		}
		return b.flushMeta()
	})
}

// serviceError wraps an error from the Service, which affects only one branch. Any other error
// comes from the journal and makes the result of the whole call unknown.
type serviceError struct{ error }

func (e serviceError) Unwrap() error { return e.error }

// runAndRecord calls the service method step and records the outcome e. If Journal.Joins is true,
// both happen in one transaction. Otherwise step runs first, so the journal never records work that
// was not done. The transaction checks that the branch still matches seen, so it does not repeat a
// step that an earlier transaction has committed.
func (r *Resource) runAndRecord(
	ctx context.Context, f *txn.Fence, n txn.Name, seen branchState,
	step func(context.Context, txn.Name) error, e outcomeRecord,
) error {
	if !r.journal.Joins() {
		if err := step(ctx, n); err != nil {
			return serviceError{err}
		}
	}
	return r.updateJournal(ctx, f, func(ctx context.Context, b *journalTx) error {
		if err := b.checkUnchanged(n, seen); err != nil {
			return err
		}
		if r.journal.Joins() {
			if err := step(ctx, n); err != nil {
				return serviceError{err}
			}
		}
		return b.recordOutcome(n, e, r.cfg.MaxEnded)
	})
}

// loadState reads a branch's state from the journal. If the branch is prepared or finished, its
// in-memory work is obsolete and is dropped.
func (r *Resource) loadState(ctx context.Context, s *slot) (seen branchState, err error) {
	err = r.viewJournal(ctx, func(b *journalTx) (err error) {
		seen, err = b.loadState(s.name)
		return err
	})
	if err == nil && seen.isClosed() {
		s.work = nil
	}
	return seen, err
}

// maxStateReads bounds the attempts of withBranchState.
const maxStateReads = 3

// withBranchState calls do with the branch's current state, and retries after errStateChanged.
func withBranchState[T any](
	ctx context.Context, r *Resource, s *slot, do func(branchState) (T, error),
) (answer T, err error) {
	for range maxStateReads {
		var seen branchState
		if seen, err = r.loadState(ctx, s); err != nil {
			return answer, err
		}
		if answer, err = do(seen); !errors.Is(err, errStateChanged) {
			return answer, err
		}
	}
	return answer, err
}

// admitFence checks a call's fence. For a new epoch, it stores the epoch durably and rolls back the
// unprepared work of older epochs.
func (r *Resource) admitFence(ctx context.Context, f txn.Fence, hello bool) error {
	var raised bool
	err := r.viewJournal(ctx, func(b *journalTx) (err error) {
		_, raised, _, err = b.checkFence(f, hello)
		return err
	})
	if err == nil && raised {
		err = r.advanceEpoch(ctx, f, hello)
	}
	if err != nil {
		return fmt.Errorf("service: %w", err)
	}
	return nil
}

func (r *Resource) advanceEpoch(ctx context.Context, f txn.Fence, hello bool) error {
	err := r.journal.Update(ctx, func(_ context.Context, tx Tx) error {
		b, err := openJournalTx(tx)
		if err != nil {
			return err
		}
		if _, err := b.recordFence(f, hello); err != nil {
			return err
		}
		return b.flushMeta()
	})
	if err != nil {
		return err
	}
	for _, n := range r.branches.listStale(f) {
		// If the rollback fails, the branch stays stale and cannot be prepared.
		_ = r.abortWork(ctx, n,
			"a newer coordinator has taken over, so the branch of the older one "+
				"was rolled back", func(w *work) bool {
				return w.isStale(f.Epoch)
			})
	}
	return nil
}

// Hello announces a coordinator's epoch. When it returns nil, older epochs are durably refused, and
// their unprepared branches have been rolled back.
func (r *Resource) Hello(ctx context.Context, f txn.Fence) error {
	leave, err := r.beginCall(ctx)
	if err != nil {
		return err
	}
	defer leave()
	return r.admitFence(ctx, f, true)
}

// forEachBranch calls handle for the branches concurrently, each under its branch lock. A journal
// error for any branch fails the whole call.
func forEachBranch[T any](
	r *Resource, ctx context.Context, f txn.Fence, b []participant.Branch,
	handle func(context.Context, *slot, participant.Branch) (T, error),
) ([]T, error) {
	if len(b) > participant.MaxBatch {
		return nil, txn.Refusef(txn.ReasonInvalid, "branches",
			"must have at most %d branches (got %d)", participant.MaxBatch, len(b))
	}
	leave, err := r.beginCall(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	if err := r.admitFence(ctx, f, false); err != nil {
		return nil, err
	}
	answers, errs := make([]T, len(b)), make([]error, len(b))
	semaphore := make(chan struct{}, r.cfg.Parallel)
	var wg sync.WaitGroup
	for i := range b {
		semaphore <- struct{}{}
		wg.Go(func() {
			defer func() { <-semaphore }()
			s, err := r.branches.lockBranch(ctx, b[i].Name)
			if err != nil {
				errs[i] = err
				return
			}
			defer r.branches.unlockBranch(s)
			answers[i], errs[i] = handle(ctx, s, b[i])
		})
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		return nil, fmt.Errorf("service: %w", err)
	}
	return answers, nil
}
