// Package branches is the part of a client.Branch that is the same for every SQL database and
// driver: which goroutine may use the connection, whether the branch can still commit, and how it
// ends. A [Session] is the database-specific part.
package branches

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// Branch is a transaction's branch at one database. A connection serves one goroutine at a time,
// and drivers do not check that. So every use goes through Enter and Leave:
//
//	idle ── Enter ──▶ in use ── Leave ──▶ idle
//	                    │ ▲
//	              Pause │ │ Resume          rows and batch results: open, between two calls of
//	                    ▼ │                 the application
//	                   open
//
// The transaction can end at any moment. From then on, only the methods of client.Branch may use
// the connection. A goroutine that is running a statement keeps the connection until Leave.
type Branch struct {
	Session Session
	// Owner must own the branch once it is prepared. It is set before Prepare.
	Owner txn.Owner
	// Barrier is awaited before each statement. It may be nil.
	Barrier *client.Barrier

	// registered is the resource's identity at the coordinator, or zero. It is set before Prepare.
	registered        txn.Identity
	isAtWrongDatabase bool
	// watcher, protect and checkReads are the arguments of SetWatcher.
	watcher             Watcher
	protect, checkReads func(context.Context) error

	mu struct {
		sync.Mutex
		inUse, open bool
		// released is closed when inUse ends, if a goroutine waits for that.
		released chan struct{}
		// closed: the application can no longer use the branch. orphaned: a statement was running
		// when the branch was closed. hasUnreadRows: rows were open at that moment. panicked: a
		// panic interrupted a statement.
		closed, orphaned, hasUnreadRows, panicked bool
		// depth counts the open savepoints. requiredSavepoints counts the savepoints that the
		// application must end before the branch can commit.
		depth, requiredSavepoints int
		// statements counts the finished statements. unwatched is set by MarkUnwatched.
		statements uint64
		unwatched  Unwatched
		// wrote: a statement that may have written was sent.
		wrote bool
		// failure is a client-side error that forces a rollback. The server is unaware of it.
		failure *failure
		// lastErr is the last statement error. SQLSTATE 25P02 does not replace an earlier error.
		lastErr error
		// hasContinued: the application has sent a statement after lastErr, other than the end of a
		// savepoint.
		hasContinued bool
		// wasRefused: gavel has not run a statement. mayHaveDropped: a statement may have failed
		// because its context had ended. See refusal.go.
		wasRefused, mayHaveDropped bool
	}
}

// failure records a client-side statement error and the savepoint depth at which it occurred. A
// rollback to an earlier savepoint clears it, like a server error.
type failure struct {
	err   error
	depth int
	// outsideTx: the session has left its transaction, so a statement would autocommit.
	outsideTx bool
}

// permanentDepth is the depth of a failure that no savepoint undoes.
const permanentDepth = -1

// sqlStateInFailedTx is the SQLSTATE of a statement in a transaction that had failed before.
const sqlStateInFailedTx = "25P02"

// Enter acquires the connection for a statement. controls returns the first word of a transaction
// control statement, or "". A rejected statement is not sent and counts as failed. Otherwise a
// function could commit half of its work because the other half found the connection busy.
func (b *Branch) Enter(controls func(sql string) string, texts ...string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	err := b.enterLocked(controls, texts)
	if err != nil {
		b.markRefusedLocked(texts)
	}
	return err
}

func (b *Branch) enterLocked(controls func(sql string) string, texts []string) error {
	switch f := b.mu.failure; {
	case b.mu.closed:
		return client.ErrFinished
	case f != nil && f.outsideTx:
		return f.err
	case b.mu.panicked:
		return errPanic
	case b.mu.inUse || b.mu.open || b.Session.State().Busy:
		b.failLocked(ErrBusy)
		return ErrBusy
	}
	for _, sql := range texts {
		if word := controls(sql); word != "" {
			err := fmt.Errorf("%w: %s was not sent", ErrControl, word)
			b.failLocked(err)
			return err
		}
		if b.mu.lastErr != nil && !endsSavepoint(sql) {
			b.mu.hasContinued = true
		}
	}
	b.mu.inUse = true
	return nil
}

func endsSavepoint(sql string) bool {
	first, _ := pgbranch.FirstWord(sql)
	return first == "ROLLBACK" || first == "RELEASE"
}

// Resume takes the connection for a call on open rows or batch results.
func (b *Branch) Resume() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.mu.closed:
		return client.ErrFinished
	case b.mu.inUse:
		b.failLocked(ErrBusy)
		return ErrBusy
	}
	b.mu.inUse = true
	return nil
}

// Use runs f, which works with the connection that Enter or Resume took. If application code panics
// within f, such as a Scan or a COPY source, the connection is not used again.
func (b *Branch) Use(f func()) {
	returned := false
	defer func() {
		if !returned {
			b.mu.Lock()
			b.mu.panicked = true
			b.mu.Unlock()
			b.Leave()
		}
	}()
	f()
	returned = true
}

// RunIfIdle runs f with the connection, unless the connection is in use or the branch can only roll
// back. It never waits for the connection. A concurrent statement waits until f has returned.
func (b *Branch) RunIfIdle(f func()) {
	if !b.mu.TryLock() {
		return
	}
	defer b.mu.Unlock()
	if b.mu.closed || b.mu.inUse || b.mu.open || b.mu.panicked || b.mu.failure != nil {
		return
	}
	if s := b.Session.State(); !s.Closed && !s.Busy && s.Transaction == Running {
		f()
	}
}

// WatchUse returns a channel that the next Leave or Pause closes, or nil if Enter would not find
// the connection in use or open. isRunning is false between two calls on open rows.
func (b *Branch) WatchUse() (released <-chan struct{}, isRunning bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.mu.closed || !b.mu.inUse && !b.mu.open {
		return nil, false
	}
	if b.mu.released == nil {
		b.mu.released = make(chan struct{})
	}
	return b.mu.released, b.mu.inUse
}

// Leave releases the connection after a statement.
func (b *Branch) Leave() { b.releaseConn(false) }

// Pause releases the connection while rows or batch results stay open.
func (b *Branch) Pause() { b.releaseConn(true) }

func (b *Branch) releaseConn(open bool) {
	b.mu.Lock()
	b.mu.inUse, b.mu.open = false, open
	orphaned := b.mu.orphaned
	if b.mu.released != nil {
		close(b.mu.released)
		b.mu.released = nil
	}
	b.mu.Unlock()
	if orphaned {
		b.Session.Release(false)
	}
}

// RecordStatement records the result of a statement. The caller holds the connection.
func (b *Branch) RecordStatement(err error, wrote bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.statements++
	if b.mu.unwatched == UntilNextStatement {
		b.mu.unwatched = 0
	}
	fromServer := b.Session.Note(err)
	b.mu.wrote = b.mu.wrote || wrote
	b.mu.mayHaveDropped = b.mu.mayHaveDropped || err != nil && !fromServer
	if err != nil && (b.mu.lastErr == nil || sqlState(err) != sqlStateInFailedTx) {
		b.mu.lastErr = err
	}
	b.mu.hasContinued = b.mu.hasContinued && err == nil
	switch s := b.Session.State(); {
	case s.Closed, b.mu.failure != nil && b.mu.failure.outsideTx:
	case s.Transaction == Ended && !s.Busy:
		// Busy is excluded because the transaction status is stale in the middle of a batch.
		b.mu.failure = &failure{err: ErrEnded, depth: permanentDepth, outsideTx: true}
	case s.JudgesErrors:
	case err != nil && s.Transaction != Failed && (s.Transaction != Ended || !fromServer):
		// The statement did not reach the server, whose transaction has therefore not failed.
		b.failLocked(err)
	}
}

// sqlState is the code that a database gave, or "".
func sqlState(err error) string {
	type coded interface {
		error
		SQLState() string
	}
	if e, ok := errors.AsType[coded](err); ok {
		return e.SQLState()
	}
	return ""
}

// failLocked records the first failure. The caller holds the lock.
func (b *Branch) failLocked(err error) {
	if b.mu.failure == nil {
		b.mu.failure = &failure{err: err, depth: b.mu.depth}
	}
}

// Fail records a statement that failed before it was sent.
func (b *Branch) Fail(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.failLocked(err)
}

// Abandon fails the branch in a way that no savepoint undoes. If outside is true, the session has
// left its transaction and nothing more may be sent, regardless of later failures.
func (b *Branch) Abandon(err error, outside bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	known := b.mu.failure != nil && b.mu.failure.outsideTx
	if outside || !b.mu.closed && !known {
		b.mu.failure = &failure{err: err, depth: permanentDepth, outsideTx: outside}
	}
}

// PushSavepoint records a new savepoint and returns its depth.
func (b *Branch) PushSavepoint() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.depth++
	return b.mu.depth
}

// PopSavepoint records the end of the savepoint at level. A rollback (undone) clears a failure
// inside the savepoint. A release moves the failure to the enclosing level.
func (b *Branch) PopSavepoint(level int, undone bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.depth = min(b.mu.depth, level-1)
	switch f := b.mu.failure; {
	case f == nil || f.depth < level:
	case undone:
		b.mu.failure = nil
	default:
		f.depth = level - 1
	}
}

// AddRequiredSavepoints adds n to the number of savepoints that the application must end before the
// branch can commit.
func (b *Branch) AddRequiredSavepoints(n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.requiredSavepoints += n
}

// MarkWritten records that the branch may have written.
func (b *Branch) MarkWritten() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.wrote = true
}

// HasWritten reports whether the branch may have written.
func (b *Branch) HasWritten() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mu.wrote
}

// close takes the connection away from the application, and returns an error if the branch can only
// roll back. If a statement is running, close cuts the socket so that the statement returns soon.
// The statement's goroutine then releases the connection.
func (b *Branch) close() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	first := !b.mu.closed
	b.mu.closed = true
	switch {
	case b.mu.inUse && first:
		b.mu.orphaned = true
		b.Session.Cut()
		return errStillRunning
	case b.mu.orphaned:
		return errStillRunning
	case b.mu.panicked:
		return errPanic
	case b.mu.hasUnreadRows:
		return errOpenRows
	}
	switch s := b.Session.State(); {
	case s.Closed:
		return ErrSession
	case s.Busy, b.mu.open:
		b.mu.hasUnreadRows = true
		return errOpenRows
	case b.mu.failure != nil:
		return b.mu.failure.err
	case s.Transaction != Running && s.Transaction != Unsent:
		return ErrSwallowed
	case b.mu.requiredSavepoints > 0:
		return errOpenTx
	}
	return nil
}

// Review implements client.Branch.
func (b *Branch) Review(ctx context.Context) client.Review {
	if err := b.close(); err != nil {
		return b.failedReview(err)
	}
	if b.HasWatcher() {
		return b.reviewWatched(ctx)
	}
	reader, err := b.Session.Reader(ctx, b.HasWritten())
	switch {
	case err != nil:
		return client.Review{
			Finding: client.FoundFailed, SQLState: b.explainError(err).SQLState, Err: err,
			Reason: "the session was lost while it was asked whether it wrote",
		}
	case reader:
		return client.Review{Finding: client.FoundReader, EndsLast: true}
	}
	return client.Review{Finding: client.FoundWriter}
}

// Failure implements client.FailingBranch.
func (b *Branch) Failure() client.Review {
	r := client.Review{Finding: client.FoundWriter}
	// An open savepoint is a consequence of the function's failure, not its cause.
	if err := b.close(); err != nil && err != errOpenTx {
		r = b.failedReview(err)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	r.Err = errors.Join(b.mu.lastErr, r.Err)
	if !b.mu.hasContinued {
		r.SQLState = cmp.Or(r.SQLState, sqlState(b.mu.lastErr))
	}
	return b.Session.Advise(r)
}

// failedReview is the Review of a branch that can only roll back because of err.
func (b *Branch) failedReview(err error) client.Review {
	b.mu.Lock()
	defer b.mu.Unlock()
	e := b.Session.Explain(err)
	return b.Session.Advise(client.Review{
		Finding: client.FoundFailed, Reason: e.Reason, SQLState: e.SQLState, Err: e.Err,
	})
}

func (b *Branch) explainError(err error) client.Ending {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.Session.Explain(err)
}

// Own implements client.OwnedBranch.
func (b *Branch) Own(o txn.Owner) { b.Owner = o }

// SetRegistered sets the identity of the only database at which the branch may be prepared.
func (b *Branch) SetRegistered(id txn.Identity) { b.registered = id }

// IsAtWrongDatabase reports whether the registered identity made [Branch.PrepareAtRegistered] fail.
func (b *Branch) IsAtWrongDatabase() bool { return b.isAtWrongDatabase }

// PrepareAtRegistered calls prepare with the identity that the database must have, or zero if any
// is allowed. configured is the application's option Expect. At another database, prepare must fail
// with errIdentity.
func (b *Branch) PrepareAtRegistered(
	ctx context.Context, configured txn.Identity, errIdentity error,
	prepare func(expect txn.Identity) client.Ending,
) client.Ending {
	expect := cmp.Or(b.registered, configured)
	if !configured.IsZero() && configured != expect {
		b.Finish(ctx, false)
		return client.Ending{Standing: txn.StandingRolledBack, Err: fmt.Errorf("%w: the "+
			"application expects %s, and %s is registered; correct the address or the option "+
			"Expect", errIdentity, configured, expect)}
	}
	e := prepare(expect)
	b.isAtWrongDatabase = configured.IsZero() && errors.Is(e.Err, errIdentity)
	return e
}

// End calls end to finish the branch, or rolls back if the branch cannot commit. It releases the
// connection afterwards.
func (b *Branch) End(ctx context.Context, end func() client.Ending) client.Ending {
	if err := b.close(); err != nil {
		b.rollBack(ctx)
		return b.explainError(err)
	}
	e := end()
	b.ReleaseSession(true)
	return e
}

// Finish implements client.Branch.
func (b *Branch) Finish(ctx context.Context, commit bool) client.Ending {
	defer b.LeaveWatcher()
	if commit {
		e := b.End(ctx, func() client.Ending { return b.Session.Commit(ctx, b.HasWritten()) })
		if e.Standing == txn.StandingUnknown {
			e = b.Session.Ask(ctx, e)
		}
		return e
	}
	err := b.close()
	b.rollBack(ctx)
	if err != nil {
		return b.explainError(err)
	}
	return client.Ending{Standing: txn.StandingRolledBack}
}

// rollBack rolls the branch back and releases the connection. If a statement is still running, its
// goroutine releases the connection in Leave.
func (b *Branch) rollBack(ctx context.Context) {
	b.mu.Lock()
	orphaned, usable := b.mu.orphaned, !b.mu.hasUnreadRows && !b.mu.panicked
	b.mu.Unlock()
	if orphaned {
		return
	}
	if usable {
		b.Session.RollBack(ctx)
	}
	b.ReleaseSession(usable)
}
