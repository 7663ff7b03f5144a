package lockwatch

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/client"
	"github.com/gavel-tx/gavel/participant/postgres/pgbranch"
)

// The server shows what a statement waits for only while it waits, and the error does not say it.
// So a branch has a timer, and looks on another connection of its pool when a statement takes long:
//
//	a statement runs        firstLook, and each time that it has taken twice as long
//	a call is under way     firstCallLook, and so on: for sessions of the called process
//
// A transaction of short statements sends nothing more, and no statement waits for a look.
const (
	firstLook     = 200 * time.Millisecond
	firstCallLook = time.Second
	// lookFor bounds a look.
	lookFor = time.Second / 2
)

// Start makes the watch look for sessions that block the branch, until Stop. Conn is the branch's,
// and is not used. Lend must not wait until a transaction gives a connection back. Ctx is that of
// the transaction.
func (w *Watch) Start(ctx context.Context, resource string, conn *pgconn.PgConn, lend Lend) {
	w.resource, w.lend = resource, lend
	w.conn, w.socket, w.pid, w.started = conn, conn.Conn(), conn.PID(), time.Now()
	// The application's pool may look for its values.
	w.ctx = context.WithoutCancel(ctx)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.timer = time.AfterFunc(firstLook, w.tick)
}

// Stop ends that.
func (w *Watch) Stop() {
	w.mu.Lock()
	timer := w.mu.timer
	w.mu.timer = nil
	w.withdrawLocked()
	w.mu.Unlock()
	if timer != nil && !timer.Stop() {
		w.settle()
	}
	w.telling.Wait()
}

// Cut closes the connection while a goroutine may be using it.
func (w *Watch) Cut() { _ = w.socket.Close() }

// settle waits for the answer to a look that is under way. One that has no connection yet is given
// up.
func (w *Watch) settle() {
	w.mu.Lock()
	giveUp := w.mu.giveUp
	w.mu.Unlock()
	if giveUp != nil {
		giveUp()
	}
	w.looking.Lock()
	defer w.looking.Unlock()
}

// tick looks if it is time to, and comes again.
func (w *Watch) tick() {
	w.looking.Lock()
	defer w.looking.Unlock()
	w.mu.Lock()
	age, due := time.Since(w.mu.since), firstLook
	begun, turn, running := !w.mu.since.IsZero(), w.mu.turn, w.mu.running
	if !running {
		due = firstCallLook
	}
	if looked := w.mu.looked.Sub(w.mu.since); looked > 0 {
		due = 2 * looked
	}
	w.mu.Unlock()
	if begun && age >= due {
		w.look(turn, running)
	}
	if begun && !running && w.Borrow != nil && w.Idle > 0 && age > w.Idle {
		w.failIfEnded()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.timer != nil {
		w.mu.timer.Reset(firstLook)
	}
}

// failIfEnded fails the transaction if the server has ended this idle session, so that a wait at
// another database ends too. The time alone is no proof: the application may have lifted the limit.
// Nothing is sent, because that would restart the server's timer.
func (w *Watch) failIfEnded() {
	if len(client.PeersFrom(w.ctx).Branches) < 2 {
		return
	}
	var lost error
	w.Borrow(func() {
		w.using.Lock()
		defer w.using.Unlock()
		if w.conn.IsBusy() {
			return
		}
		// At the end of a context, pgconn may send a cancel request.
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

// look finds out what blocks the statement of a turn, or else a called process. Its errors do not
// matter.
func (w *Watch) look(turn uint64, running bool) {
	peers := client.PeersFrom(w.ctx)
	if !running && (!peers.Calling || peers.ID.IsZero()) {
		return
	}
	// A caller that waits for the look neither waits for a connection nor breaks one.
	get, giveUp := context.WithTimeout(w.ctx, lookFor)
	defer giveUp()
	w.mu.Lock()
	w.mu.looked, w.mu.giveUp = time.Now(), giveUp
	stopped := w.mu.timer == nil
	w.mu.Unlock()
	if stopped {
		return
	}
	var found []pgbranch.Blocker
	waiter := w.pid
	if !running {
		waiter = 0 // Called processes have the transaction's tag from the beginning.
	}
	err := w.lend(get, func(conn *pgconn.PgConn) (err error) {
		ask, cancel := context.WithTimeout(w.ctx, lookFor)
		defer cancel()
		found, err = pgbranch.Blockers(ask, conn, waiter, peers.ID)
		return err
	})
	if err != nil {
		return
	}
	if running {
		w.tell(turn, found, peers)
	} else {
		// The called process may wait for another transaction, and that one for this session.
		sessions(w.ctx, peers)
	}
	h, by := w.judge(found, peers)
	if by != nil && by != w {
		by.hold(holder{"another call of this transaction, at " + w.resource + ", waited for a " +
			"lock that this branch holds", true})
	}
	if !running && h.text != "" {
		h.text = "a called process waited: " + h.text
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case !running:
		w.mu.held = h
	case w.mu.turn == turn:
		w.mu.holder = h
		if h.text != "" {
			w.mu.waited = fmt.Sprintf("a statement waited for %v or longer: %s",
				w.mu.looked.Sub(w.mu.since).Round(firstLook/2), h.text)
		}
	}
}

// sits reports whether the branch has the session of that pid, at the server to which the socket
// leads, and has not ended.
func (w *Watch) sits(beside net.Conn, pid uint32) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.timer != nil && w.pid == pid &&
		w.socket.RemoteAddr().String() == beside.RemoteAddr().String()
}

// hold notes what waits for this branch.
func (w *Watch) hold(h holder) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.held = h
}
