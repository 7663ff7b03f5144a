package client

import (
	"context"
	"errors"
	"fmt"

	"github.com/gavel-tx/gavel/txn"
)

// GlobalIsolation isolates a transaction across its databases, whereas [Isolation] applies to each
// database separately. Use it if a lock or a value at one database guards data at another.
//
//	GlobalIsolation(ReadCommitted)
//
// Once a statement has seen another transaction's changes, or acquired a lock that it released,
// later statements see that transaction's changes at all databases. To ensure this, a statement
// waits for the coordinator if another database was used since the branch's last statement.
// Branches that only read are prepared too, so their locks survive a crash. Give the option to all
// transactions that take the same locks, and to the Client of each called process. A transaction at
// one database pays nothing.
//
//	GlobalIsolation(RepeatableRead, bankA, bankB)
//
// Stable snapshots: the function sees the named databases as [Client.ReadTx] does at this level,
// or at [Strict], and can write there. Of two transactions that change the same row, one rolls
// back. Write skew remains possible, and a lock that the function takes guards nothing, because the
// snapshots are older. The transaction can use no other database, and cannot be propagated to other
// processes. Only PostgreSQL has such snapshots.
//
//	GlobalIsolation(Serializable, bankA, bankB)
//
// The committed transactions of this level have a serial order, and the function sees consistent
// snapshots. With [ReadOnly], it never fails with a conflict. All writers of the tables must use
// the level. The databases must be PostgreSQL primaries that `gavel init` has set up. Other
// databases, groups and calls to other processes are rejected, and [Delegate] has no effect.
//
//	GlobalIsolation(Serializable)
//
// Prefer the form with names. Without names, each database takes its snapshot at its first use. An
// attempt that will roll back can then see half of another transaction, and readers can fail with
// conflicts. Reads without a predicate lock, as by ON CONFLICT DO NOTHING, are not ordered. If the
// function fails after it has read outdated data, InTx returns a conflict instead of its error.
//
// A conflict, or a database that applies no commits for 5 s, fails the transaction with SQLSTATE
// 40001; see [Retry]. The option also sets the level of every branch, so [Isolation] must not name
// a different level. Defaults to the empty level: no isolation across databases.
func GlobalIsolation(level Level, databases ...ReadOption) Option {
	return func(s *settings) { s.global = globalIsolation{level, databases} }
}

// globalIsolation holds the arguments of [GlobalIsolation].
type globalIsolation struct {
	level     Level
	databases []ReadOption
}

func (g globalIsolation) hasBarriers() bool { return g.level == ReadCommitted }

func (g globalIsolation) hasSnapshots() bool {
	return g.level == RepeatableRead || g.level == Strict ||
		g.isSerializable() && len(g.databases) > 0
}

func (g globalIsolation) isSerializable() bool { return g.level == Serializable }

// readsPrefix reports whether the transaction only reads a prefix of the serial order.
func (s settings) readsPrefix() bool {
	return s.global.isSerializable() && s.global.hasSnapshots() && s.readOnly
}

// isValidated reports whether the branches need marks or watchers.
func (s settings) isValidated() bool { return s.global.isSerializable() && !s.readsPrefix() }

// branchLevel is the isolation level at each database.
func (s settings) branchLevel() Level {
	switch {
	case s.global.hasBarriers():
		return ReadCommitted
	case s.global.isSerializable():
		return Serializable
	case s.global.hasSnapshots():
		return RepeatableRead
	}
	return s.level
}

func (s settings) validateGlobalIsolation() error {
	switch g := s.global; {
	case g.level != "" && !g.hasBarriers() && !g.hasSnapshots() && !g.isSerializable():
		return fmt.Errorf("%w: GlobalIsolation must be one of %q, %q, %q and %q (got %q)",
			ErrOption, ReadCommitted, RepeatableRead, Strict, Serializable, g.level)
	case s.level != "" && s.level != s.branchLevel():
		return fmt.Errorf("%w: GlobalIsolation(%q) runs each branch at %q, and Isolation is %q; "+
			`remove one of them, or turn it off by Isolation("") or GlobalIsolation("")`, ErrOption,
			g.level, s.branchLevel(), s.level)
	case g.hasSnapshots():
		_, err := g.sources()
		return err
	case len(g.databases) > 0:
		return fmt.Errorf("%w: GlobalIsolation takes databases only with %q, %q and %q", ErrOption,
			RepeatableRead, Strict, Serializable)
	}
	return nil
}

// sources returns the databases of a transaction with snapshots.
func (g globalIsolation) sources() ([]readSource, error) {
	var p ReadPlan
	for _, db := range g.databases {
		if db == nil {
			return nil, fmt.Errorf("%w: a database of GlobalIsolation must not be nil", ErrOption)
		}
		db.AddToRead(&p)
	}
	if p.level != "" || len(p.options) > 0 {
		return nil, fmt.Errorf("%w: GlobalIsolation takes only databases after its level",
			ErrOption)
	}
	return p.sources, validateSources("GlobalIsolation with snapshots", p.sources)
}

// openSnapshots opens all branches of a transaction with snapshots, and registers them.
func (t *transaction) openSnapshots(ctx context.Context) error {
	sources, err := t.settings.global.sources()
	if err != nil {
		return err
	}
	if err := t.openSnapshotBranches(ctx, sources); err != nil {
		return markRetryable(explainWait(ctx, "the snapshots of GlobalIsolation", err))
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.mu.registered:
		t.registrar.enlist(listResources(sources)...)
	case len(sources) > 1:
		t.registerResources()
	}
	return nil
}

func (t *transaction) openSnapshotBranches(ctx context.Context, sources []readSource) error {
	if t.settings.readsPrefix() {
		return t.importPrefix(ctx, sources)
	}
	if isImported, err := t.tryImport(ctx, sources); isImported || err != nil {
		return err
	}
	s := newSnapshotSet(ctx, t, t.settings.global.level, sources)
	for _, src := range sources {
		s.add(src, ReadOptions{OpenOptions: t.openOptions()})
	}
	return s.openConsistent(ctx)
}

// explainWait wraps the error of a wait. If ctx has ended, it replaces txn.ErrUnknown with the
// context's cause, because "outcome unknown" would seem to describe the transaction.
func explainWait(ctx context.Context, what string, err error) error {
	if ctx.Err() != nil && errors.Is(err, txn.ErrUnknown) {
		err = context.Cause(ctx)
	}
	return fmt.Errorf("client: wait for %s: %w", what, err)
}

// isolationError is a transient failure to provide the global isolation level.
type isolationError struct{ error }

func (e isolationError) Unwrap() error { return e.error }

// SQLState makes the transaction retryable.
func (isolationError) SQLState() string { return txn.SerializationFailure }

// markRetryable adds SQLSTATE 40001 to a transient error.
func markRetryable(err error) error {
	reason := txn.ReasonOf(err)
	if reason == txn.ReasonNotReady || reason == txn.ReasonOverloaded ||
		reason == txn.ReasonReadExpired || isSnapshotConflict(err) {
		return isolationError{err}
	}
	return err
}
