// Package branches is the part of a client.Branch that is the same for every SQL database and
// driver: which goroutine may use the connection, whether the branch can still commit, and how it
// ends. A [Session] is the database's side.
package branches

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/txn"
)

// Branch is one transaction's part at one database. A connection serves one goroutine at a time,
// and drivers do not check that. So every use goes through Enter and Leave:
//
//	idle ── Enter ──▶ inside ── Leave ──▶ idle
//	                    │ ▲
//	              Pause │ │ Resume          rows and batch results: open, between two calls of
//	                    ▼ │                 the application
//	                   open
//
// The end of the transaction takes the connection away from the application, at any moment. It
// belongs to the methods of client.Branch from then on. If a statement is inside, it belongs to
// that goroutine until it leaves.
type Branch struct {
	Session Session
	// Owner must own the branch once it is prepared. It is set before Prepare.
	Owner txn.Owner
	// Barrier is awaited before each statement. It may be nil.
	Barrier *client.Barrier

	mu struct {
		sync.Mutex
		inside, open bool
		// closed: the application can no longer use the branch. orphaned: a statement was inside at
		// that moment. unread: rows were open. broken: a panic interrupted a statement.
		closed, orphaned, unread, broken bool
		// depth counts the savepoints that are open, and held those that the application must end
		// before the branch can commit.
		depth, held int
		// statements counts those that have ended. unwatched says which may run unseen.
		statements uint64
		unwatched  Unwatched
		// wrote: a statement that may have written was sent.
		wrote bool
		// failure is why the branch can only roll back although the server does not know it.
		failure *failure
		// erred is the last error that a statement returned, without complaints about earlier ones.
		erred error
	}
}

// failure is a statement that failed on this side of the wire, at a depth of savepoints. A rollback
// to an earlier savepoint undoes it, as it would undo an error of the server.
type failure struct {
	err   error
	depth int
	// outside: the session is outside of any transaction, where a statement would commit
	// immediately.
	outside bool
}

// always is the depth of a failure that no savepoint undoes.
const always = -1

// failedTransaction is the SQLSTATE of a statement in a transaction that had failed before.
const failedTransaction = "25P02"

// Enter takes the connection for a statement. Controls returns the first word of SQL that would
// begin or end a transaction. A statement that is refused here was not sent, and counts as one that
// failed: half of the work of a function must not commit because the other half met a busy
// connection.
func (b *Branch) Enter(controls func(sql string) string, texts ...string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch f := b.mu.failure; {
	case b.mu.closed:
		return client.ErrFinished
	case f != nil && f.outside:
		return f.err
	case b.mu.broken:
		return errPanic
	case b.mu.inside || b.mu.open || b.Session.State().Busy:
		b.fail(ErrBusy)
		return ErrBusy
	}
	for _, sql := range texts {
		if word := controls(sql); word != "" {
			err := fmt.Errorf("%w: %s was not sent", ErrControl, word)
			b.fail(err)
			return err
		}
	}
	b.mu.inside = true
	return nil
}

// Resume takes the connection for a call on open rows or batch results.
func (b *Branch) Resume() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.mu.closed:
		return client.ErrFinished
	case b.mu.inside:
		b.fail(ErrBusy)
		return ErrBusy
	}
	b.mu.inside = true
	return nil
}

// Use runs f, which works with the connection that Enter or Resume took. Code of the application
// may run within f, such as a Scan or the source of a copy, and panic: the connection is then no
// longer used.
func (b *Branch) Use(f func()) {
	returned := false
	defer func() {
		if !returned {
			b.mu.Lock()
			b.mu.broken = true
			b.mu.Unlock()
			b.Leave()
		}
	}()
	f()
	returned = true
}

// RunIfIdle runs f with the connection, unless that is in use or the branch can only roll back. A
// statement that comes meanwhile waits until f has returned. It does not wait itself.
func (b *Branch) RunIfIdle(f func()) {
	if !b.mu.TryLock() {
		return
	}
	defer b.mu.Unlock()
	if b.mu.closed || b.mu.inside || b.mu.open || b.mu.broken || b.mu.failure != nil {
		return
	}
	if s := b.Session.State(); !s.Closed && !s.Busy && s.Transaction == Running {
		f()
	}
}

// Leave gives the connection up after a statement.
func (b *Branch) Leave() { b.leave(false) }

// Pause gives the connection up while rows or batch results stay open.
func (b *Branch) Pause() { b.leave(true) }

func (b *Branch) leave(open bool) {
	b.mu.Lock()
	b.mu.inside, b.mu.open = false, open
	orphaned := b.mu.orphaned
	b.mu.Unlock()
	if orphaned {
		b.Session.Release(false)
	}
}

// RecordStatement remembers how a statement ended. The caller is inside.
func (b *Branch) RecordStatement(err error, wrote bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.statements++
	if b.mu.unwatched == UntilNextStatement {
		b.mu.unwatched = 0
	}
	known := b.Session.Note(err)
	b.mu.wrote = b.mu.wrote || wrote
	if err != nil && (b.mu.erred == nil || sqlState(err) != failedTransaction) {
		b.mu.erred = err
	}
	switch s := b.Session.State(); {
	case s.Closed, b.mu.failure != nil && b.mu.failure.outside:
	case s.Transaction == Ended && !s.Busy:
		// In the middle of a batch the status is that of before.
		b.mu.failure = &failure{err: ErrEnded, depth: always, outside: true}
	case err != nil && s.Transaction != Failed && (s.Transaction != Ended || !known):
		// The server's transaction knows of no error: the statement did not reach it.
		b.fail(err)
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

// fail notes the first failure. The caller holds the lock.
func (b *Branch) fail(err error) {
	if b.mu.failure == nil {
		b.mu.failure = &failure{err: err, depth: b.mu.depth}
	}
}

// Fail notes a statement that failed before it was sent.
func (b *Branch) Fail(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.fail(err)
}

// Abandon makes the branch roll back, whatever savepoints are rolled back to. Outside says that the
// session is outside of any transaction: nothing else may be sent, whatever else fails later.
func (b *Branch) Abandon(err error, outside bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	known := b.mu.failure != nil && b.mu.failure.outside
	if outside || !b.mu.closed && !known {
		b.mu.failure = &failure{err: err, depth: always, outside: outside}
	}
}

// PushSavepoint notes that one more savepoint was made, and returns its depth.
func (b *Branch) PushSavepoint() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.depth++
	return b.mu.depth
}

// PopSavepoint notes the end of the savepoint at level. Its rollback undoes the failures within it,
// and its release makes them part of what surrounds it.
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
	b.mu.held += n
}

// MarkWritten notes that the branch may have written.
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

// close takes the connection away from the application, and returns why the branch can only roll
// back. A goroutine that is still inside keeps the connection until its statement returns, which is
// soon, because the connection is cut.
func (b *Branch) close() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	first := !b.mu.closed
	b.mu.closed = true
	switch {
	case b.mu.inside && first:
		b.mu.orphaned = true
		b.Session.Cut()
		return errStraggler
	case b.mu.orphaned:
		return errStraggler
	case b.mu.broken:
		return errPanic
	case b.mu.unread:
		return errOpenRows
	}
	switch s := b.Session.State(); {
	case s.Closed:
		return ErrSession
	case s.Busy, b.mu.open:
		b.mu.unread = true
		return errOpenRows
	case b.mu.failure != nil:
		return b.mu.failure.err
	case s.Transaction != Running && s.Transaction != Unsent:
		return ErrSwallowed
	case b.mu.held > 0:
		return errHeld
	}
	return nil
}

// Review implements client.Branch.
func (b *Branch) Review(ctx context.Context) client.Review {
	if err := b.close(); err != nil {
		return b.failed(err)
	}
	reader, err := b.Session.Reader(ctx, b.HasWritten())
	switch {
	case err != nil:
		return client.Review{
			Finding: client.FoundFailed, SQLState: b.explain(err).SQLState, Err: err,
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
	// A savepoint that is still open follows from what ended the function.
	if err := b.close(); err != nil && err != errHeld {
		r = b.failed(err)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	r.Err = errors.Join(b.mu.erred, r.Err)
	return b.Session.Advise(r)
}

// failed is the Review of a branch that can only roll back because of err.
func (b *Branch) failed(err error) client.Review {
	b.mu.Lock()
	defer b.mu.Unlock()
	e := b.Session.Explain(err)
	return b.Session.Advise(client.Review{
		Finding: client.FoundFailed, Reason: e.Reason, SQLState: e.SQLState, Err: e.Err,
	})
}

func (b *Branch) explain(err error) client.Ending {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.Session.Explain(err)
}

// Own implements client.OwnedBranch.
func (b *Branch) Own(o txn.Owner) { b.Owner = o }

// End ends the branch by end, or rolls it back if it can only do that. End is called with the
// connection, which is given back afterwards.
func (b *Branch) End(ctx context.Context, end func() client.Ending) client.Ending {
	if err := b.close(); err != nil {
		b.rollBack(ctx)
		return b.explain(err)
	}
	e := end()
	b.Session.Release(true)
	return e
}

// Finish implements client.Branch.
func (b *Branch) Finish(ctx context.Context, commit bool) client.Ending {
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
		return b.explain(err)
	}
	return client.Ending{Standing: txn.StandingRolledBack}
}

// rollBack ends the branch without effect, and gives the connection back. If a goroutine is still
// inside, that does so when it leaves.
func (b *Branch) rollBack(ctx context.Context) {
	b.mu.Lock()
	orphaned, usable := b.mu.orphaned, !b.mu.unread && !b.mu.broken
	b.mu.Unlock()
	if orphaned {
		return
	}
	if usable {
		b.Session.RollBack(ctx)
	}
	b.Session.Release(usable)
}
