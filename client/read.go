package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/txn"
)

// The levels of [Client.ReadTx], besides [ReadCommitted], [RepeatableRead] and [Serializable].
const (
	// Eventual reads a possibly stale snapshot of each database, at a replica if the database
	// object has one.
	Eventual Level = "EVENTUAL"
	// Strict is RepeatableRead with snapshots no older than the call of ReadTx. The read sees every
	// transaction acknowledged before the call, even if it committed without the coordinator. If a
	// transaction is visible, so are all transactions whose changes it could have read at the same
	// databases.
	Strict Level = "STRICT"
)

// ErrReadNested is returned by a ReadTx within another transaction, and by an InTx within a ReadTx.
// Its function was not called.
var ErrReadNested = errors.New("client: a ReadTx shares its context with no other InTx or " +
	"ReadTx; to begin a separate one, use client.Detach(ctx)")

// ErrNoSnapshot is wrapped by the error of a read that a database cannot serve.
var ErrNoSnapshot = errors.New("client: the database cannot be read like this")

// ReadOption is a database that [Client.ReadTx] reads, such as a *pgxtx.DB, a [Level], or the
// option [Timeout].
type ReadOption interface {
	// AddToRead adds the option to a plan.
	AddToRead(p *ReadPlan)
}

// ReadPlan holds the combined options of one ReadTx.
type ReadPlan struct {
	level   Level
	options []Option
	sources []readSource
}

// readSource is a database of a read.
type readSource struct {
	resource string
	open     ReadOpener
}

// Database adds a database to the plan. It is for database objects, not for applications.
func (p *ReadPlan) Database(resource string, open ReadOpener) {
	p.sources = append(p.sources, readSource{resource, open})
}

// AddToRead implements [ReadOption].
func (l Level) AddToRead(p *ReadPlan) { p.level = l }

// AddToRead implements [ReadOption].
func (o Option) AddToRead(p *ReadPlan) { p.options = append(p.options, o) }

// ReadOpener opens a branch for [Client.ReadTx], or for the snapshots of [GlobalIsolation]. With
// the isolation level RepeatableRead the branch has its snapshot when it is returned.
type ReadOpener func(ctx context.Context, o ReadOptions) (ReadBranch, error)

// ReadOptions tell a [ReadOpener] how to open a branch.
type ReadOptions struct {
	// OpenOptions have the isolation level: ReadCommitted, RepeatableRead or Serializable.
	OpenOptions
	// Replica allows a replica that has applied everything up to Seen. If none has, the primary
	// serves the read.
	Replica bool
	Seen    txn.Position
}

// ReadBranch is a [Branch] with a snapshot of its database.
type ReadBranch interface {
	Branch
	// Snapshot returns what the branch sees.
	Snapshot() txn.Snapshot
	// Reopen takes a new snapshot in place of the old one.
	Reopen(ctx context.Context) error
	// Changed reports whether a transaction has committed at the database since the snapshot was
	// taken. It may leave out gavel's own housekeeping.
	Changed(ctx context.Context) (bool, error)
}

// ReadTx calls fn with a context in which the named databases are open for reading only:
//
//	err := c.ReadTx(ctx, func(ctx context.Context) error {
//		if err := bankA.QueryRow(ctx, sum).Scan(&a); err != nil {
//			return err
//		}
//		return bankB.QueryRow(ctx, sum).Scan(&b)
//	}, bankA, bankB)
//
// The level is one of the options:
//
//	Eventual        each database as it was at some moment, at a replica if there is one
//	ReadCommitted   each statement sees what is committed at its database, at the primary
//	RepeatableRead  the default: each database at one moment, and no transaction of the
//	                coordinator is half seen
//	Strict          all databases at the same moment, after ReadTx was called
//	Serializable    a state between two transactions of the serial order of
//	                GlobalIsolation(Serializable); their commits wait while the snapshots open
//
// At the last three levels, the snapshots are opened and checked first, and fn is called only once.
// If other transactions commit meanwhile, some snapshots are reopened. After six attempts, the
// coordinator delays commits while the snapshots are opened.
//
// ReadTx returns the error of fn, or why the databases could not be read. If a statement fails and
// fn ignores that, its error is returned. A long read keeps the databases from removing old
// versions of rows. [Timeout] limits fn, and how long a session may be idle between statements, as
// for InTx. A call to another process is not part of the read.
func (c *Client) ReadTx(
	ctx context.Context, fn func(context.Context) error, opts ...ReadOption,
) error {
	p := ReadPlan{level: RepeatableRead}
	for _, o := range opts {
		o.AddToRead(&p)
	}
	set, err := p.buildSettings(c.defaults)
	if err != nil {
		return err
	}
	if txFrom(ctx) != nil {
		return ErrReadNested
	}
	t := newTransaction(ctx, c, set)
	t.isReadTx = true
	defer t.registrar.close()
	if err := t.runRead(ctx, p, fn); err != nil {
		return err
	}
	SessionFrom(ctx).recordTransaction(ctx, t, nil)
	return nil
}

// runRead opens the branches, calls the function, and ends the branches, even after a panic.
func (t *transaction) runRead(
	ctx context.Context, p ReadPlan, fn func(context.Context) error,
) error {
	fnCtx, cancel := t.newContext(ctx)
	defer cancel()
	defer func() {
		entries, _ := t.markEnded()
		rollBackBranches(ctx, entries)
	}()
	if err := t.openReadBranches(fnCtx, p); err != nil {
		return err
	}
	err := fn(fnCtx)
	return t.finishRead(context.Cause(fnCtx), err)
}

// buildSettings validates the options of the read and returns its settings.
func (p *ReadPlan) buildSettings(defaults settings) (settings, error) {
	s := settings{}.with(p.options)
	timeout := cmp.Or(s.timeout, defaults.timeout)
	s.timeout = 0
	switch {
	case !reflect.ValueOf(s).IsZero():
		return s, fmt.Errorf("%w: of the options of InTx, ReadTx takes only Timeout", ErrOption)
	case timeout < 0:
		return s, fmt.Errorf("%w: Timeout must be at least 0 (got %v)", ErrOption, timeout)
	case !slices.Contains([]Level{Eventual, ReadCommitted, RepeatableRead, Strict, Serializable},
		p.level):
		return s, fmt.Errorf("%w: the level of ReadTx must be one of %q, %q, %q, %q and %q "+
			"(got %q)", ErrOption, Eventual, ReadCommitted, RepeatableRead, Strict, Serializable,
			p.level)
	}
	return settings{timeout: timeout, uses: listResources(p.sources)},
		validateSources("ReadTx", p.sources)
}

func listResources(sources []readSource) []string {
	names := make([]string, len(sources))
	for i, src := range sources {
		names[i] = src.resource
	}
	return names
}

// validateSources checks the databases that are given to a function or an option.
func validateSources(givenTo string, sources []readSource) error {
	if n := len(sources); n == 0 || n > txn.MaxReadResources {
		return fmt.Errorf("%w: %s must name 1 to %d databases (got %d)", ErrOption, givenTo,
			txn.MaxReadResources, n)
	}
	for i, src := range sources {
		if err := checkResource(src.resource, 0); err != nil {
			return err
		}
		if slices.ContainsFunc(sources[:i], func(o readSource) bool {
			return o.resource == src.resource
		}) {
			return fmt.Errorf("%w: %s names %s twice", ErrOption, givenTo, src.resource)
		}
	}
	return nil
}

// openReadBranches opens the branches of a read, with mutually consistent snapshots if the level
// requires them.
func (t *transaction) openReadBranches(ctx context.Context, p ReadPlan) error {
	if p.level == Serializable {
		return t.importPrefix(ctx, p.sources)
	}
	s, session := newSnapshotSet(ctx, t, p.level, p.sources), SessionFrom(ctx)
	for _, src := range p.sources {
		o := ReadOptions{OpenOptions: OpenOptions{Level: RepeatableRead, ReadOnly: true,
			IdleTimeout: t.settings.effectiveTimeout()}}
		if p.level == ReadCommitted {
			o.Level = ReadCommitted
		}
		if seen := session.watermarkOf(src.resource); p.level == Eventual && !s.needsCheck {
			o.Replica, o.Seen = seen.kind == watermarkApplied, seen.position
		}
		s.add(src, o)
	}
	return s.openConsistent(ctx)
}

// finishRead returns the result of ReadTx. It also returns statement errors that the function
// ignored, because a truncated result looks complete to code that does not check Rows.Err.
func (t *transaction) finishRead(ctxErr, err error) error {
	entries, failure := t.markEnded()
	resource, review := findFailedBranch(entries, err, false)
	switch {
	case err == nil && failure != nil:
		return failure
	case err == nil && resource == "":
		return nil
	case err == nil:
		return withResource(resource, fmt.Errorf("client: the read at %s failed: %w", resource,
			wrapWithReason(review.Reason, review.Err)))
	case review.Advice != "":
		return fmt.Errorf("%w: %s", err, review.Advice)
	}
	if timeout, ok := errors.AsType[*txTimeoutError](ctxErr); ok && !errors.Is(err, timeout) {
		return fmt.Errorf("%w: %w", err, timeout)
	}
	return err
}

// add registers a database without opening its branch.
func (s *snapshotSet) add(src readSource, o ReadOptions) {
	e := &branchEntry{resource: src.resource, firstUsed: time.Now(), ready: make(chan struct{}),
		tracer: s.t.settings.tracer}
	s.t.mu.Lock()
	s.t.mu.entries = append(s.t.mu.entries, e)
	s.t.mu.Unlock()
	connected := make(chan struct{})
	turn := connectTurn{s.lastConnected, sync.OnceFunc(func() { close(connected) })}
	s.lastConnected = connected
	s.all = append(s.all, &snapshot{branchEntry: e, openFirst: func(ctx context.Context) error {
		defer turn.end()
		ctx = context.WithValue(ctx, connectTurnKey{}, turn)
		s.t.openBranch(ctx, e, func(ctx context.Context, own OpenOptions) (Branch, error) {
			o.Marked = own.Marked
			return src.open(ctx, o)
		})
		return e.err
	}})
}
