package lockwatch

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
)

// PostgreSQL shows a statement's blockers only while it waits, and the error does not name them. So
// each branch has a timer that polls for blockers on another pool connection:
//
//	a statement runs        after firstPollDelay, and whenever its age has doubled
//	a call is under way     after firstCallPollDelay, likewise, for the called process
//
// Short statements cause no polls, and a poll does not delay a running statement.
//
// Through a pooler, a poll would compete with the application for a backend. So the branch only
// reports its slow statement, and the coordinator looks for blockers on a direct connection. During
// a call, the branch is idle, and polls on its own connection.
const (
	firstPollDelay     = 200 * time.Millisecond
	firstCallPollDelay = time.Second
	pollTimeout        = time.Second / 2
)

// Start polls for sessions that block the branch, until Stop. ctx carries the transaction. conn is
// the branch's connection; the polls use lend instead. lend must not wait for a transaction to
// release a connection.
func (w *Watch) Start(ctx context.Context, resource string, conn *pgconn.PgConn, lend Lend) {
	w.resource, w.lend = resource, lend
	w.conn, w.socket, w.pid, w.started = conn, conn.Conn(), conn.PID(), time.Now()
	// The application's pool may need the context's values.
	w.ctx = context.WithoutCancel(ctx)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.timer = time.AfterFunc(firstPollDelay, w.onTimer)
}

// Stop stops polling and waits for the watch's goroutines.
func (w *Watch) Stop() {
	w.mu.Lock()
	timer := w.mu.timer
	w.mu.timer = nil
	w.withdrawLocked()
	w.mu.Unlock()
	if timer != nil && !timer.Stop() {
		w.awaitPoll()
	}
	w.reporters.Wait()
}

// Cut closes the connection while a goroutine may be using it.
func (w *Watch) Cut() { _ = w.socket.Close() }

// awaitPoll waits for a running poll. It cancels a poll that is still waiting for a connection.
func (w *Watch) awaitPoll() {
	w.mu.Lock()
	cancelAcquire := w.mu.cancelAcquire
	w.mu.Unlock()
	if cancelAcquire != nil {
		cancelAcquire()
	}
	w.pollMu.Lock()
	defer w.pollMu.Unlock()
}

// onTimer polls if a poll is due, and rearms the timer.
func (w *Watch) onTimer() {
	w.pollMu.Lock()
	defer w.pollMu.Unlock()
	w.mu.Lock()
	age, due := time.Since(w.mu.since), firstPollDelay
	begun, statementNo, running := !w.mu.since.IsZero(), w.mu.statementNo, w.mu.running
	if !running {
		due = firstCallPollDelay
	}
	if ageAtPoll := w.mu.polledAt.Sub(w.mu.since); ageAtPoll > 0 {
		due = 2 * ageAtPoll
	}
	w.mu.Unlock()
	if begun && age >= due {
		w.pollBlockers(statementNo, running)
	}
	if begun && !running && w.Borrow != nil && w.Idle > 0 && age > w.Idle {
		w.failIfEnded()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.timer != nil {
		w.mu.timer.Reset(firstPollDelay)
	}
}

// failIfEnded fails the transaction if the server has ended this idle session, so that a wait at
// another database ends too. Elapsed time is no proof: the application may have disabled the
// timeout. Nothing is sent, because that would restart the server's timer.
func (w *Watch) failIfEnded() {
	if len(client.PeersFrom(w.ctx).Branches) < 2 {
		return
	}
	var lost error
	w.Borrow(func() {
		w.connMu.Lock()
		defer w.connMu.Unlock()
		if w.conn.IsBusy() {
			return
		}
		// Use a read deadline, because pgconn may send a cancel request when a context expires.
		_ = w.socket.SetReadDeadline(time.Now().Add(time.Millisecond))
		if _, err := w.conn.ReceiveMessage(context.Background()); w.conn.IsClosed() {
			lost = err
		}
		_ = w.socket.SetReadDeadline(time.Time{})
	})
	if lost != nil {
		client.Fail(w.ctx, fmt.Errorf("%s: %w", w.idleAdvice(), lost))
	}
}

// pollBlockers finds the blockers of the running statement, or else of a called process. It is best
// effort and ignores errors.
func (w *Watch) pollBlockers(statementNo uint64, running bool) {
	peers := client.PeersFrom(w.ctx)
	if !running && (!peers.Calling || peers.ID.IsZero()) {
		return
	}
	// awaitPoll cancels only the wait for a connection. Cancelling a query would break the
	// connection.
	acquireCtx, cancelAcquire := context.WithTimeout(w.ctx, pollTimeout)
	defer cancelAcquire()
	w.mu.Lock()
	w.mu.polledAt, w.mu.cancelAcquire = time.Now(), cancelAcquire
	stopped := w.mu.timer == nil
	w.mu.Unlock()
	if stopped {
		return
	}
	if w.IsPooled {
		w.reportPooled(statementNo, peers)
		if !running {
			w.recordBlockers(statementNo, running, w.pollInBranch(peers), peers)
		}
		return
	}
	var found []pgbranch.Blocker
	waiter := w.pid
	if !running {
		waiter = 0 // Called processes have the transaction's tag from the beginning.
	}
	err := w.lend(acquireCtx, func(conn *pgconn.PgConn) (err error) {
		queryCtx, cancel := context.WithTimeout(w.ctx, pollTimeout)
		defer cancel()
		found, err = pgbranch.Blockers(queryCtx, conn, waiter, peers.ID)
		return err
	})
	if err != nil {
		if running {
			w.reportStall(statementNo, peers)
		}
		return
	}
	if running {
		w.reportWait(statementNo, found, peers)
	} else {
		// Tag the sessions: the called process may wait for a transaction that waits for them.
		tagAndListSessions(w.ctx, peers)
	}
	w.recordBlockers(statementNo, running, found, peers)
}

// pollInBranch returns the blockers of a called process, if this branch's connection is idle.
func (w *Watch) pollInBranch(peers client.Peers) (found []pgbranch.Blocker) {
	poll := func() {
		w.connMu.Lock()
		defer w.connMu.Unlock()
		ctx, cancel := context.WithTimeout(w.ctx, inBranchTimeout)
		defer cancel()
		// The savepoint keeps a refused query from failing the branch. Any other error is reported
		// when the branch ends.
		if w.CanQuery() && w.conn.Exec(ctx, "SAVEPOINT gavel_poll").Close() == nil {
			found, _ = pgbranch.Blockers(ctx, w.conn, 0, peers.ID)
			_ = w.conn.Exec(ctx, "ROLLBACK TO gavel_poll; RELEASE gavel_poll").Close()
		}
	}
	for _, b := range peers.Branches {
		if own, ok := b.(watchedBranch); ok && own.Watch() == w {
			own.RunIfIdle(poll)
		}
	}
	return found
}

// recordBlockers keeps the result of a poll for the advice of a later error.
func (w *Watch) recordBlockers(
	statementNo uint64, running bool, found []pgbranch.Blocker, peers client.Peers,
) {
	h, blocker := w.chooseHolder(found, peers)
	if blocker != nil && blocker != w {
		blocker.setPeerWait(holder{"another call of this transaction, at " + w.resource +
			", waited for a " +
			"lock that this branch holds", true})
	}
	if !running && h.text != "" {
		h.text = "a called process waited: " + h.text
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case !running:
		w.mu.peerWait = h
	case w.mu.statementNo == statementNo:
		w.mu.holder = h
		if h.text != "" {
			w.mu.longWait = fmt.Sprintf("a statement waited for %v or longer: %s",
				w.mu.polledAt.Sub(w.mu.since).Round(firstPollDelay/2), h.text)
		}
	}
}

// hasBackend reports whether the branch is still open and uses backend pid at the server that
// socket is connected to.
func (w *Watch) hasBackend(socket net.Conn, pid uint32) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.timer != nil && w.pid == pid &&
		w.socket.RemoteAddr().String() == socket.RemoteAddr().String()
}

// setPeerWait records that another branch of the transaction waits for this branch.
func (w *Watch) setPeerWait(h holder) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.peerWait = h
}
