// Package lockwatch explains errors of statements at PostgreSQL: which session holds the lock that
// a statement waited for, and that a session was idle for too long.
package lockwatch

import (
	"context"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// sqlStateIdleTimeout means that the server ended a session that was idle in a transaction for too
// long. Over a Unix socket the client sees a write error instead.
const sqlStateIdleTimeout = "25P03"

// Lend calls f with an idle pool connection that is outside of any transaction.
type Lend func(ctx context.Context, f func(*pgconn.PgConn) error) error

// Watch monitors a branch's statements and collects diagnostics for their errors. Call Begin and
// End around each statement. The other methods may be called at any time.
type Watch struct {
	// Idle is how long the server lets the session be idle within the branch, or zero.
	Idle time.Duration
	// IsPooled means that the connection goes through a pooler.
	IsPooled bool
	// Borrow, if not nil, calls its argument with exclusive use of the connection. It may skip the
	// call.
	Borrow func(func())
	// Tag marks the idle session with its transaction, visibly to other sessions.
	Tag func(context.Context, *pgconn.PgConn, txn.ID) error
	// CanQuery reports whether a query would leave the snapshot of the idle branch unchanged.
	CanQuery func() bool

	// The arguments of Start.
	resource string
	socket   net.Conn
	pid      uint32
	started  time.Time
	conn     *pgconn.PgConn
	lend     Lend
	ctx      context.Context
	// pollMu is held during a poll.
	pollMu sync.Mutex
	// connMu is held while a watch uses the connection of this branch.
	connMu sync.Mutex
	// reporters tracks the goroutines that report lock waits to the coordinator.
	reporters sync.WaitGroup

	mu struct {
		sync.Mutex
		// statementNo counts the statements. since is when the running statement began, or when the
		// session became idle. lastIdle is how long the session was idle before the latest
		// statement.
		statementNo uint64
		running     bool
		since       time.Time
		// ending: the current statement ends the branch. committing: it is a plain COMMIT.
		ending, committing bool
		// withdraw cancels the lock wait report to the coordinator.
		withdraw context.CancelFunc
		lastIdle time.Duration
		// holder is the blocker of the latest statement.
		holder holder
		// peerWait describes a lock wait elsewhere in the transaction: another branch waits for
		// this session, or a called process waits for any session.
		peerWait holder
		// longWait describes a statement that has waited long for a lock.
		longWait string
		// failed is set by the first statement error, and advice explains that error.
		failed bool
		advice holder

		// tagged is true once the session was given the tag of its transaction.
		tagged bool

		// timer is nil before Start and after Stop. polledAt is the time of the last poll, and
		// cancelAcquire cancels that poll's wait for a connection.
		timer         *time.Timer
		polledAt      time.Time
		cancelAcquire context.CancelFunc
	}
}

// Begin is called before a statement is sent. If a branch ends in several steps, each step calls
// Begin, and the idle time is measured before the first step.
func (w *Watch) Begin() {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	if !w.mu.since.IsZero() && !w.mu.running {
		w.mu.lastIdle = now.Sub(w.mu.since)
	}
	w.mu.statementNo, w.mu.since, w.mu.running, w.mu.holder =
		w.mu.statementNo+1, now, true, holder{}
	w.mu.ending, w.mu.committing = false, false
}

// BeginEnd is like Begin, for a statement that ends the branch.
func (w *Watch) BeginEnd() {
	w.Begin()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.ending = true
}

// BeginCommit is like Begin, for a plain COMMIT, which must never be cancelled. PostgreSQL reports
// success for a COMMIT that is cancelled while it waits for a standby.
func (w *Watch) BeginCommit() {
	w.Begin()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.committing = true
}

// End is called when the statement has returned.
func (w *Watch) End() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.since, w.mu.running = time.Now(), false
	w.withdrawLocked()
}

// Note is called with the error of a statement, or nil. Only the first error counts: the others
// follow from it.
func (w *Watch) Note(err error) {
	if err == nil {
		return
	}
	code := pgbranch.SQLState(err)
	if isTimeoutCode(code) {
		w.awaitPoll()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.failed {
		return
	}
	w.mu.failed = true
	// Client and server measure different idle times because of network latency.
	idle := w.Idle > 0 &&
		(w.mu.lastIdle >= w.Idle || code == sqlStateIdleTimeout && w.mu.lastIdle > w.Idle/2)
	switch {
	case idle && w.mu.peerWait.isSameTx:
		w.mu.advice = w.mu.peerWait
	case idle:
		w.mu.advice.text = w.idleAdvice()
	case isTimeoutCode(code):
		w.mu.advice = w.mu.holder
	}
}

func (w *Watch) idleAdvice() string {
	return fmt.Sprintf("the database ends a session that is idle for longer than %v within a "+
		"transaction; client.Timeout raises that limit", w.Idle)
}

// isTimeoutCode reports whether a SQLSTATE can mean a timeout: an expired context (no code), a
// cancel request or statement timeout, or a lock timeout.
func isTimeoutCode(code string) bool { return code == "" || code == "57014" || code == "55P03" }

// Advise adds an explanation of the first error to a Review. Without an error it explains what
// called processes wait for.
func (w *Watch) Advise(r client.Review) client.Review {
	w.mu.Lock()
	defer w.mu.Unlock()
	h := w.mu.advice
	if !w.mu.failed {
		h = w.mu.peerWait
	}
	r.Advice, r.Entangled = h.text, h.isSameTx
	return r
}

// Explain adds advice to e: the cause of a failure, or a long lock wait of a successful branch.
func (w *Watch) Explain(e client.Ending) client.Ending {
	if e.Standing == txn.StandingPrepared || e.Standing == txn.StandingCommitted {
		w.mu.Lock()
		defer w.mu.Unlock()
		e.Advice = w.mu.longWait
		return e
	}
	w.Note(e.Err)
	if e.Reason == "" && e.Err != nil {
		e.Reason = e.Err.Error()
	}
	if e.Advice == "" {
		if e.Advice = w.Advise(client.Review{}).Advice; e.Advice != "" {
			e.Reason += ": " + e.Advice
		}
	}
	return e
}
