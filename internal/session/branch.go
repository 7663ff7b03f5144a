package session

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"time"

	"github.com/gavel-tx/gavel/participant"
	"github.com/gavel-tx/gavel/txn"
)

// state is the lifecycle state of a branch; see the diagram in the package comment.
type state uint8

const (
	stateOpening state = iota
	stateOpen
	stateRunning
	statePreparing
	stateEnding
	stateEnded
)

func (s state) String() string {
	return [...]string{"opening", "open", "running", "preparing", "ending", "ended"}[s]
}

// branch is a branch with a database session. In the states opening, running, preparing and ending,
// conn belongs to the operation that entered the state.
type branch struct {
	keeper *Keeper
	name   txn.Name
	// epoch is the log's newest known epoch when the branch began, or 0 if none was known.
	epoch txn.Epoch
	conn  Conn
	// ctx is cancelled when the branch may no longer run statements.
	ctx    context.Context
	cancel context.CancelCauseFunc
	// done is closed when the branch has ended and its vote is final.
	done chan struct{}

	mu struct {
		sync.Mutex
		state state
		// finished is set when the client has no more statements.
		finished bool
		// vote is set once the branch can only be rolled back, or has ended.
		vote      *participant.Vote
		idleTimer *time.Timer
		lifeTimer *time.Timer
	}
}

var (
	errEnded = errors.New("session: the branch has ended")
	errPanic = errors.New("a panic in the participant interrupted the branch; the participant's " +
		"server log has the details")
)

// isStale reports whether the branch began before epoch now. An unknown epoch counts as epoch 1.
func (b *branch) isStale(now txn.Epoch) bool { return max(b.epoch, 1) < now }

// markOpen completes Attach. It fails if the branch was aborted while it was connecting.
func (b *branch) markOpen() error {
	if !b.releaseConn(nil) {
		return b.rejectionError()
	}
	return nil
}

// Identity implements Branch.
func (b *branch) Identity() txn.Identity { return b.conn.Identity() }

// Execute implements Branch.
func (b *branch) Execute(ctx context.Context, s Statement, sink Sink) (Result, error) {
	if err := s.Validate(); err != nil {
		b.abort(participant.Vote{Vote: txn.VoteNo,
			Reason: "a statement was refused: " + err.Error()})
		return Result{}, err
	}
	if !b.acquireConn() {
		return Result{}, b.rejectionError()
	}
	defer b.releaseOnPanic()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(b.ctx, func() { cancel(context.Cause(b.ctx)) })()
	r, err := b.conn.Run(ctx, s, cancellableSink(ctx, sink))
	if err == nil {
		err = checkRowCount(s, r)
	}
	if !b.releaseConn(err) && err == nil {
		err = b.rejectionError()
	}
	return r, err
}

// cancellableSink wraps sink to return when ctx is cancelled, even if sink is blocked. Otherwise a
// client that stops reading could prevent a rollback. After cancellation sink is not called again,
// and it keeps ownership of the rows that it has received.
func cancellableSink(ctx context.Context, sink Sink) Sink {
	if sink == nil {
		return nil
	}
	type result struct {
		err      error
		panicked any
	}
	return func(columns []string, rows [][]any) error {
		if ctx.Err() != nil {
			return cancelledError(ctx)
		}
		done := make(chan result, 1)
		go func() {
			t := result{err: errPanic}
			defer func() {
				if p := recover(); p != nil {
					t.panicked = fmt.Sprintf("%v\n%s", p, debug.Stack())
				}
				done <- t
			}()
			t.err = sink(columns, rows)
		}()
		select {
		case t := <-done:
			if t.panicked != nil {
				panic(t.panicked) // on the statement's goroutine, where it can be recovered
			}
			return t.err
		case <-ctx.Done():
			return cancelledError(ctx)
		}
	}
}

func cancelledError(ctx context.Context) error {
	cause := context.Cause(ctx)
	return &Error{Err: cause, Reason: fmt.Sprintf("was cancelled: %v", cause)}
}

// acquireConn reserves the connection for a statement, and reports whether it succeeded.
func (b *branch) acquireConn() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.mu.state != stateOpen || b.mu.finished {
		return false
	}
	b.mu.idleTimer.Stop()
	b.mu.state = stateRunning
	return true
}

// releaseConn releases the connection after Attach or a statement, and reports whether the branch
// is still open. If err is not nil or the branch was aborted meanwhile, it starts the rollback.
func (b *branch) releaseConn(err error) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err != nil && b.mu.vote == nil {
		v := failedVote(err)
		b.mu.vote = &v
	}
	if b.mu.state != stateRunning && b.mu.state != stateOpening {
		return false // another goroutine owns the connection and will end the branch
	}
	if b.mu.vote != nil {
		b.startRollbackLocked()
		return false
	}
	b.mu.state = stateOpen
	b.mu.idleTimer.Reset(b.keeper.cfg.Idle)
	return true
}

// releaseOnPanic must be deferred by the owner of the connection. On a panic it fails the branch
// and panics again.
func (b *branch) releaseOnPanic() {
	if p := recover(); p != nil {
		b.releaseConn(errPanic)
		panic(p)
	}
}

// failedVote returns the No vote for a failed statement.
func failedVote(err error) participant.Vote {
	v := participant.Vote{Vote: txn.VoteNo, Reason: err.Error()}
	if e, ok := errors.AsType[*Error](err); ok {
		v.SQLState = e.SQLState
	}
	return v
}

// startRollbackLocked rolls the branch back in a new goroutine. The caller holds b.mu and owns the
// connection.
func (b *branch) startRollbackLocked() {
	b.mu.state = stateEnding
	b.cancel(errEnded)
	go func() {
		if b.conn != nil {
			ctx, cancel := context.WithTimeout(context.Background(), b.keeper.cfg.PrepareLimit)
			b.conn.Rollback(ctx)
			cancel()
		}
		b.mu.Lock()
		v := *b.mu.vote
		b.mu.Unlock()
		b.markEnded(v)
	}()
}

// abort requests a rollback with vote v, unless the prepare has already started. An earlier vote
// takes precedence. abort does not block; use awaitEnd to wait for the rollback.
func (b *branch) abort(v participant.Vote) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch b.mu.state {
	case statePreparing, stateEnding, stateEnded:
		return
	}
	if b.mu.vote == nil {
		b.mu.vote = &v
		b.cancel(errors.New(v.Reason))
	}
	if b.mu.state == stateOpen {
		b.startRollbackLocked()
	}
}

// startPrepare requests the branch's vote, which is final when done is closed. It is idempotent.
func (b *branch) startPrepare() {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.mu.state == stateOpen:
		b.mu.state = statePreparing
		b.mu.idleTimer.Stop()
		b.mu.lifeTimer.Stop()
		go b.runPrepare()
	case b.mu.vote == nil && (b.mu.state == stateRunning || b.mu.state == stateOpening):
		b.mu.vote = &participant.Vote{Vote: txn.VoteNo, Reason: "a statement of the branch was " +
			"still running and was cancelled; wait for the answer to every statement before the " +
			"commit"}
		b.cancel(errors.New(b.mu.vote.Reason))
	}
}

// runPrepare prepares the branch at the database. It uses PrepareLimit instead of a caller's
// context, because a cancelled PREPARE has an unknown outcome.
func (b *branch) runPrepare() {
	ctx, cancel := context.WithTimeout(context.Background(), b.keeper.cfg.PrepareLimit)
	defer cancel()
	b.markEnded(b.conn.Prepare(ctx))
}

// markEnded records the final vote and wakes all waiters.
func (b *branch) markEnded(v participant.Vote) {
	b.mu.Lock()
	b.mu.state, b.mu.vote = stateEnded, &v
	b.mu.idleTimer.Stop()
	b.mu.lifeTimer.Stop()
	b.mu.Unlock()
	b.cancel(errEnded)
	b.keeper.replaceWithVote(b, v)
	close(b.done)
	b.keeper.wg.Done()
}

// onIdleTimeout aborts the branch if it is still idle.
func (b *branch) onIdleTimeout() {
	b.mu.Lock()
	idle := b.mu.state == stateOpen
	b.mu.Unlock()
	if idle {
		b.abort(b.timeoutVote("was idle for", b.keeper.cfg.Idle))
	}
}

// timeoutVote returns the No vote of a branch that exceeded a time limit.
func (b *branch) timeoutVote(what string, limit time.Duration) participant.Vote {
	return participant.Vote{Vote: txn.VoteNo, Reason: fmt.Sprintf("the session %s %s, which is "+
		"the limit; commit earlier, or use smaller transactions", what, limit)}
}

// finalVote returns the branch's vote, or the zero Vote if it has none yet.
func (b *branch) finalVote() participant.Vote {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.mu.vote == nil {
		return participant.Vote{}
	}
	return *b.mu.vote
}

// isActive reports whether the branch can still be prepared.
func (b *branch) isActive() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mu.state < statePreparing && b.mu.vote == nil
}

func (b *branch) awaitEnd(ctx context.Context) error {
	select {
	case <-b.done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("session: wait for the end of %s: %w: %w", b.name, txn.ErrUnknown,
			context.Cause(ctx))
	}
}

// rejectionError explains why the branch cannot run a statement.
func (b *branch) rejectionError() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch v := b.mu.vote; {
	case v != nil && v.Vote == txn.VoteNo:
		return &Error{Reason: "was not run: the branch was rolled back, because " + v.Reason,
			SQLState: v.SQLState}
	case b.mu.state == stateRunning:
		return &Error{Reason: "was not run: another statement of the branch is running"}
	}
	return closedError()
}

// closedError returns the error for a statement in a branch that has committed or may still commit.
func closedError() error {
	return &txn.Refusal{Reason: txn.ReasonClosed, Field: "statement",
		Message: "the statement was not run: the branch is being committed or has ended",
		Effect:  "the outcome is not known here; call GetTransaction at the coordinator"}
}

// Finish implements Branch.
func (b *branch) Finish() error {
	b.mu.Lock()
	b.mu.finished = b.mu.vote == nil || b.mu.vote.Vote != txn.VoteNo
	finished := b.mu.finished
	b.mu.Unlock()
	if !finished {
		return b.rejectionError()
	}
	return nil
}

// Close implements Branch.
func (b *branch) Close() {
	b.mu.Lock()
	keep := b.mu.finished
	b.mu.Unlock()
	if !keep {
		b.abort(participant.Vote{Vote: txn.VoteNo, Reason: "the client disconnected before it " +
			"ended its statements"})
	}
}

// Done implements Branch.
func (b *branch) Done() <-chan struct{} { return b.done }
