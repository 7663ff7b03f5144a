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
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
	"github.com/gavel-tx/gavel/txn"
)

// idleTimeout is the SQLSTATE of a session that the server ends because it was idle in its
// transaction for too long. Over a Unix socket it does not arrive: the next statement cannot be
// written.
const idleTimeout = "25P03"

// Lend calls f with a connection of a pool, idle outside of any transaction, or fails.
type Lend func(ctx context.Context, f func(*pgconn.PgConn) error) error

// Watch accompanies the statements of a branch, and knows what their errors do not say. Begin and
// End enclose a statement; the other methods may be called at any time.
type Watch struct {
	// Idle is how long the server lets the session be idle within the branch, or zero.
	Idle time.Duration
	// Borrow, if not nil, calls its argument while no other goroutine uses the connection, or not
	// at all.
	Borrow func(func())
	// Tag shows others to which transaction the idle session belongs.
	Tag func(context.Context, *pgconn.PgConn, txn.ID) error

	// The arguments of Start.
	resource string
	socket   net.Conn
	pid      uint32
	started  time.Time
	conn     *pgconn.PgConn
	lend     Lend
	ctx      context.Context
	// looking is held by a look.
	looking sync.Mutex
	// using is held while a watch uses the connection of this branch.
	using sync.Mutex
	// telling are the goroutines that tell the coordinator what the branch waits for.
	telling sync.WaitGroup

	mu struct {
		sync.Mutex
		// turn counts the statements. Running says that one is under way, since then; otherwise the
		// session is idle since then. Gap is how long it was idle before.
		turn    uint64
		running bool
		since   time.Time
		// ending says that the current statement ends the branch, and committing that it is a plain
		// COMMIT.
		ending, committing bool
		// withdraw ends the report to the coordinator of what the branch waits for.
		withdraw context.CancelFunc
		gap      time.Duration
		// holder has the lock for which the current statement waits, or the last one did.
		holder holder
		// held is what else in the transaction waits for this session's locks, or for those of
		// others while a called process is at work.
		held holder
		// waited describes a statement that has waited long for a lock.
		waited string
		// failed says that a statement has failed, and advice is what to say about the first one.
		failed bool
		advice holder

		// tagged says that the session was given the tag of its transaction.
		tagged bool

		// timer is nil before Start and after Stop. Looked is when the last look was, and giveUp
		// ends its wait for a connection.
		timer  *time.Timer
		looked time.Time
		giveUp context.CancelFunc
	}
}

// Begin is called before a statement, or the end of the branch, is sent. A branch may end in
// several steps, each with a Begin: the session was idle before the first.
func (w *Watch) Begin() {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	if !w.mu.since.IsZero() && !w.mu.running {
		w.mu.gap = now.Sub(w.mu.since)
	}
	w.mu.turn, w.mu.since, w.mu.running, w.mu.holder = w.mu.turn+1, now, true, holder{}
	w.mu.ending, w.mu.committing = false, false
}

// BeginEnd is Begin for what ends the branch.
func (w *Watch) BeginEnd() {
	w.Begin()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.ending = true
}

// BeginCommit is Begin for a plain COMMIT. That must never be cancelled: if it waits for a standby,
// PostgreSQL answers as if it had succeeded.
func (w *Watch) BeginCommit() {
	w.Begin()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.committing = true
}

// End is called when it was answered.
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
	if gaveUp(code) {
		w.settle()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.failed {
		return
	}
	w.mu.failed = true
	// The clocks of the two sides differ by the way between them.
	idle := w.Idle > 0 && (w.mu.gap >= w.Idle || code == idleTimeout && w.mu.gap > w.Idle/2)
	switch {
	case idle && w.mu.held.own:
		w.mu.advice = w.mu.held
	case idle:
		w.mu.advice.text = w.idleAdvice()
	case gaveUp(code):
		w.mu.advice = w.mu.holder
	}
}

func (w *Watch) idleAdvice() string {
	return fmt.Sprintf("the database ends a session that is idle for longer than %v within a "+
		"transaction; client.Timeout raises that limit", w.Idle)
}

// gaveUp reports whether a statement has ended because it took too long: by the end of a context,
// which has no code, a cancel request or timeout, or a lock timeout.
func gaveUp(code string) bool { return code == "" || code == "57014" || code == "55P03" }

// Advise adds an explanation of the first error to a Review. Without an error it explains what
// called processes wait for.
func (w *Watch) Advise(r client.Review) client.Review {
	w.mu.Lock()
	defer w.mu.Unlock()
	h := w.mu.advice
	if !w.mu.failed {
		h = w.mu.held
	}
	r.Advice, r.Entangled = h.text, h.own
	return r
}

// Explain adds the advice to the ending of a branch that is not as it was asked for.
func (w *Watch) Explain(e client.Ending) client.Ending {
	if e.Standing == txn.StandingPrepared || e.Standing == txn.StandingCommitted {
		w.mu.Lock()
		defer w.mu.Unlock()
		e.Advice = w.mu.waited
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
