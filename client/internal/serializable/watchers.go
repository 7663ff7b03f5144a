package serializable

import (
	"math/rand/v2"
	"sync"
	"time"
)

// joinPeriod is how long a watcher accepts new branches. While a watcher is open, PostgreSQL keeps
// the predicate locks and the old row versions of all later transactions.
const joinPeriod = 50 * time.Millisecond

// Watchers manages the watchers of one database. Concurrent branches share a watcher:
//
//	current ── joinPeriod, or discard ──▶ expired ── its last branch leaves ──▶ ended
//
// Two sessions alternate, so a new watcher can start while the previous one still has branches. If
// both are in use, branches keep joining the newer watcher. So no branch waits for another branch.
//
// The zero value is ready to use, and is safe for concurrent use. It needs no Close, because timers
// end the watchers and close their connections.
type Watchers struct {
	mu                sync.Mutex
	current, previous *watcher
}

// join returns the watcher for a new branch. The watcher may not be open yet.
func (ws *Watchers) join() *watcher {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	switch {
	case ws.current == nil:
		ws.current = ws.newWatcher(newSession())
	case ws.current.hasEnded():
		ws.current = ws.newWatcher(ws.current.session)
	case !ws.current.isExpired:
	case ws.current.isLost:
		// The branches of both watchers may run for long, so this needs a third session.
		ws.current = ws.newWatcher(newSession())
	case ws.previous == nil:
		ws.current, ws.previous = ws.newWatcher(newSession()), ws.current
	case ws.previous.hasEnded():
		ws.current, ws.previous = ws.newWatcher(ws.previous.session), ws.current
	}
	ws.current.branches++
	return ws.current
}

func (ws *Watchers) newWatcher(s *session) *watcher {
	w := &watcher{session: s, key: rand.Int64()}
	w.timer = time.AfterFunc(joinPeriod, func() {
		if ws.expire(w) {
			w.rollBack()
		}
	})
	return w
}

// expire makes new branches avoid w, and reports whether w has ended.
func (ws *Watchers) expire(w *watcher) bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	w.isExpired = true
	return w.hasEnded()
}

// discard is called by a branch that has lost w. The next watchers get new connections, because the
// present ones may lead to an old primary. The other branches of w are not affected.
func (ws *Watchers) discard(w *watcher) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	w.isExpired, w.isLost = true, true
	ws.current.session.isStale.Store(true)
	if ws.previous != nil {
		ws.previous.session.isStale.Store(true)
	}
}

func (ws *Watchers) leave(w *watcher) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if w.branches--; w.hasEnded() {
		w.timer.Reset(0) // The branch need not wait for the ROLLBACK.
	}
}
